"""Signals and messages that are refused unless the workflow waits, other queues, and priority."""

from contextlib import suppress
from datetime import timedelta

from durable_conformance._suite._common import (
    begun,
    co_commits,
    started,
    together,
    unchanged,
)
from durable_conformance._support.case import shows
from durable_conformance._support.context import LONG, NOW, Bench
from durable_conformance._support.expect import NotApplicable, answers, holds, raises, same
from durable_core.contract import Description, Entry, Failed, Recorded, Reviver, Wait
from durable_core.errors import Misconfigured, NotAsked

PLACES = 256  # by how many positions a queue's order may be off [SCH-NEXT-OLDEST]
CHOICE = r'bool|"not\u0020now"'
WAITS = [
    Wait("value", "is approved", None, CHOICE),
    Wait("message", "inbox", None),
    Wait("time", "until:tea", None),
]


def may_keep_waits(description: Description) -> bool:
    """Returns whether the store may know what workflows wait for: one datastore, or a catalog."""
    return description.co_commits or description.lists


async def require_answers(bench: Bench) -> None:
    """Ends a case as not applicable if a split store does not support `asked`, as it may."""
    if bench.description.co_commits:
        return
    try:
        with suppress(NotAsked):
            await bench.durable.arrive(bench.workflow(), "k", 1, asked=True)
    except Misconfigured:
        raise NotApplicable("the store does not keep a workflow's waits") from None


async def refused(
    bench: Bench, workflow: str, key: str | None, state: str | None, waiting: tuple[str, ...] = ()
) -> None:
    """Checks that a signal or message is refused with the workflow's state, and changes nothing."""
    what = (
        f"{'a message' if key is None else 'a value'} that a workflow which is {state} does not "
        "wait for"
    )
    async with unchanged(bench, workflow, what):
        if key is None:
            error = await raises(bench.durable.deliver(workflow, 1, asked=True), NotAsked, what)
        else:
            error = await raises(bench.durable.arrive(workflow, key, 1, asked=True), NotAsked, what)
    same((error.workflow, error.key, error.state), (workflow, key, state), "what the error names")
    same(error.waiting, waiting, "what the error says that the workflow waits for")


@shows("DUR-ARRIVE-ASKED", when=may_keep_waits)
async def only_what_it_waits_for(bench: Bench) -> None:
    """Only the signal that the last pass waited for is accepted, and only it wakes the workflow."""
    await require_answers(bench)
    turn = await begun(bench)
    workflow = turn.holder.workflow
    await refused(bench, workflow, "is approved", "running")
    await bench.durable.pause(turn, None, waiting=WAITS)
    await refused(bench, workflow, "other", "waiting", ("is approved",))
    await refused(bench, workflow, "inbox", "waiting", ("is approved",))
    await bench.no_turn("what was sent is not asked for")
    given = await answers(
        bench.durable.arrive(workflow, "is approved", True, asked=True),
        "a value that is waited for",
    )
    same(given, Recorded(True, True), "what it gives")
    turn = await bench.turn(workflow)
    given = await answers(
        bench.durable.arrive(workflow, "is approved", False, asked=True),
        "a value that is there already",
    )
    same(given, Recorded(True, False), "what it gives")
    await bench.durable.finish(turn, "done")
    await refused(bench, workflow, "other", "finished")
    given = await answers(
        bench.durable.arrive(workflow, "is approved", 1, asked=True),
        "a value that is there, after the end",
    )
    same(given, Recorded(True, False), "what it gives")


@shows("DUR-ARRIVE-ASKED", when=may_keep_waits)
async def also_while_it_is_tried_again(bench: Bench) -> None:
    """A pass that fails does not erase the waits that the pass before it has reported."""
    await require_answers(bench)
    turn = await begun(bench)
    workflow = turn.holder.workflow
    await bench.durable.pause(turn, turn.holder.at, waiting=WAITS)
    await bench.durable.fail(await bench.turn(workflow), "the network", LONG)
    given = await answers(
        bench.durable.arrive(workflow, "is approved", True, asked=True),
        "a value that is waited for",
    )
    same(given, Recorded(True, True), "what it gives")


@shows("DUR-ARRIVE-ASKED", when=may_keep_waits)
async def nor_where_nobody_is(bench: Bench) -> None:
    """With `asked`, a signal to an unknown or a failed workflow is refused."""
    await require_answers(bench)
    workflow = bench.workflow()
    await refused(bench, workflow, "is approved", None)
    await bench.no_turn("the id is unknown")
    turn = await begun(bench)
    await bench.durable.pause(turn, turn.holder.at, waiting=WAITS)
    await bench.durable.fail(await bench.turn(turn.holder.workflow), "broken", None)
    await refused(bench, turn.holder.workflow, "is approved", "failed", ("is approved",))


@shows("DUR-ARRIVE-ASKED", when=lambda said: not may_keep_waits(said))
async def a_pair_that_does_not_know_says_so(bench: Bench) -> None:
    """A split store that keeps no waits refuses `asked` with Misconfigured, and records nothing."""
    workflow = await started(bench)
    async with unchanged(bench, workflow, "a refused arrive"):
        await raises(
            bench.durable.arrive(workflow, "k", 1, asked=True), Misconfigured, "arrive with `asked`"
        )


@shows("DUR-ARRIVE-ENGINE")
async def what_the_engine_reads_is_always_asked_for(bench: Bench) -> None:
    """A cancellation and the end of a child come to every workflow that has not finished, also to a
    failed one.
    """
    for key in ("cancel:", "ended:" + 1_000 * "k"):
        await refused(bench, bench.workflow(), key, None)
        for state in ("running", "failed"):
            turn = await begun(bench)
            workflow = turn.holder.workflow
            if state == "failed":
                await bench.durable.fail(turn, "broken", None)
            given = await answers(
                bench.durable.arrive(workflow, key, 1, asked=True),
                f"{key[:8]!r} for one that is {state}",
            )
            same(given, Recorded(1, True), "what it gives")
        turn = await begun(bench)
        await bench.durable.finish(turn, "done")
        await refused(bench, turn.holder.workflow, key, "finished")


@shows("DUR-ARRIVE-QUEUE", "queues", when=co_commits)
async def it_is_woken_where_its_workers_are(bench: Bench) -> None:
    """A signal or message sent through another queue wakes the workflow in its own queue."""
    other = await bench.open(queue=f"{bench.at.queue}-other")
    workflow = await started(bench)
    turn = await bench.turn(workflow)
    await answers(
        other.deliver(workflow, "early"), "deliver through another queue, before it has ever paused"
    )
    await bench.durable.pause(turn, None)
    await bench.durable.pause(
        await bench.turn(workflow), None, waiting=[Wait("value", "approved", None)]
    )
    await answers(
        other.arrive(workflow, "approved", "yes", asked=True), "arrive through another queue"
    )
    await bench.durable.pause(await bench.turn(workflow), await bench.scheduler.now() + LONG)
    await answers(other.deliver(workflow, "hurry"), "deliver through another queue")
    await bench.durable.finish(await bench.turn(workflow), "done")
    same(await other.begin(NOW, LONG), [], "the turns in the other queue")
    await bench.durable.delete(workflow)
    await other.arrive(workflow, "input", 1)
    begun_there = await answers(other.begin(LONG, LONG), "begin where a new run was started")
    same([turn.holder.workflow for turn in begun_there], [workflow], "the workflow of the new run")


@shows("DUR-ARRIVE-QUEUE", "queues", when=co_commits)
async def also_before_its_first_pass(bench: Bench) -> None:
    """Signals, messages and starts from another queue do not move a workflow that has not run."""
    other = await bench.open(queue=f"{bench.at.queue}-other")
    workflow = await started(bench)
    await answers(other.arrive(workflow, "approved", "yes"), "arrive through another queue")
    await answers(other.deliver(workflow, "early"), "deliver through another queue")
    await answers(other.arrive(workflow, "input", 1), "a repeated start through another queue")
    same(await other.begin(NOW, LONG), [], "the turns in the other queue")
    await bench.turn(workflow)


@shows("DUR-REVIVE", "queues", when=co_commits)
async def a_new_workflow_is_deleted_from_every_queue(bench: Bench) -> None:
    """Where the store has `revive`: no wakeup is left of a workflow that had not run yet."""
    other = await bench.open(queue=f"{bench.at.queue}-other")
    if not isinstance(other, Reviver):
        return
    await answers(other.delete(await started(bench)), "delete through another queue")
    same(await bench.durable.begin(NOW, LONG), [], "the turns after the delete")


@shows("DUR-REVIVE", "queues", when=co_commits)
async def a_failure_is_reached_from_every_queue(bench: Bench) -> None:
    """Where the store has `revive`: through another queue a failure is seen, revived in its own
    queue, and deleted.
    """
    other = await bench.open(queue=f"{bench.at.queue}-other")
    if not isinstance(other, Reviver):
        return
    turn = await begun(bench)
    workflow = turn.holder.workflow
    same(await other.revive(workflow), False, "revive of a workflow that runs")
    await bench.durable.fail(turn, "broken", None)
    await answers(other.watch(workflow, LONG), "watch through another queue")
    same(await other.result(workflow), Failed("broken"), "the result through another queue")
    same(await other.revive(workflow), True, "revive through another queue")
    same(await other.begin(NOW, LONG), [], "the turns in the other queue")
    await bench.durable.fail(await bench.turn(workflow), "broken again", None)
    await other.delete(workflow)
    same(
        await bench.durable.result(workflow),
        None,
        "the result after a delete through another queue",
    )
    same(await other.revive(workflow), False, "revive of a workflow that is unknown")


@shows("DUR-REVIVE", of=Reviver)
async def only_a_failed_workflow_is_woken(bench: Bench) -> None:
    """`revive` does not wake a workflow that waits, sleeps or is unknown."""
    workflows = [bench.workflow()]
    for due in (None, await bench.scheduler.now() + LONG):
        turn = await begun(bench)
        await bench.durable.pause(turn, due)
        workflows.append(turn.holder.workflow)
    for workflow in workflows:
        same(await bench.as_a(Reviver).revive(workflow), False, "revive without a failure")
    await bench.nothing_due("revive wakes no workflow that has not failed")


@shows("DUR-ARRIVE-AHEAD")
async def before_those_that_came_since(bench: Bench) -> None:
    """A workflow with `ahead` of an hour overtakes a backlog, and with a tiny one it does not."""
    others = [bench.workflow() for _ in range(PLACES + 44)]
    for number in range(0, len(others), 50):
        await together(
            *(bench.durable.arrive(one, "input", 1) for one in others[number : number + 50])
        )
    await bench.elapse(timedelta(milliseconds=20))
    first, last = bench.workflow("first"), bench.workflow("last")
    await bench.durable.arrive(last, "input", 1, ahead=timedelta(milliseconds=1))
    await bench.durable.arrive(first, "input", 1, ahead=LONG)
    taken = list[str]()
    while len(taken) < PLACES + 1:
        turns = await answers(
            bench.durable.begin(NOW, LONG, limit=PLACES + 1 - len(taken)),
            "begin, with many due",
            times=6,
        )
        holds(bool(turns), "begin gives turns while many are due", turns)
        taken += [turn.holder.workflow for turn in turns]
    holds(
        first in taken,
        f"a workflow that is an hour ahead is among the first {PLACES + 1} of {len(others) + 2}",
        f"{len(taken)} others",
    )
    holds(
        last not in taken[:45],
        "who is a moment ahead does not overtake who waited already",
        taken[:45],
    )


@shows("DUR-DELIVER-ASKED")
async def a_message_that_somebody_can_read(bench: Bench) -> None:
    """With `asked`, only a running, waiting or due workflow accepts a message."""
    await refused(bench, bench.workflow(), None, None)
    workflow = await started(bench)
    for state in ("due", "running", "waiting"):
        entry = await answers(
            bench.durable.deliver(workflow, state, asked=True),
            f"a message to a workflow that is {state}",
        )
        same(entry.value, state, "the value of the entry")
        turn = await bench.turn(workflow)
        await bench.durable.pause(turn, None)
    await bench.durable.deliver(workflow, 1)
    await bench.durable.fail(await bench.turn(workflow), "broken", None)
    await refused(bench, workflow, None, "failed")
    turn = await begun(bench)
    await bench.durable.finish(turn, "done")
    await refused(bench, turn.holder.workflow, None, "finished")
    await bench.no_turn("a finished workflow got no message")


@shows("DUR-DELIVER-ASKED", when=co_commits)
async def a_repeat_is_answered_after_the_end(bench: Bench) -> None:
    """A resent message is acknowledged even if the workflow has finished or restarted since."""
    turn = await begun(bench)
    workflow = turn.holder.workflow
    entry = await bench.durable.deliver(workflow, "first", once="id", asked=True)
    await bench.durable.finish(turn, "done")
    again = await answers(
        bench.durable.deliver(workflow, "again", once="id", asked=True),
        "a repeated deliver after the end",
    )
    same(again, Entry(entry.key, "first"), "what it gives")
    turn = await begun(bench)
    workflow = turn.holder.workflow
    entry = await bench.durable.deliver(workflow, "read", once="id", asked=True)
    await bench.durable.restart(turn, None, after=entry.key)
    await bench.durable.finish(await bench.turn(workflow), "done")
    again = await answers(
        bench.durable.deliver(workflow, "read", once="id", asked=True),
        "a repeat of what went with a restart",
    )
    same(again, entry, "what it gives")


@shows("DUR-DELIVER-ASKED")
async def a_new_id_is_no_repeat(bench: Bench) -> None:
    """A finished workflow refuses a message with a new id, although it remembers other ids."""
    workflow = await started(bench)
    read = await bench.durable.deliver(workflow, "read", once="removed")
    await bench.durable.restart(await bench.turn(workflow), None, after=read.key)
    await bench.durable.deliver(workflow, "kept", once="kept")
    await bench.durable.finish(await bench.turn(workflow), "done")
    what = "a message with a new id to a finished workflow"
    async with unchanged(bench, workflow, what):
        await raises(bench.durable.deliver(workflow, 1, once="new", asked=True), NotAsked, what)
