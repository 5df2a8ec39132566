"""begin: which workflows a worker gets, and when."""

import asyncio
from asyncio.tasks import sleep
from datetime import timedelta

from durable_conformance._suite._common import (
    SECOND,
    begun,
    co_commits,
    free,
    held,
    lapse,
    splits,
    started,
    together,
)
from durable_conformance._support.case import shows
from durable_conformance._support.context import LONG, NOW, Bench
from durable_conformance._support.expect import answers, holds, same
from durable_core.contract import Durable, Recorded, Turn


@shows("DUR-BEGIN")
async def it_takes_claims_and_loads(bench: Bench) -> None:
    """A turn has a pass that writes, a delivery that nobody else gets, and the records."""
    workflow = await started(bench)
    turn = await bench.turn(workflow)
    same(
        (turn.delivery.workflow, turn.delivery.attempt, turn.delivery.lapses),
        (workflow, 1, 0),
        "workflow, attempt and lapses",
    )
    same(
        dict(turn.records or await bench.checkpointer.load(workflow)),
        {"input": 1},
        "the records of the turn",
    )
    same(
        await answers(
            bench.checkpointer.record(turn.holder, "k", 1), "a record by the turn's pass"
        ),
        Recorded(1, True),
        "what it gets",
    )
    await held(bench, workflow, "a turn is out")
    await bench.no_turn("the one turn is out")
    await bench.nothing_due("the one delivery is out")


@shows("DUR-BEGIN")
async def up_to_the_limit_and_each_once(bench: Bench) -> None:
    """With `limit=4`, seven due workflows come at most four at a time, each once, oldest first."""
    workflows = [await started(bench) for _ in range(7)]
    seen: list[str] = []
    while len(seen) < 7:
        turns = await answers(bench.durable.begin(NOW, LONG, limit=4), "begin with a limit of four")
        holds(1 <= len(turns) <= 4, "between one and four turns", turns)
        seen += [turn.holder.workflow for turn in turns]
    same(sorted(seen), sorted(workflows), "the workflows of the turns")
    same(list(await bench.durable.begin(NOW, LONG, limit=4)), [], "begin when all are out")


@shows("DUR-BEGIN", short=True)
async def it_claims_with_the_lease_and_the_budget(bench: Bench) -> None:
    """A turn's claim expires with the lease unless it is renewed, and always with its budget."""
    workflow = await started(bench)
    await bench.turn(workflow)
    await lapse(bench)
    await free(bench, workflow, "the lease is over")
    short = await started(bench)
    turn = await bench.turn(short, budget=bench.window / 2)
    await bench.checkpointer.renew(turn.holder, LONG)
    await bench.elapse(bench.window / 2)
    await free(bench, short, "the budget is over")


@shows("DUR-BEGIN", real=True)
async def it_sleeps_until_something_is_due(bench: Bench) -> None:
    """A waiting `begin` returns when a workflow is made due or its timer ends, or else empty."""
    same(
        list(
            await answers(
                bench.durable.begin(timedelta(milliseconds=40), LONG), "begin with nothing due"
            )
        ),
        [],
        "what it gives",
    )
    waiting = asyncio.create_task(_begin(bench.durable))
    await sleep(0.03)
    holds(not waiting.done(), "begin waits while nothing is due", waiting)
    workflow = await started(bench)
    turn = await answers(waiting, "begin, when something was made due during its wait")
    same(turn.holder.workflow, workflow, "the workflow of the turn")
    await bench.durable.pause(turn, await bench.scheduler.now() + timedelta(milliseconds=80))
    again = await answers(_begin(bench.durable), "begin, with a sleeper due during its wait")
    same(again.holder.workflow, workflow, "the workflow of the turn")


@shows("DUR-BEGIN", real=True)
async def it_waits_for_the_first_only(bench: Bench) -> None:
    """With `limit=10`, `begin` returns the first workflow that is due, and waits for no more."""
    waiting = asyncio.create_task(_begin(bench.durable, limit=10))
    await sleep(0.03)
    workflow = await started(bench)
    turn = await answers(waiting, "begin with a limit of ten, when one workflow was made due")
    same(turn.holder.workflow, workflow, "the workflow of the turn")


async def _begin(durable: Durable[object], limit: int = 1) -> Turn:
    while True:
        for turn in await durable.begin(LONG, LONG, limit=limit):
            return turn
        # Yield, or a store whose `begin` never waits would starve the other tasks.
        await sleep(0.001)


@shows("DUR-BEGIN", short=True)
async def a_finished_workflow_gets_no_turn(bench: Bench) -> None:
    """`begin` drops the wakeup of a finished workflow permanently, and begins the next one."""
    turn = await begun(bench)
    await bench.durable.finish(turn, "done")
    for _ in range(2):
        await bench.durable.arrive(turn.holder.workflow, "late", 1)
        await bench.no_turn("the workflow is finished")
        await bench.nothing_due("the wakeup of a finished workflow was acknowledged")
    await lapse(bench)
    await bench.no_turn("the workflow is finished, and the lease is over")


@shows("DUR-BEGIN", short=True)
async def a_held_workflow_comes_back_uncounted(bench: Bench) -> None:
    """A claimed workflow gets a turn only after a release or an expiry, with the same counts."""
    for ending in ("released", "lapsed"):
        workflow = bench.workflow(ending)
        window = LONG if ending == "released" else bench.window
        await bench.scheduler.make_due(workflow)
        holder = await bench.claim(workflow, LONG, window)
        if ending == "released":
            await bench.no_turn("its claim is held")
            await bench.checkpointer.release(holder)
        else:
            await bench.durable.begin(NOW, LONG)
            await bench.elapse(window)
        if splits(bench.description):
            await lapse(bench)
        turn = await bench.turn(workflow)
        same(
            (turn.delivery.attempt, turn.delivery.lapses),
            (1, 0),
            f"attempt and lapses of a workflow whose claim was {ending}",
        )
        await bench.durable.pause(turn, None)


@shows("DUR-BEGIN", real=True, short=True)
async def and_the_release_wakes_it(bench: Bench) -> None:
    """A waiting `begin` gets a claimed workflow on release, or on expiry at the latest.

    In a split store, that may take one lease.
    """
    for ending in ("released", "lapsed"):
        workflow = bench.workflow(ending)
        await bench.scheduler.make_due(workflow)
        holder = await bench.claim(workflow, LONG, LONG if ending == "released" else bench.window)
        waiting = asyncio.create_task(_begin(bench.durable))
        await sleep(0.03)
        if ending == "released":
            await bench.checkpointer.release(holder)
        turn = await answers(waiting, f"begin of a workflow whose claim was {ending}")
        same(
            (turn.holder.workflow, turn.delivery.attempt),
            (workflow, 1),
            "workflow and attempt of the turn",
        )
        await bench.durable.pause(turn, None)


@shows("DUR-BEGIN", real=True, short=True)
async def a_claim_that_was_renewed_wakes_it_when_it_expires(bench: Bench) -> None:
    """The holder sends a heartbeat while a begin waits, and then no more: the begin gets the
    workflow, with its counts unchanged.
    """
    workflow = bench.workflow()
    await bench.scheduler.make_due(workflow)
    holder = await bench.claim(workflow, LONG, bench.window)
    waiting = asyncio.create_task(_begin(bench.durable))
    await bench.elapse(bench.window / 2)
    await bench.checkpointer.renew(holder, bench.window)
    turn = await answers(waiting, "begin of a workflow whose claim was renewed and has expired")
    same(
        (turn.holder.workflow, turn.delivery.attempt, turn.delivery.lapses),
        (workflow, 1, 0),
        "workflow, attempt and lapses of the turn",
    )


@shows("DUR-BEGIN", real=True, short=True)
async def the_lease_of_a_dead_worker_ends_its_wait(bench: Bench) -> None:
    """A turn that nobody renews or ends goes to a begin that is already waiting."""
    other = await bench.open()
    dead = await begun(bench)
    turn = await answers(_begin(other), "begin, with a turn whose lease expires during its wait")
    same(
        (turn.holder.workflow, turn.delivery.attempt, turn.delivery.lapses),
        (dead.holder.workflow, 2, 1),
        "workflow, attempt and lapses of the turn",
    )


@shows("DUR-BEGIN", "meter", real=True, when=co_commits)
async def it_does_not_poll_for_a_held_claim(bench: Bench) -> None:
    """While the only due workflow is claimed by another pass, `begin` makes few requests."""
    workflow, poll = bench.workflow(), bench.description.poll.total_seconds()
    await bench.scheduler.make_due(workflow)
    await bench.claim(workflow)
    allowed = 8 + (0.5 / poll if poll else 4)
    async with bench.harness.meter(bench.at, bench.durable) as meter:
        await bench.durable.begin(SECOND / 2, LONG)
        asked = meter.asked
    holds(
        asked <= allowed,
        f"at most {allowed:g} requests in half a second, with a poll interval of {poll:g} s",
        asked,
    )


@shows("DUR-BEGIN-FRESH", short=True)
async def it_loads_what_was_committed_before_the_claim(bench: Bench) -> None:
    """A turn has every record of the pass before it, however the last writes race with `begin`."""
    other = await bench.open()
    for number in range(8 if splits(bench.description) else 25):
        workflow = bench.workflow()
        await bench.scheduler.make_due(workflow)
        holder = await bench.claim(workflow)
        waiting = asyncio.create_task(_given(other, bench))
        for key in range(number % 5):
            await bench.checkpointer.record(holder, f"k{key}", key)
        await bench.checkpointer.release(holder)
        if splits(bench.description):
            await lapse(bench)
        turn = await answers(waiting, "begin beside the pass before it")
        records = (
            turn.records if turn.records is not None else await bench.checkpointer.load(workflow)
        )
        same(
            dict(records), {f"k{key}": key for key in range(number % 5)}, "the records of the turn"
        )
        await other.pause(turn, None)


async def _given(durable: Durable[object], bench: Bench) -> Turn:
    """Polls `begin` until it returns a turn. This works with a manual clock too."""
    while True:
        for turn in await durable.begin(NOW, LONG):
            return turn
        await sleep(0 if bench.manual else 0.001)


@shows("DUR-BEGIN-ALL")
async def late_messages_hide_nothing(bench: Bench) -> None:
    """A `begin` that does not wait finds a due workflow behind hundreds of finished ones."""
    count = 2_000 if bench.long else 300

    async def message_to_a_finished_one(workflow: str) -> None:
        await bench.checkpointer.supply(workflow, "outcome:", "done")
        await bench.durable.deliver(workflow, "late")

    names = [bench.workflow("finished") for _ in range(count)]
    for first in range(0, count, 50):
        await together(
            *(message_to_a_finished_one(workflow) for workflow in names[first : first + 50])
        )
    new = await started(bench, "new")
    await _is_found_behind(bench, new, count, "late messages")
    await bench.no_turn("only the messages to finished workflows are left")


@shows("DUR-BEGIN-ALL")
async def nor_does_what_others_hold(bench: Bench) -> None:
    """A `begin` that does not wait finds a due workflow behind many that others have claimed."""
    count = 500 if bench.long else 60
    for _ in range(count):
        await bench.claim(await started(bench, "held"))
    await _is_found_behind(bench, await started(bench, "new"), count, "held workflows")


async def _is_found_behind(bench: Bench, workflow: str, count: int, others: str) -> None:
    # A split store makes several requests for each workflow that it skips, so allow more time.
    turns = await answers(
        bench.durable.begin(NOW, LONG), f"begin, behind many {others}", times=count // 10
    )
    same([turn.holder.workflow for turn in turns], [workflow], "the workflows that begin gives")
