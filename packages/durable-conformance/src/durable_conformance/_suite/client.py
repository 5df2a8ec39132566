"""What a client does: arrive, deliver, delete."""

from durable_conformance._suite._common import (
    SECOND,
    lapse,
    started,
    unencodable,
)
from durable_conformance._support.case import shows
from durable_conformance._support.context import LONG, Bench
from durable_conformance._support.expect import answers, fenced, raises, same
from durable_core.contract import Entry, Recorded
from durable_core.errors import NotEncodable, ReservedKey


@shows("DUR-ARRIVE")
async def it_supplies_and_wakes(bench: Bench) -> None:
    """The value is recorded, first writer wins, and the workflow runs."""
    workflow = bench.workflow()
    same(
        await answers(bench.durable.arrive(workflow, "k", (1, 2)), "arrive"),
        Recorded([1, 2], True),
        "what arrive gives",
    )
    turn = await bench.turn(workflow)
    same(
        dict(turn.records or await bench.checkpointer.load(workflow)),
        {"k": [1, 2]},
        "the records of the turn",
    )
    await bench.durable.pause(turn, None)
    same(
        await bench.durable.arrive(workflow, "k", "other"),
        Recorded([1, 2], False),
        "what arrive of a taken key gives",
    )


@shows("DUR-ARRIVE")
async def it_wakes_also_when_it_was_not_first(bench: Bench) -> None:
    """Repeating `arrive` for a recorded key still wakes the workflow, which heals a lost wakeup."""
    workflow = bench.workflow()
    await bench.durable.arrive(workflow, "k", 1)
    await bench.scheduler.cancel(workflow)
    for value in (2, 1):
        await bench.durable.arrive(workflow, "k", value)
        await bench.durable.pause(await bench.turn(workflow), None)
    await bench.no_turn("every arrive had its turn")


@shows("DUR-ARRIVE")
async def what_is_refused_wakes_nobody(bench: Bench) -> None:
    """A reserved key is ReservedKey, and what the codec refuses NotEncodable; neither is recorded
    or wakes.
    """
    workflow = bench.workflow()
    for key in ("inbox:00000000000000000001", "until:k", "start:k", "failed:k", "outcome:"):
        await raises(bench.durable.arrive(workflow, key, 1), ReservedKey, f"arrive under {key!r}")
    await raises(
        bench.durable.arrive(workflow, "k", unencodable(bench)),
        NotEncodable,
        "arrive of what the codec refuses",
    )
    same(await bench.checkpointer.load(workflow), {}, "load after refused arrives")
    await bench.no_turn("every arrive was refused")


@shows("DUR-DELIVER")
async def it_appends_and_wakes(bench: Bench) -> None:
    """Each message is an entry, and the workflow runs; also one that is asleep."""
    workflow = bench.workflow()
    first = await answers(bench.durable.deliver(workflow, {"m": 1}), "deliver")
    same(first.value, {"m": 1}, "the value of the entry")
    turn = await bench.turn(workflow)
    await bench.durable.pause(turn, await bench.scheduler.now() + LONG)
    second = await bench.durable.deliver(workflow, 2)
    turn = await bench.turn(workflow)
    same(await bench.checkpointer.load(workflow), {first.key: {"m": 1}, second.key: 2}, "load")
    await bench.durable.pause(turn, None)
    await bench.no_turn("both messages had their turn")


@shows("DUR-DELIVER")
async def once_goes_through(bench: Bench) -> None:
    """A repeat with the same id adds nothing, returns the first entry, and still wakes."""
    workflow = bench.workflow()
    first = await bench.durable.deliver(workflow, "first", once="id")
    await bench.durable.pause(await bench.turn(workflow), None)
    again = await answers(
        bench.durable.deliver(workflow, "again", once="id"), "a repeated deliver with once"
    )
    same(again, Entry(first.key, "first"), "what a repeated deliver with once gives")
    await bench.durable.pause(await bench.turn(workflow), None)
    same(len(await bench.checkpointer.load(workflow)), 1, "how many entries there are")


@shows("DUR-DELETE", short=True)
async def it_cancels_and_discards(bench: Bench) -> None:
    """`delete` removes and counts a workflow's records in any state, and it never runs again."""
    for state in ("due", "asleep", "running", "failed"):
        workflow = await started(bench, state)
        await bench.durable.deliver(workflow, 1)
        if state != "due":
            turn = await bench.turn(workflow)
            if state == "asleep":
                await bench.durable.pause(turn, await bench.scheduler.now() + bench.window / 2)
            elif state == "failed":
                await bench.durable.fail(turn, "broken", None)
        same(
            await answers(bench.durable.delete(workflow), f"delete of a workflow that is {state}"),
            2,
            "what it removes",
        )
        same(await bench.checkpointer.load(workflow), {}, "load after delete")
        same(await bench.durable.result(workflow), None, "result after delete")
        await bench.no_turn(f"it was deleted while {state}")
    await lapse(bench)
    await bench.no_turn("all were deleted, and every lease is over")
    same(
        await answers(bench.durable.delete(bench.workflow()), "delete of an unknown id"),
        0,
        "what it removes",
    )


@shows("DUR-DELETE", short=True)
async def a_new_life_sees_nothing_of_the_old(bench: Bench) -> None:
    """The pass of the old run is fenced and acknowledges nothing; the new one starts with its own
    records, at attempt one.
    """
    workflow = await started(bench)
    await bench.durable.fail(await bench.turn(workflow), "once", SECOND / 100)
    await bench.elapse(SECOND / 50)
    old = await bench.turn(workflow)
    await bench.checkpointer.record(old.holder, "k", "old")
    await bench.durable.delete(workflow)
    await bench.durable.arrive(workflow, "input", "new")
    await answers(
        bench.durable.pause(old, await bench.scheduler.now() + LONG),
        "pause by the turn of the old run",
    )
    await fenced(bench.durable.finish(old, "old"), "finish by the turn of the old run")
    await fenced(
        bench.checkpointer.record(old.holder, "k", "old"), "record by the pass of the old run"
    )
    new = await bench.turn(workflow)
    same(new.delivery.attempt, 1, "the attempt of the new run")
    same(await bench.checkpointer.load(workflow), {"input": "new"}, "load in the new run")
