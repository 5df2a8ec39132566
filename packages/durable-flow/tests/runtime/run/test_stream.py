"""`tell` and `told`: what a workflow says while it runs."""

import asyncio
from datetime import timedelta
from typing import assert_type

import pytest

from durable_conformance.clock import ManualClock
from durable_conformance.memory import MemoryDurable
from durable_conformance.testing import crash_everywhere
from durable_core import Retry
from durable_core.contract import Pass, Published
from durable_core.errors import Misconfigured, NotEncodable
from durable_flow.runtime import Run, in_thread, start, tell, told
from durable_flow.runtime.worker import Worker
from probe import Probe

SOON = Retry(first=timedelta(milliseconds=1), attempts=3)


async def read(durable: MemoryDurable, after: int = 0) -> list[tuple[str, int, object]]:
    """Give all that a workflow told."""
    async with asyncio.timeout(30):
        return [
            (entry.step, entry.token, entry.value)
            async for entry in told(durable, "chat/1", after=after)
        ]


async def answer(words: list[str]) -> str:
    for word in words:
        tell(word)
        await asyncio.sleep(0)
    return " ".join(words)


async def test_an_effect_tells_while_it_runs() -> None:
    """RUN-TELL, RUN-TOLD: a reader has the first words before the effect has ended, and all of them
    at the end.
    """
    durable, goes_on = MemoryDurable(), asyncio.Event()

    async def slow() -> None:
        tell("first")
        await goes_on.wait()
        tell("last")

    async def body(run: Run) -> None:
        await run.step("answer", slow)

    found: list[object] = []

    async def reader() -> None:
        async for entry in told(durable, "chat/1"):
            found.append(entry.value)
            goes_on.set()

    async with asyncio.timeout(30), Worker(durable).running(body), asyncio.TaskGroup() as group:
        group.create_task(reader())
        await start(durable, "chat/1")
    assert found == ["first", "last"]


async def test_a_replay_tells_nothing_and_a_reader_goes_on_where_it_was() -> None:
    """RUN-TELL, RUN-TOLD: an effect whose result is recorded does not run, so nothing comes
    twice.
    """
    durable = MemoryDurable()

    async def body(run: Run) -> None:
        await run.step("answer", answer, ["a", "b"])
        await run.tell("half", {"done": 1})
        await run.awaiting("go on", object)

    await start(durable, "chat/1")
    for _ in range(2):
        await Worker(durable).settle(body)
        await durable.arrive("chat/1", "other", 1)
    first, *rest = await durable.checkpointer.published("chat/1")
    await durable.arrive("chat/1", "go on", 1)
    await Worker(durable).settle(body)
    assert await read(durable) == [("answer", 1, "a"), ("answer", 1, "b"), ("half", 1, {"done": 1})]
    assert len(await read(durable, after=first.number)) == len(rest) == 2


async def test_entries_say_which_attempt_told_them() -> None:
    """RUN-TELL: the name differs where the token is the same, so that a reader can drop what a
    failed attempt left.
    """
    durable, done = MemoryDurable(), asyncio.Event()
    attempts = iter(range(3))

    async def flaky() -> None:
        tell("word")
        if next(attempts) == 0:
            raise ConnectionError
        done.set()

    async def body(run: Run) -> None:
        async with asyncio.TaskGroup() as group:
            group.create_task(run.step("slow", done.wait, returns=bool))
            group.create_task(run.step("answer", flaky, retry=SOON))

    await start(durable, "chat/1")
    await Worker(durable).settle(body)
    assert await read(durable) == [("answer", 1, "word"), ("answer, attempt 2", 1, "word")]


async def test_many_words_are_few_writes(tune) -> None:
    """RUN-TELL: fifty words at once are one write, from a thread as well, and each is as it was
    when it was told.
    """
    tune(stream_interval=3600)  # however slow the machine is
    durable = MemoryDurable()
    writes: list[int] = []
    publish = durable.checkpointer.publish

    async def counted(*arguments: object, **options: object) -> int:
        writes.append(1)
        return await publish(*arguments, **options)  # type: ignore[arg-type]  # pyright: ignore[reportArgumentType]

    durable.checkpointer.publish = counted  # type: ignore[method-assign]

    def counting() -> None:
        so_far: list[int] = []
        for number in range(50):
            so_far.append(number)
            tell(so_far)

    async def body(run: Run) -> None:
        await run.step("count", in_thread(counting))

    await start(durable, "chat/1")
    await Worker(durable).settle(body)
    assert [value for _, _, value in await read(durable)] == [
        list(range(number + 1)) for number in range(50)
    ]
    assert len(writes) == 1


async def test_what_cannot_be_told_is_refused_at_its_line(probe: Probe) -> None:
    """RUN-TELL: a value without a plain form, a body, and a store without streams; outside of a
    workflow it does nothing.
    """
    tell("nobody")

    async def bad() -> None:
        tell({1, 2})

    async def in_step(run: Run) -> None:
        await run.step("answer", bad)

    async def in_body(run: Run) -> None:
        tell("again and again")

    durable = MemoryDurable(clock=ManualClock())
    for body, error in (in_step, NotEncodable), (in_body, Misconfigured):
        await durable.delete("chat/1")
        await start(durable, "chat/1")
        await Worker(durable).settle(body)
        assert error.__name__ in str(await durable.result("chat/1"))
    with pytest.raises(Misconfigured, match="Probe has no streams"):
        await probe.advance(lambda run: run.tell("half", 1))


async def test_the_store_may_be_away_for_a_while() -> None:
    """RUN-TELL: what could not be published comes later, and the step is none the worse for it."""
    durable = MemoryDurable()
    publish, failures = durable.checkpointer.publish, iter([ConnectionError("away")])

    async def broken(*arguments: object, **options: object) -> int:
        for failure in failures:
            raise failure
        return await publish(*arguments, **options)  # type: ignore[arg-type]  # pyright: ignore[reportArgumentType]

    durable.checkpointer.publish = broken  # type: ignore[method-assign]

    async def body(run: Run) -> None:
        await run.step("answer", answer, ["a", "b"])

    await start(durable, "chat/1")
    await Worker(durable).settle(body)
    assert await read(durable) == [("answer", 1, "a"), ("answer", 1, "b")]


async def test_crashes_change_nothing() -> None:
    """RUN-TELL, RUN-SETTLE: crashed after each record it ends as it did without."""

    async def body(run: Run) -> str:
        await run.tell("begun", True)
        return await run.step("answer", answer, ["a", "b"])

    assert (await crash_everywhere(body)).value == "a b"


async def types_follow_from_what_is_written(durable: MemoryDurable) -> None:
    """Checked by mypy and pyright, never run."""
    async for entry in told(durable, "chat/1"):
        assert_type(entry, Published[object])


async def test_a_result_waits_for_entries_that_are_on_their_way(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """RUN-TELL: if the result came first, a crash would lose them, because the step does not run
    again.
    """
    durable, on_their_way, records_then = MemoryDurable(), asyncio.Event(), list[str]()
    publish = durable.checkpointer.publish

    async def slowly(holder: Pass, step: str, values: list[object], *, keep: int) -> int:
        on_their_way.set()
        for _ in range(50):
            await asyncio.sleep(0)
        records_then.extend(await durable.checkpointer.load("w"))
        return await publish(holder, step, values, keep=keep)

    async def read() -> None:
        tell("page 1")
        await on_their_way.wait()

    async def body(run: Run) -> None:
        await run.step("read", read)

    monkeypatch.setattr(durable.checkpointer, "publish", slowly)
    await start(durable, "w")
    await Worker(durable).settle(body)
    assert records_then == ["input"]
