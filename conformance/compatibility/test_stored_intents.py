"""Late signals, pending timers, shields, contexts and schedules continue as a release left them."""

from datetime import datetime

import durable_flow.runtime
from conformance.compatibility import contexts, deadlines, shields
from conformance.compatibility.test_stored_in_flight import CANCELLED, cases_of, ends_of, restored
from conformance.compatibility.test_stored_waits import steps_by_workflow
from conformance.compatibility.write import observe
from durable_core import Finished
from durable_flow.runtime import Worker, signal
from durable_flow.runtime.events import PassBegan
from durable_flow.schedule import schedules

ENDS_OF_DEADLINES = {
    deadlines.LATE: ["unpaid", "under the release", "new"],
    deadlines.ANSWERED: ["unpaid", "under the release", "new"],
    deadlines.OPEN: ["unpaid", "now", "new"],
    deadlines.OVERDUE: ["unpaid", "unpaid", "new"],
    deadlines.MONTHLY: "unpaid",  # the late signal was meant for the month before
    "timeout/overdue": ["nobody", "new"],
    "wait_for/overdue": ["nobody", "new"],
    "sleep/overdue": ["nobody", "new"],
    deadlines.DISTANT: ["now", "new"],
}


@cases_of("deadlines")
async def test_the_late_signals_and_pending_timers_of_a_release_count_once(fixture):
    """Nothing wakes the workflows with an overdue timer but the wakeups that the release stored."""
    workflows = deadlines.Deadlines(old=False)
    async with restored(fixture, rerun=deadlines.MONTHLY) as (store, _):
        distant = await observe(store, deadlines.DISTANT)
        await store.scheduler.make_due(deadlines.DISTANT)
        await Worker(store).settle(workflows.bodies())
        assert (await observe(store, deadlines.DISTANT))["records"] == distant["records"]

        await signal(store, deadlines.DISTANT, "approval", "now")
        await signal(store, deadlines.LATE, "reminded", "yes")
        await signal(store, deadlines.OPEN, "paid", "now")
        for workflow in set(deadlines.STARTED) - set(deadlines.TIMERS):
            await signal(store, workflow, "go", "yes")
        async with Worker(store).running(workflows.bodies()):
            ends = await ends_of(store, deadlines.STARTED)
    assert ends == {workflow: Finished(value) for workflow, value in ENDS_OF_DEADLINES.items()}
    assert sorted(workflows.ran) == sorted(
        f"{one} last" for one in ends.keys() - {deadlines.MONTHLY}
    )


# For each workflow, the steps that are left for this code, in their order.
LEFT_OF_SHIELDS = {
    **{parent: ["refund", "close"] for parent in shields.SHIELDING},
    **{shields.child_of(parent): ["deliver"] for parent in shields.SHIELDING},
    "abandoning/noticed": ["close"],
    "abandoning/unnoticed": ["refund", "close"],
    shields.DECIDED: ["last"],
    shields.child_of(shields.DECIDED): ["close"],
    shields.UNDECIDED: ["last"],
    shields.child_of(shields.UNDECIDED): ["refund", "close"],
}


@cases_of("shields")
async def test_a_cancellation_spares_and_stops_what_it_did_under_a_release(fixture):
    workflows = shields.Shields(old=False)
    racing = [shields.DECIDED, shields.UNDECIDED]
    async with restored(fixture) as (store, _):
        await signal(store, shields.UNDECIDED, "collected", "now")
        await Worker(store).settle(workflows.bodies())

        for parent in shields.SHIELDING:
            await signal(store, shields.child_of(parent), "arrived", "yes")
        for workflow in *shields.SHIELDING, *shields.ABANDONING, *map(shields.child_of, racing):
            await signal(store, workflow, "refunded", "yes")
        for workflow in racing:
            await signal(store, workflow, "go", "yes")
        async with Worker(store).running(workflows.bodies()):
            ends = await ends_of(store, LEFT_OF_SHIELDS)

    assert steps_by_workflow(workflows.ran) == LEFT_OF_SHIELDS
    assert ends[shields.DECIDED] == Finished(["under the release", "new"])
    assert ends[shields.UNDECIDED] == Finished(["now", "new"])
    for parent in racing:
        assert ends[shields.child_of(parent)].cancelled
    for parent in shields.SHIELDING:
        assert (ends[parent], ends[shields.child_of(parent)]) == (CANCELLED, Finished("new"))
    assert [ends[workflow] for workflow in shields.ABANDONING] == [CANCELLED] * 2


@cases_of("contexts")
async def test_the_contexts_and_the_interval_of_a_release_reach_later_runs(fixture):
    events = []
    async with restored(fixture, rerun=("request/", "schedule:")) as (store, _):
        for workflow in contexts.STARTED:
            await signal(store, workflow, "go", "yes")
        await Worker(store, observer=events.append).settle(contexts.BODIES)
        for workflow in contexts.STARTED:
            assert await durable_flow.runtime.result(store, workflow) == Finished(
                [contexts.CONTEXT] * 4
            )

        # The schedule has been due since a minute after the release wrote it.
        ran = {event.workflow for event in events if isinstance(event, PassBegan)}
        last_run = max(one for one in ran if one.startswith(contexts.SCHEDULE))
        assert await durable_flow.runtime.result(store, last_run) == Finished(contexts.INPUT)
        if not fixture.layout.split:  # which lists nothing
            (plan,) = await schedules(store)
            last_due = datetime.fromisoformat(last_run.removeprefix(f"{plan.name}/"))
            assert (plan.every, plan.next_run) == (contexts.EVERY, last_due + contexts.EVERY)
