"""Timers, exceptions, cleanups and jobs that a release stored continue where they were."""

import asyncio
import json
from contextlib import asynccontextmanager
from datetime import timedelta

import durable_flow.runtime
from conformance.compatibility import dumps, recovery, timers
from conformance.compatibility.cases import cases_of
from conformance.compatibility.jobs import EVERY_MINUTE, INVOICE, WAITERS, Jobs, client_of
from conformance.compatibility.test_stored import check_unchanged
from conformance.compatibility.write import observe
from durable_core import Failed, Finished
from durable_flow.entities._records.roles import role_of
from durable_flow.jobs._cron import apply_crons
from durable_flow.runtime import Worker
from durable_flow.schedule import schedules

MINUTE = timedelta(minutes=1)


@asynccontextmanager
async def restored(fixture, rerun="schedule:"):
    """Gives the open store and its URL. It checks the release's records before and afterwards.

    Workflows whose ids begin with `rerun` continue as new, and so lose their records. So do the
    keys of entities.
    """
    seen = json.loads(fixture.seen.read_text())["workflows"]
    with dumps.empty(fixture.layout.store) as url:
        fixture.restore(url)
        fixture.upgrade(url)
        async with fixture.layout.open(url) as durable:
            for workflow, before in seen.items():
                await check_unchanged(durable, fixture.release, workflow, before)
            yield durable, url
            for workflow, before in seen.items():
                if not workflow.startswith(rerun) and not is_key_of_entity(before):
                    records = (await observe(durable, workflow))["records"]
                    assert records[: len(before["records"])] == before["records"], workflow


def is_key_of_entity(seen):
    return role_of({key: value for key, value, _ in seen["records"]}) == "line"


async def ends_of(durable, workflows):
    return {one: await durable_flow.runtime.result(durable, one, wait=MINUTE) for one in workflows}


BRANCHES = {
    "timeout/1": "late",
    "inner/1": "inner",
    "outer/1": "outer",
    "wait_for/1": "late",
    "wait/1": "late",
    "in_time/1": "in time",
}


@cases_of("timers")
async def test_a_timer_that_fired_under_a_release_fires_again_on_replay(fixture):
    workflows = timers.Timers(old=False)
    async with restored(fixture) as (durable, _):
        for workflow in timers.STARTED:
            await durable.arrive(workflow, "go", "yes")
        async with Worker(durable).running(workflows.bodies()):
            ends = await ends_of(durable, timers.STARTED)
    assert ends == {one: Finished([branch, "old", "new"]) for one, branch in BRANCHES.items()}
    assert sorted(workflows.ran) == sorted(f"{one} last" for one in BRANCHES)


CANCELLED = Failed(recovery.REASON, cancelled=True)

# For each workflow: how it ends, and the steps that are left for this code.
RECOVERIES = {
    "refund/1": (Finished(["ConnectionError('the bank is closed')", "old", "new"]), ["last"]),
    "declined/1": (Finished(51), []),
    "gathered/1": (Finished(["the bank is closed", "old"]), []),
    "cleanup/waiting": (CANCELLED, ["close room"]),
    "cleanup/retrying": (CANCELLED, ["refund room", "close room"]),
    "cleanup/killed": (CANCELLED, ["refund room", "close room"]),
    "cleanup/unnoticed": (CANCELLED, ["unbook room", "refund room", "close room"]),
    "branches/1": (CANCELLED, ["close room", "close car"]),
    "cleanup/child": (CANCELLED, ["close room"]),
    "guardian/1": (CANCELLED, ["close"]),
}


@cases_of("recovery")
async def test_an_except_block_that_a_release_began_runs_to_its_end(fixture, monkeypatch):
    # The release ran the module as a script, and other tests load classes of the same name.
    monkeypatch.setattr("__main__.Declined", recovery.Declined, raising=False)
    workflows = recovery.Recovery(old=False)
    async with restored(fixture) as (durable, _):
        await durable.scheduler.make_due("cleanup/retrying")
        for workflow in recovery.RAISED:
            await durable.arrive(workflow, "go", "yes")
        for workflow in RECOVERIES:
            if workflow.startswith(("cleanup/", "branches/")):
                await durable.arrive(workflow, "room refunded", "yes")
        await durable.arrive("branches/1", "car refunded", "yes")
        async with Worker(durable).running(workflows.bodies()):
            ends = await ends_of(durable, RECOVERIES)
    assert ends == {workflow: end for workflow, (end, _) in RECOVERIES.items()}
    assert sorted(workflows.ran) == sorted(
        f"{workflow} {step}" for workflow, (_, steps) in RECOVERIES.items() for step in steps
    )
    assert workflows.ran.index("cleanup/child close room") < workflows.ran.index("guardian/1 close")


@cases_of("jobs")
async def test_the_jobs_of_a_release_run_once(fixture):
    async with restored(fixture) as (durable, url):
        with client_of(fixture.layout, url) as client:
            jobs = Jobs(client, old=False)
            await check_lists(durable)
            await check_ended_jobs(jobs)
            await jobs.mail.options(key="waiting").adelay("waiting", INVOICE, copies=2)
            await apply_crons(durable, jobs.bodies().values(), "default")
            assert await durable_flow.runtime.revive(durable, "charge-once/failed")
            await durable.scheduler.make_due("mail/distant")
            async with Worker(durable).running(jobs.bodies()):
                await check_results(jobs)
                await check_next_periodic_run(durable, fixture)

    exports = [f"export acme {part}" for part in ("killed", *WAITERS)]
    others = ["mail waiting", "mail overdue", "charge failed", "charge retrying"]
    assert sorted(jobs.ran) == sorted(exports + others)


async def result_of(job, key):
    return await asyncio.to_thread(job.handle(key).result, wait=MINUTE)


async def check_lists(durable):
    (limit,) = await durable.limits()
    assert [workflow for workflow, _ in limit.waiters] == [f"export/{part}" for part in WAITERS]
    (tagged,) = await durable_flow.runtime.workflows(durable, tags={"customer": 7})
    assert tagged.workflow == "mail/waiting"
    (periodic,) = await schedules(durable)
    assert (periodic.name, periodic.cron, periodic.overlap) == ("tidy", EVERY_MINUTE, "skip")


async def check_ended_jobs(jobs):
    assert await result_of(jobs.mail, "finished") == Finished(("old", INVOICE, 1))
    assert "the bank is closed" in (await result_of(jobs.charge_once, "failed")).reason


async def check_results(jobs):
    assert await result_of(jobs.mail, "waiting") == Finished(("new", INVOICE, 2))
    assert await result_of(jobs.mail, "overdue") == Finished(("new", INVOICE, 1))
    assert await result_of(jobs.mail, "cancelled") == Failed("sent by mistake", cancelled=True)
    assert await result_of(jobs.charge, "retrying") == Finished("new")
    assert await result_of(jobs.charge_once, "failed") == Finished("new")
    for part in "killed", *WAITERS:
        assert await result_of(jobs.export, part) == Finished("new")


async def check_next_periodic_run(durable, fixture):
    """The schedule has been due since a minute after the release wrote it."""
    old = json.loads(fixture.seen.read_text())["workflows"].keys()
    new = set()
    async with asyncio.timeout(120):
        while not new:
            await asyncio.sleep(0.01)
            new = {one.workflow for one in await durable.workflows(prefix="tidy/")} - old
    assert await durable_flow.runtime.result(durable, min(new), wait=MINUTE) == Finished("new")
