"""A split store: the order of its writes, and that a repeated call repairs a crash."""

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from typing import cast

from durable_conformance._suite._common import free, splits
from durable_conformance._support.case import shows
from durable_conformance._support.context import LONG, NOW, Bench
from durable_conformance._support.expect import NotShown, answers, holds, same
from durable_core.contract import Durable, Finished, Turn

WRITES = (
    "record",
    "supply",
    "append",
    "claim",
    "release",
    "discard",
    "make_due",
    "next_delivery",
    "wake_at",
    "done",
    "give_up",
    "cancel",
    "load",
)


class Crash(Exception):
    """Simulates the death of a process between two writes."""


@dataclass
class Log:
    """The calls that the checkpointer and scheduler got, and the one before which to crash."""

    calls: list[str] = field(default_factory=list[str])
    crash_before: str = ""


class Spied:
    """Wraps a checkpointer or a scheduler, and logs its calls."""

    def __init__(self, half: object, log: Log) -> None:
        self._half, self._log = half, log

    def __getattr__(self, name: str) -> object:
        thing = getattr(self._half, name)
        if name not in WRITES:
            return thing

        async def call(*args: object, **options: object) -> object:
            if self._log.crash_before == name:
                self._log.crash_before = ""
                raise Crash(name)
            self._log.calls.append(name)
            return await thing(*args, **options)

        return call


def spied(bench: Bench) -> tuple[Durable[object], Log]:
    """Puts the two halves together again, with a spy on each.

    Raises: `NotShown` when the store's class is not made of two halves.
    """
    log = Log()
    # A `Spied` forwards every method, so it can stand in for the part that it wraps.
    made = cast(Callable[[Spied, Spied], Durable[object]], type(bench.durable))
    try:
        return made(Spied(bench.checkpointer, log), Spied(bench.scheduler, log)), log
    except TypeError as error:
        raise NotShown(f"{made.__name__} is not made of a checkpointer and a scheduler") from error


async def begun(bench: Bench, durable: Durable[object]) -> Turn:
    """Starts a workflow and begins a turn of it."""
    workflow = bench.workflow()
    await durable.arrive(workflow, "input", 1)
    (turn,) = await answers(durable.begin(NOW, LONG), "begin")
    return turn


def ordered(log: Log, promised: list[str], what: str) -> None:
    """Checks that the named calls were made in this order, and clears the log."""
    same(
        [name for name in log.calls if name in promised],
        promised,
        f"the writes of {what}, in their order",
    )
    log.calls.clear()


@shows("DUR-SPLIT-ORDER", when=splits)
async def every_transition_has_its_order(bench: Bench) -> None:
    """Record before queue; record, release, acknowledge; release before acknowledge; cancel before
    discard; take, claim, load.
    """
    durable, log = spied(bench)
    workflow = bench.workflow()
    await durable.arrive(workflow, "input", 1)
    ordered(log, ["supply", "make_due"], "arrive")
    await durable.deliver(workflow, 1)
    ordered(log, ["append", "make_due"], "deliver")
    (turn,) = await durable.begin(NOW, LONG)
    ordered(log, ["next_delivery", "claim", "load"], "begin")
    await durable.finish(turn, "done")
    ordered(log, ["record", "release", "done"], "finish")
    ends: Mapping[str, tuple[Callable[[Turn], Awaitable[None]], list[str]]] = {
        "pause": (lambda turn: durable.pause(turn, None), ["release", "done"]),
        "pause until": (
            lambda turn: durable.pause(turn, turn.holder.at + LONG),
            ["release", "wake_at"],
        ),
        "fail": (lambda turn: durable.fail(turn, "reason", LONG), ["release", "wake_at"]),
        "give_up": (lambda turn: durable.fail(turn, "reason", None), ["release", "give_up"]),
        "hand_back": (lambda turn: durable.hand_back(turn, LONG), ["release", "wake_at"]),
    }
    for name, (end, promised) in ends.items():
        turn = await begun(bench, durable)
        log.calls.clear()
        await end(turn)
        ordered(log, promised, name)
    await durable.delete(workflow)
    ordered(log, ["cancel", "discard"], "delete")


async def _client(durable: Durable[object], name: str, workflow: str) -> object:
    if name == "arrive":
        return await durable.arrive(workflow, "k", 1)
    return await (
        durable.deliver(workflow, 1, once="id") if name == "deliver" else durable.delete(workflow)
    )


@shows("DUR-SPLIT-ORDER", when=splits)
async def asking_again_heals_a_client(bench: Bench) -> None:
    """arrive, deliver or delete that died between its writes is whole when it is asked again."""
    durable, log = spied(bench)
    for name in ("arrive", "deliver", "delete"):
        workflow = bench.workflow(name)
        if name == "delete":
            await durable.arrive(workflow, "k", 1)
        log.crash_before = "discard" if name == "delete" else "make_due"
        try:
            await _client(durable, name, workflow)
        except Crash:
            pass
        await bench.nothing_due(
            f"{name} died before it wrote to the queue, or after it was cancelled"
        )
        await answers(_client(durable, name, workflow), f"{name}, asked again")
        same(
            len(await bench.checkpointer.load(workflow)),
            0 if name == "delete" else 1,
            f"how many records there are after {name}",
        )
        if name != "delete":
            await bench.scheduler.done(await bench.take(workflow))


@shows("DUR-SPLIT-ORDER", when=splits, short=True)
async def a_worker_that_died_is_healed_by_the_next(bench: Bench) -> None:
    """After a crash before the release, a finished workflow stays so, and a paused one reruns."""
    durable, log = spied(bench)
    turn = await begun(bench, durable)
    log.crash_before = "release"
    try:
        await durable.finish(turn, "done")
    except Crash:
        pass
    same(
        await bench.durable.result(turn.holder.workflow),
        Finished("done"),
        "result after a finish that died half way",
    )
    await bench.elapse(bench.scheduler.lease)
    await bench.no_turn("it is finished, though its claim and delivery had to expire")
    await free(bench, turn.holder.workflow, "it is finished, and its lease is over")
    turn = await begun(bench, durable)
    log.crash_before = "done"
    try:
        await durable.pause(turn, None)
    except Crash:
        pass
    await bench.elapse(bench.scheduler.lease)
    again = await bench.turn(turn.holder.workflow)
    holds(
        again.delivery.lapses == 1,
        "a pause that died before its acknowledgement counts as a lease expiry",
        again,
    )
