"""Everyday situations that the engine alone decides: control flow, types, decisions."""

import asyncio
import contextvars
import random
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from typing import NamedTuple
from uuid import UUID

import pytest

from durable_conformance.memory import MemoryDurable, MemoryEffect
from durable_core import Blocked, Completed
from durable_core.codec import JsonCodec
from durable_core.errors import (
    DuplicateStep,
    Fenced,
    NotEncodable,
    NotParsed,
)
from durable_flow.runtime import in_thread, resume
from durable_flow.runtime.run import Run
from probe import Effect, Held, Probe

START = datetime(2024, 1, 1, tzinfo=UTC)
HOUR = timedelta(hours=1)


def same(stored: object) -> object:
    return stored


async def test_losing_the_workflow_compensates_nothing(probe: Probe) -> None:
    """A pass that was taken over while it stalled in "ship" is Fenced past `except Exception`;
    nothing is refunded.
    """
    charge, refund, stalled = Effect("charged"), Effect("refunded"), Held("shipped late")

    async def body(run: Run, ship: Effect) -> str:
        try:
            await run.step("charge", charge, returns=str)
            return await run.step("ship", ship, returns=str)
        except Exception:
            return await run.step("refund", refund, returns=str)

    first = await probe.take()
    task = asyncio.create_task(probe.advance(lambda run: body(run, stalled), holder=first))
    await stalled.began.wait()
    probe.tick(3_600)
    assert await probe.advance(lambda run: body(run, Effect("shipped"))) == Completed("shipped")
    stalled.go.set()
    with pytest.raises(Fenced):
        await task
    assert (charge.runs, refund.runs) == (1, 0)
    assert await probe.inner.load("w") == {"charge": "charged", "ship": "shipped"}


async def test_nested_scopes_and_an_outer_cancellation_at_once(probe: Probe) -> None:
    """A scope of the body and the worker's cancellation at one moment never make a finished
    pass."""
    effect = Held("done")
    scopes: list[asyncio.Timeout] = []

    async def body(run: Run) -> str:
        async with asyncio.timeout(None) as scope:
            scopes.append(scope)
            async with asyncio.TaskGroup() as group:
                group.create_task(run.step("slow", effect, returns=str))
        return "done"

    task = asyncio.create_task(probe.advance(body))
    await effect.began.wait()
    loop = asyncio.get_running_loop()
    moment = loop.time() + 0.02
    scopes[0].reschedule(moment)
    loop.call_at(moment, task.cancel)
    with pytest.raises((TimeoutError, asyncio.CancelledError)):
        await task
    assert await probe.keys() == []
    assert (await probe.take()).token > 0


async def test_a_pause_for_a_human_is_not_an_exception(probe: Probe) -> None:
    """`except Exception` around a wait does not see it."""

    async def body(run: Run) -> str:
        try:
            return await run.awaiting("approval", str)
        except Exception:
            return "failed"

    assert await probe.advance(body) == Blocked(("approval",), ())
    assert await probe.keys() == []


async def by_gather(run: Run, step: Awaitable[str]) -> None:
    await asyncio.gather(
        run.awaiting("a", str), run.awaiting("b", str), step, return_exceptions=True
    )


async def by_wait(run: Run, step: Awaitable[str]) -> None:
    async def stepped() -> str:
        return await step

    await asyncio.wait(
        [
            asyncio.create_task(call)
            for call in (run.awaiting("a", str), run.awaiting("b", str), stepped())
        ]
    )


@pytest.mark.parametrize("collect", [by_gather, by_wait])
async def test_exceptions_handed_back_as_values(
    probe: Probe, collect: Callable[[Run, Awaitable[str]], Awaitable[None]]
) -> None:
    """It always waits for both; "c" has run once and is recorded; "ok" is no outcome."""
    effect = Effect("c")

    async def body(run: Run) -> str:
        await collect(run, run.step("c", effect, returns=str))
        return "ok"

    for _ in range(3):
        assert await probe.advance(body) == Blocked(("a", "b"), ())
    assert effect.runs == 1
    assert await probe.keys() == ["c"]


@pytest.mark.slow
async def test_results_belong_to_names_and_not_to_their_order() -> None:
    """After a crash anywhere, and whatever order the branches take next time, every step has its
    own value.
    """
    names = [f"step {number}" for number in range(20)]
    order = random.Random(44)
    for _ in range(100):
        probe = Probe()
        effects = {name: Effect(f"value of {name}") for name in names}
        crash_after = order.randrange(20)
        for name in order.sample(names, crash_after):
            probe.fail("record", name, ConnectionError("crash"))

        async def branch(run: Run, effect: Effect, name: str) -> str:
            for _ in range(order.randrange(4)):
                await asyncio.sleep(0)
            return await run.step(name, effect, returns=str)

        async def body(run: Run, effects: dict[str, Effect] = effects) -> list[str]:
            return sorted(
                await asyncio.gather(
                    *(branch(run, effects[name], name) for name in order.sample(names, 20))
                )
            )

        with suppress(ConnectionError):
            await probe.advance(body)
        recorded = await probe.keys()
        probe.forget_rules()
        assert await probe.advance(body) == Completed(sorted(f"value of {name}" for name in names))
        records = await probe.inner.load("w")  # which also has the order of the steps
        assert [records[name] for name in names] == [f"value of {name}" for name in names]
        assert sorted(await probe.keys()) == sorted(names)
        assert {effects[name].runs for name in recorded} <= {1}


async def test_one_name_for_two_in_any_form(probe: Probe) -> None:
    """Always DuplicateStep, for waits too, on the first pass as on a replay; the second effect
    never runs.
    """
    effects = [Effect("first"), Effect("second")]

    async def one_after_the_other(run: Run) -> None:
        for effect in effects:
            await run.step("charge", effect, returns=str)

    async def at_once(run: Run) -> None:
        await asyncio.gather(*(run.step("charge", effect, returns=str) for effect in effects))

    async def waits(run: Run) -> None:
        await asyncio.gather(run.awaiting("answer", str), run.awaiting("answer", str))

    for body in (one_after_the_other, at_once, waits):
        for _ in range(2):
            with pytest.raises(DuplicateStep):
                await probe.advance(body)
    assert [effect.runs for effect in effects] == [1, 0]


async def test_from_threads_loops_and_effects(probe: Probe) -> None:
    """A call is recorded under the right workflow or refused at once; context variables of the body
    go along.
    """
    variable = contextvars.ContextVar("variable", default="unset")
    effects = {name: Effect(name) for name in ("loop", "threadsafe", "inner")}

    async def body(run: Run) -> list[str]:
        variable.set("body")
        loop = asyncio.get_running_loop()

        async def outer() -> str:
            return f"{await run.step('inner', effects['inner'], returns=str)} of {variable.get()}"

        def other_loop() -> str:
            try:
                return asyncio.run(run.step("loop", effects["loop"], returns=str))
            except Exception as refused:
                return type(refused).__name__

        def threadsafe() -> str:
            return asyncio.run_coroutine_threadsafe(
                run.step("threadsafe", effects["threadsafe"], returns=str), loop
            ).result(10)

        return [
            await run.step("outer", outer),
            await loop.run_in_executor(None, other_loop),
            await run.step(
                "thread",
                in_thread(threadsafe),
                returns=lambda value: f"{value} read by {variable.get()}",
            ),
        ]

    for _ in range(2):
        assert await probe.advance(body) == Completed(
            ["inner of body", "Misconfigured", "threadsafe read by body"]
        )
    assert await probe.results() == ["inner", "outer", "threadsafe", "thread"]
    assert [effect.runs for effect in effects.values()] == [0, 1, 1]


class Point(NamedTuple):
    """Another."""

    x: int
    y: int


@dataclass
class Quote:
    """A result as applications have them."""

    price: int


@pytest.mark.parametrize("value", [b"bytes", {1}, 1j, [b"bytes"]])
async def test_what_the_codec_does_not_carry(probe: Probe, value: object) -> None:
    """NotEncodable on the first pass, naming key and type; nothing is recorded."""

    async def body(run: Run) -> object:
        return await run.step("quote", Effect(value), returns=same)

    kind = "bytes" if isinstance(value, list) else type(value).__name__
    with pytest.raises(NotEncodable, match=f"'quote' of workflow 'w'.*{kind}"):
        await probe.advance(body)
    assert await probe.keys() == []


@pytest.mark.parametrize("value", [Quote(1), START, Decimal("1.5"), UUID(int=1), [Quote(1)]])
async def test_a_typed_value_comes_back_on_both_passes(probe: Probe, value: object) -> None:
    """What an application has is what it gets, made again from what is stored."""
    effect = Effect(value)
    kind: type[object] = list[Quote] if type(value) is list else type(value)

    async def body(run: Run) -> bool:
        again: object = await run.step("quote", effect, returns=kind)
        return again == value

    for _ in range(2):
        assert await probe.advance(body) == Completed(True)


async def test_a_tuple_is_a_list_on_both_passes(probe: Probe) -> None:
    """The parser makes the right type of it again, from the same thing on every pass."""
    seen: list[object] = []

    def point(value: object) -> Point:
        seen.append(value)
        assert isinstance(value, list)
        return Point(*value)

    async def body(run: Run) -> bool:
        return await run.step("point", Effect(Point(1, 2)), returns=point) == Point(1, 2)

    for _ in range(2):
        assert await probe.advance(body) == Completed(True)
    assert seen == [[1, 2], [1, 2]]


a_dict = dict[str, object]


class Failing:
    """A codec whose decoding can be broken."""

    def __init__(self, broken: Callable[[object], object]) -> None:
        self._broken, self.sound = broken, True

    def encode(self, value: object, /) -> str:
        return JsonCodec().encode(value)

    def decode(self, encoded: str, /) -> object:
        return JsonCodec().decode(encoded) if self.sound else self._broken(encoded)


def unknown_class(encoded: object) -> object:
    raise LookupError("an unknown class")


@pytest.mark.parametrize("call", ["step", "awaiting", "transact"])
async def test_a_decode_error_surfaces(call: str) -> None:
    """It names the key, chains the original, and never becomes a value."""
    codec = Failing(unknown_class)
    checkpointer = MemoryDurable(codec=codec).checkpointer
    await checkpointer.supply("w", "key", {"a": 1})
    codec.sound = False

    async def body(run: Run[MemoryEffect]) -> object:
        match call:
            case "step":
                return await run.step("key", Effect("again"), returns=a_dict)
            case "awaiting":
                return await run.awaiting("key", a_dict)
            case _:
                return await run.transact("key", lambda data: data, a_dict)

    holder = await checkpointer.claim("w", HOUR, HOUR)
    assert holder is not None
    with pytest.raises(NotParsed, match="'key' of workflow 'w'") as refused:
        await resume(checkpointer, holder, body)
    assert isinstance(refused.value.__cause__, LookupError)


async def test_what_decodes_to_nothing_is_refused_by_the_parser() -> None:
    """A codec that gives None for what it does not know is found by whoever expects something
    else."""
    codec = Failing(lambda encoded: None)
    checkpointer = MemoryDurable(codec=codec).checkpointer
    await checkpointer.supply("w", "key", {"a": 1})
    codec.sound = False

    async def body(run: Run) -> object:
        return await run.step("key", Effect("again"), returns=a_dict)

    holder = await checkpointer.claim("w", HOUR, HOUR)
    assert holder is not None
    with pytest.raises(NotParsed, match="holds None"):
        await resume(checkpointer, holder, body)


async def test_two_decisions(probe: Probe) -> None:
    """The first decision stands for all passes, and the second operator learns it."""
    before = Effect("prepared")

    async def body(run: Run) -> str:
        await run.step("prepare", before, returns=str)
        return await run.awaiting("decision", str)

    assert await probe.advance(body) == Blocked(("decision",), ())
    first = await probe.durable.arrive("w", "decision", "approve")
    second = await probe.durable.arrive("w", "decision", "reject")
    assert (first.first, second.first, second.value) == (True, False, "approve")
    for _ in range(3):
        assert await probe.advance(body) == Completed("approve")
    assert before.runs == 1


async def test_parallel_approvals(probe: Probe) -> None:
    """Each answer lets its own branch go on, once, and the rest is still waited for."""
    effects = {name: Effect(f"{name} did") for name in ("legal", "finance", "ops")}

    async def branch(run: Run, name: str) -> str:
        await run.awaiting(name, bool)
        return await run.step(f"after {name}", effects[name], returns=str)

    async def body(run: Run) -> list[str]:
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(branch(run, name)) for name in effects]
        return [task.result() for task in tasks]

    assert await probe.advance(body) == Blocked(("finance", "legal", "ops"), ())
    await probe.durable.arrive("w", "finance", True)
    for _ in range(2):
        assert await probe.advance(body) == Blocked(("legal", "ops"), ())
    assert [effect.runs for effect in effects.values()] == [0, 1, 0]
    await probe.durable.arrive("w", "legal", True)
    await probe.durable.arrive("w", "ops", True)
    for _ in range(2):
        assert await probe.advance(body) == Completed(["legal did", "finance did", "ops did"])
    assert [effect.runs for effect in effects.values()] == [1, 1, 1]
