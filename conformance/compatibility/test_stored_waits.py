"""Holds, waiters, protected cleanups and queued runs of jobs continue where a release left them."""

import durable_flow.runtime
from conformance.compatibility import cleanups, from_sql, triggers, waiters
from conformance.compatibility.jobs import INVOICE, Jobs, client_of
from conformance.compatibility.reruns import Reruns
from conformance.compatibility.test_stored_in_flight import (
    CANCELLED,
    cases_of,
    ends_of,
    restored,
    result_of,
)
from conformance.compatibility.write import observe
from durable_core import Failed, Finished
from durable_flow.runtime import Worker, signal

# For each cancelled workflow, the steps that are left for this code, in their order.
LEFT_OF_CLEANUPS = {
    cleanups.RETRYING: ["release", "tidy", "refund", "close"],
    cleanups.KILLED: ["release", "tidy", "refund", "close"],
    cleanups.BACKOFF: ["release", "tidy", "refund", "close"],
    cleanups.PASSED: ["close"],
    cleanups.EXHAUSTED: ["release", "refund", "close"],
    cleanups.SKIPPED: ["close"],
    cleanups.UNNOTICED: ["refund", "close"],
    cleanups.UNSEEN: ["apologize"],
}


def steps_by_workflow(ran):
    steps = {}
    for workflow, step in map(str.split, ran):
        steps.setdefault(workflow, []).append(step)
    return steps


@cases_of("cleanups")
async def test_a_cancelled_workflow_of_a_release_completes_its_cleanup(fixture):
    workflows = cleanups.Cleanups(old=False)
    async with restored(fixture) as (store, _):
        # A release has either begun the cleanups behind an added step, or has refused both.
        refused = (
            [cleanups.SKIPPED] if await durable_flow.runtime.result(store, cleanups.SKIPPED) else []
        )
        if refused:
            await durable_flow.runtime.cancel(store, cleanups.UNSEEN, give_up="charge")
        await store.scheduler.make_due(cleanups.RETRYING)
        assert await durable_flow.runtime.revive(store, cleanups.EXHAUSTED)
        for workflow in cleanups.STARTED:
            await store.arrive(workflow, "refunded", "yes")
        async with Worker(store).running(workflows.bodies()):
            await ends_of(store, cleanups.STARTED)
            # Its code has gained a step without a patch. RUN-ADDED-REFUSED
            workflows.is_deployed = False
            for workflow in cleanups.UNNOTICED, *refused:
                failed = await durable_flow.runtime.result(store, workflow)
                assert "its cleanup would miss 'charge'" in failed.reason
                assert await durable_flow.runtime.revive(store, workflow)
            ends = await ends_of(store, cleanups.STARTED)
    assert ends == dict.fromkeys(cleanups.STARTED, CANCELLED)
    whole_cleanups = {one: ["refund", "close"] for one in refused}
    assert steps_by_workflow(workflows.ran) == LEFT_OF_CLEANUPS | whole_cleanups


@cases_of("waiters")
async def test_the_holds_and_waiters_of_a_release_keep_their_turns(fixture):
    workflows = waiters.Waiters(old=False)
    async with restored(fixture) as (store, url), fixture.layout.open(url, "other") as other:
        await check_holders_exclude_their_waiters(store, workflows)
        await check_each_waiter_gets_the_slot(store, workflows, in_order=not fixture.layout.split)
        await check_each_waiter_gets_the_end(store, other, workflows)


async def check_holders_exclude_their_waiters(store, workflows):
    """Only the killed holder may go on, and then its waiter."""
    for line in waiters.LINES.values():
        for workflow in line[1:]:
            await store.scheduler.make_due(workflow)
    await Worker(store).settle(workflows.bodies())
    assert {one.partition("/")[0] for one in workflows.ran} <= {"printing"}


async def check_each_waiter_gets_the_slot(store, workflows, *, in_order):
    """A split store has no wait lists, so its waiters have no order."""
    everyone = [workflow for line in waiters.LINES.values() for workflow in line]
    for workflow in everyone:
        await store.arrive(workflow, "go", "yes")
    async with Worker(store).running(workflows.bodies()):
        ends = await ends_of(store, everyone)

    for holder, *others in waiters.LINES.values():
        ran = [one for one in workflows.ran if one.split()[0] in (holder, *others)]
        turns = list(dict.fromkeys(one.split()[0] for one in ran))
        assert sorted(turns[1:]) == sorted(others)
        if in_order:
            assert turns[1:] == others
        assert ran[0] == f"{holder} book"
        assert ends[holder] == Finished(["old", "new"])
        steps = {one: ["book"] if one == "single/a" else ["count", "book"] for one in others}
        assert ran[1:] == [f"{one} {step}" for one in turns[1:] for step in steps[one]]
        assert all(isinstance(ends[one], Finished) for one in others)


async def check_each_waiter_gets_the_end(store, other, workflows):
    """The waiters have looked by themselves, so only the notice can end their wait in time."""
    workflows.ran.clear()
    for workflow in waiters.AWAITED:
        await (other if workflow == waiters.NOTIFIED else store).arrive(workflow, "go", "yes")
    await Worker(store).settle(workflows.bodies())
    await signal(store, "launch/future", "date", "July")
    for of_queue in store, other:
        await Worker(of_queue).settle(workflows.bodies())

    seen = {
        "follower/served": Finished("May"),
        waiters.NOTIFIED: Finished("June"),
        "follower/waiting": Finished("July"),
        "patient/1": Finished("July"),
        "impatient/1": None,
    }
    for workflow, end in seen.items():
        assert await durable_flow.runtime.result(store, workflow) == Finished([repr(end), "new"]), (
            workflow
        )
    assert sorted(workflows.ran) == sorted(f"{workflow} last" for workflow in seen)


# For each `waiting_key`, the changes with which this code runs the job. The change 4 is its own.
RUNS_OF_REINDEX = {
    "finished": [4],
    "failed": [4],
    "waiting": [1],  # which 2 and 4 have joined
    "overdue": [1],
    "retrying": [1, 2],  # 3 has joined 2
    "killed": [1, 2],  # 3 and 4 have joined 2
}


@cases_of("reruns")
async def test_the_queued_runs_and_failure_handlers_of_a_release_run_once(fixture):
    async with restored(fixture, rerun="reindex/") as (store, url):
        with client_of(fixture.layout, url) as client:
            jobs = Reruns(client, old=False)
            for fate in "finished", "failed", "waiting", "killed":
                await jobs.request_index(fate, 4)
            await Worker(store).settle(jobs.bodies())
        states = {one.workflow: one.state for one in await store.workflows()}

    for fate, changes in RUNS_OF_REINDEX.items():
        assert [change for one, change in jobs.indexed if one == fate] == changes, fate
    assert sorted(jobs.handled, key=lambda call: call[0]) == [
        ("cancelled", Failed("sent by mistake", cancelled=True), INVOICE),
        ("killed", Failed("ValueError: killed owes 19.90"), INVOICE),
        ("pending", Failed("ValueError: pending owes 19.90"), INVOICE),
    ]
    unfinished = {workflow: state for workflow, state in states.items() if state != "finished"}
    assert unfinished == {f"verify/{fate}": "failed" for fate in ("handled", "killed", "pending")}


@cases_of("triggers")
async def test_what_sql_has_started_under_a_release_runs_once(fixture):
    async with restored(fixture) as (store, url):
        with triggers.connect(fixture.layout, url) as caller:
            assert not triggers.start_mail(caller, "waiting")
            assert triggers.start_mail(caller, "new")
            caller.execute(triggers.PAY, ("false",))
            caller.execute(triggers.SEND, ('"a repeat"',))
        (tagged,) = await durable_flow.runtime.workflows(store, tags={"to": "waiting"})
        assert tagged.workflow == "mail/waiting"

        await store.scheduler.make_due("mail/distant")
        with client_of(fixture.layout, url) as client:
            jobs = Jobs(client, old=False)
            await Worker(store).settle(jobs.bodies() | {"order": from_sql.order})
            assert await result_of(jobs.mail, "finished") == Finished(("old", INVOICE, 2))
            for key in "waiting", "overdue", "new":
                assert await result_of(jobs.mail, key) == Finished(("new", INVOICE, 2))
            cancelled = Failed("sent by mistake", cancelled=True)
            assert await result_of(jobs.mail, "cancelled") == cancelled
        assert await durable_flow.runtime.result(store, "order/1") == Finished([7, True, "book"])
        records = (await observe(store, "order/1"))["records"]
        assert sum(key.startswith("inbox:") for key, _, _ in records) == 2
    assert sorted(jobs.ran) == ["mail new", "mail overdue", "mail waiting"]
