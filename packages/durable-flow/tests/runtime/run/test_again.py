"""Workflows that begin again, and programs that ask, answer and serve."""

from __future__ import annotations

import asyncio
from datetime import timedelta
from pathlib import Path
from typing import assert_type

import pytest

from durable_conformance.memory import MemoryDurable
from durable_conformance.testing import ManualClock, crash_everywhere
from durable_core import Cancelled, Failed, Finished, Retry, Store
from durable_core.errors import Misconfigured, NotAsked
from durable_flow.fork import fork
from durable_flow.runtime import Again, Run, answer, cancel, result, send, serve, start
from durable_flow.runtime.worker import Worker

MINUTE = timedelta(minutes=1)


async def counter(run: Run) -> Again[int] | int:
    """Adds up messages, one a turn."""
    total = await run.input(int)
    (message,) = await run.receive("next", int, after=None, limit=1)
    return Again(total + message.value) if message.value else total


async def test_again_keeps_the_id_and_the_messages_that_were_not_read() -> None:
    """RUN-AGAIN: for any number of turns, with as many records as one has."""
    durable = MemoryDurable()
    await start(durable, "counter/1", 0)
    for number in range(1, 50):
        await send(durable, "counter/1", number)
    await Worker(durable).settle({"counter": counter})
    assert list(await durable.checkpointer.load("counter/1")) == ["input", "life:"]
    await send(durable, "counter/1", 0)
    await Worker(durable).settle({"counter": counter})
    assert await result(durable, "counter/1", int) == Finished(sum(range(50)))


async def test_again_does_not_lose_a_cancellation() -> None:
    """RUN-AGAIN: one that came as the turn ended is told in the next one."""
    durable = MemoryDurable()

    async def forever(run: Run) -> Again[int]:
        turn = await run.input(int)
        await run.step("work", work, turn)
        return Again(turn + 1)

    async def work(turn: int) -> None:
        if turn == 5:
            await cancel(durable, "forever", "that will do")

    await start(durable, "forever", 0)
    await Worker(durable).settle(forever)
    assert await result(durable, "forever") == Failed("that will do", cancelled=True)


async def test_again_after_a_cancellation_is_a_life_without_it() -> None:
    """RUN-AGAIN: a body that was told of it, and begins again all the same, is told of the next one
    only.
    """
    durable, told = MemoryDurable(), list[str]()

    async def stubborn(run: Run) -> Again[int]:
        try:
            await run.awaiting("never", bool)
        except Cancelled as cancelled:
            told.append(cancelled.reason)
        return Again(0)

    await start(durable, "stubborn", 0)
    for reason in "one", "two":
        await Worker(durable).settle(stubborn)
        await cancel(durable, "stubborn", reason)
        async with asyncio.timeout(20):
            await Worker(durable).settle(stubborn)
    assert told == ["one", "two"]


async def test_again_survives_every_crash() -> None:
    """RUN-AGAIN: `crash_everywhere` runs one turn."""

    async def turn(run: Run) -> Again[int]:
        await run.sleep("rest", MINUTE)
        return Again(await run.input(int) + 1)

    assert (await crash_everywhere(turn, value=1)).value == Again(2)


async def test_again_has_idempotency_keys_of_its_own_each_turn() -> None:
    """RUN-AGAIN, RUN-STEP: a bank takes the money of each month once, also when the step runs
    again.
    """
    clock, asked, paid = ManualClock(), list[str](), dict[str, int]()
    durable = MemoryDurable(clock=clock)

    async def charge(key: str, month: int) -> None:
        asked.append(key)
        paid.setdefault(key, month)
        if len(asked) % 2:
            raise ConnectionError("the answer of the bank was lost")

    async def subscription(run: Run) -> Again[int] | None:
        month = await run.input(int)
        await run.step(
            "charge", charge, run.idempotency_key("charge"), month, retry=Retry(attempts=2)
        )
        return Again(month + 1) if month < 4 else None

    async def run_all() -> None:
        for _ in range(5):
            await Worker(durable).settle(subscription)
            clock.advance(MINUTE)

    await start(durable, "ada", 1)
    await run_all()
    assert list(paid.values()) == [1, 2, 3, 4]
    assert len(asked) == 8

    await fork(durable, "ada", "bob", before="charge")
    # a first life, whose keys begin again
    assert list(await durable.checkpointer.load("bob")) == ["input"]
    await run_all()
    assert list(paid.values()) == [1, 2, 3, 4, 4]

    await durable.delete("ada")
    await start(durable, "ada", 1)
    await run_all()
    # the first month has the key that it had before
    assert list(paid.values()) == [1, 2, 3, 4, 4, 2, 3, 4]
    assert (await crash_everywhere(subscription, value=1)).value == Again(2)


async def asking(run: Run) -> bool:
    return await run.awaiting("approved", bool)


async def test_answer_takes_only_what_is_asked() -> None:
    """RUN-ANSWER: everything else is an error that says what the workflow waits for."""
    durable = MemoryDurable(clock=ManualClock())
    with pytest.raises(NotAsked, match="there is no workflow 'asking/1'"):
        await answer(durable, "asking/1", "approved", True)
    await start(durable, "asking/1")
    await Worker(durable).settle(asking)
    with pytest.raises(NotAsked, match="its state is waiting, and it waits for 'approved'"):
        await answer(durable, "asking/1", "aproved", True)
    assert (await answer(durable, "asking/1", "approved", True)).first
    assert not (await answer(durable, "asking/1", "approved", False)).first
    await Worker(durable).settle(asking)
    assert await result(durable, "asking/1", bool) == Finished(True)
    with pytest.raises(NotAsked, match="its state is finished"):
        await send(durable, "asking/1", "hello")


async def test_answer_is_taken_for_each_of_many_questions() -> None:
    """RUN-ANSWER: though operators are shown only some of the times that a workflow waits for."""

    async def board(run: Run) -> int:
        async with asyncio.TaskGroup() as group:
            naps = [
                group.create_task(run.sleep(f"nap {number}", timedelta(days=1)))
                for number in range(30)
            ]
            votes = [
                group.create_task(run.awaiting(f"vote {number}", bool)) for number in range(30)
            ]
        return len(naps) + sum(vote.result() for vote in votes)

    clock = ManualClock()
    durable = MemoryDurable(clock=clock)
    await start(durable, "board/1")
    await Worker(durable).settle(board)
    for number in range(30):
        assert (await answer(durable, "board/1", f"vote {number}", True)).first
    clock.advance(timedelta(days=1))
    await Worker(durable).settle(board)
    assert await result(durable, "board/1", int) == Finished(60)


async def order(run: Run) -> str:
    return f"a cup of {await run.input(str)}"


async def bill(run: Run) -> str:
    return run.workflow


async def test_serve_is_a_whole_program(tmp_path: Path) -> None:
    """RUN-SERVE: one function serves every plain id, several those that begin with their names."""
    async with serve(f"sqlite:///{tmp_path / 'tea.db'}", order) as durable:
        assert_type(durable, Store)
        assert_type(await result(durable, "41"), Finished[object] | Failed | None)
        assert_type(await result(durable, "41", list[int]), Finished[list[int]] | Failed | None)
        await start(durable, "42", "assam")
        assert await result(durable, "42", str, wait=MINUTE) == Finished("a cup of assam")
    async with serve(f"sqlite:///{tmp_path / 'tea.db'}", order, bill) as durable:
        await start(durable, "bill/42")
        assert await result(durable, "bill/42", str, wait=MINUTE) == Finished("bill/42")


async def test_serve_takes_functions_with_names_of_their_own(tmp_path: Path) -> None:
    """RUN-SERVE: of two with one name it could not tell which one is meant."""
    for bodies in ((), (order, order)):
        with pytest.raises(Misconfigured, match="several with names of their own"):
            async with serve(f"sqlite:///{tmp_path / 'tea.db'}", *bodies):
                pass
