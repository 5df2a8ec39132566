"""The options of schedules and children outlast a worker of 0.7 and a copy, under a codec."""

import asyncio
import sys
from datetime import UTC, datetime, timedelta
from subprocess import PIPE

import pytest

import durable_core
from conformance.compatibility import dumps, probes
from conformance.compatibility.probes import probe
from conformance.compatibility.releases import RELEASES, ROOT
from conformance.scenarios.copying.support import copy
from durable_conformance.servers.fixtures import or_say_so
from durable_core import Finished, StepFailed, Worker, delete, keys, result, workflows
from durable_core.history.starts import start_note
from durable_flow import workflow
from durable_flow.blocking import BlockingRun
from durable_flow.schedule import pause, schedule, schedules, trigger

pytestmark = pytest.mark.slow

(RELEASE,) = (release for release in RELEASES.values() if release.version == "0.7.0")
DAY = timedelta(days=1)
DECADE = 3650 * DAY
OPTIONS = {"queue": "checks", "tags": {"site": "7"}, "deadline": DAY}
SITES = list(range(51))  # so many go to groups


@workflow
def survey(run: BlockingRun) -> list[int]:
    return run.children("probe", "probe", SITES, returns=int, at_once=len(SITES), **OPTIONS)


@workflow
def too_late(run: BlockingRun) -> str:
    options = OPTIONS | {"deadline": datetime(2020, 1, 1, tzinfo=UTC)}
    try:
        return run.child("probe", "probe/late", "in time", returns=str, **options)
    except StepFailed as failed:
        return failed.kind


def opened(url, queue="default"):
    return durable_core.open(url, queue=queue, codec=probes.CODEC)


@pytest.fixture
def url(request):
    with or_say_so(dumps.empty(getattr(request, "param", "sqlite"))) as url:
        yield url


@pytest.fixture
def old_worker(checkout, url):
    async def work(queue):
        command = [sys.executable, "-m", probes.__name__, url, queue]
        process = await asyncio.create_subprocess_exec(
            *command, cwd=ROOT, env=checkout(RELEASE).environment(), stderr=PIPE
        )
        _, log = await process.communicate()
        assert process.returncode == 0, log.decode()

    return work


async def new_worker(url, queue):
    async with opened(url, queue) as store:
        for one in await workflows(store):
            if one.attempt and not one.other_queue:  # as after the backoff
                await store.scheduler.make_due(one.workflow)
        await Worker(store).settle([probe] if queue == "checks" else [survey, too_late])


async def start_only_the_groups(store):
    worker = Worker(store, limit=1)

    async def last_pass(run):
        worker.drain()
        return await survey(run)

    await survey.start(store, 1)
    await worker.run({"survey": last_pass})
    assert await workflows(store, prefix=keys.GROUP)


async def check_options(store, run):
    """A finished run shows no queue, but only the workers of `checks` have run probes."""
    assert await store.tags_of(run) == OPTIONS["tags"]
    assert start_note(await store.checkpointer.load(run)).deadline == DAY


async def check_survey(store):
    assert await survey.result(store, 1) == Finished(SITES)
    children = await workflows(store, prefix="probe/")
    assert len(children) >= len(SITES)
    for child in children:
        await check_options(store, child.workflow)


@pytest.mark.parametrize("url", ["sqlite", "postgres", "redis"], indirect=True)
async def test_an_old_worker_keeps_the_options_of_a_schedule(url, old_worker):
    async with opened(url) as store, opened(url, "checks") as checks:
        for key in "changed", "plain":
            await schedule(checks, "probe", every=DECADE, key=key)
        for key in "changed", "new":
            await schedule(store, "probe", every=DECADE, key=key, input=key, **OPTIONS)
            await pause(store, "probe", key=key)  # the old worker writes the next round
        runs = {key: await trigger(store, "probe", key=key) for key in ("changed", "new", "plain")}
        await old_worker("checks")
        started = await workflows(store, prefix="probe/")
        assert [one.workflow for one in started] == [runs.pop("plain")]

        await new_worker(url, "checks")
        for key, run in runs.items():
            assert await result(store, run) == Finished(key)
            await check_options(store, run)
        assert [one.deadline for one in await schedules(store)] == [DAY, DAY, None]


async def test_a_rollback_needs_the_options_removed_before_or_a_deletion_after(url, old_worker):
    async with opened(url) as store:
        runs = {}
        for key in "removed", "deleted", "stuck":
            await schedule(store, "probe", every=DECADE, key=key, deadline=DAY)
        await schedule(store, "probe", every=DECADE, key="removed")
        await new_worker(url, "default")
        for key in "deleted", "stuck":
            await trigger(store, "probe", key=key)
        await old_worker("default")
        await delete(store, "schedule:probe/deleted")
        for key in "removed", "deleted", "stuck":
            await schedule(store, "probe", every=DECADE, key=key)
            runs[key] = await trigger(store, "probe", key=key)
        await old_worker("default")
        assert [key for key in runs if await result(store, runs[key])] == ["removed", "deleted"]


async def test_an_old_worker_leaves_a_group_with_options_and_runs_its_children(url, old_worker):
    async with opened(url) as store:
        await start_only_the_groups(store)
        await old_worker("default")
        assert not await workflows(store, prefix="probe/")
        assert all(group.attempt for group in await workflows(store, prefix=keys.GROUP))
        await new_worker(url, "default")
        await old_worker("checks")
        await new_worker(url, "default")
        await check_survey(store)


async def test_an_old_worker_cancels_a_child_at_its_deadline(url, old_worker):
    async with opened(url) as store:
        await too_late.start(store, 1)
        await new_worker(url, "default")
        await old_worker("checks")
        await new_worker(url, "default")
        assert await too_late.result(store, 1) == Finished("Cancelled")


@pytest.mark.parametrize("url", ["sqlite", "redis"], indirect=True)
async def test_a_copy_has_the_options(url):
    async with opened(url) as store:
        await start_only_the_groups(store)
        await too_late.start(store, 1, queue="front")
        await new_worker(url, "front")
        await schedule(store, "probe", every=DECADE, input="shop", **OPTIONS)
    with or_say_so(dumps.empty("postgres")) as new:
        await copy(url, new)
        async with opened(new) as store:
            run = await trigger(store, "probe")
            for queue in "default", "checks", "default", "front":
                await new_worker(new, queue)
            assert await result(store, run) == Finished("shop")
            assert await too_late.result(store, 1) == Finished("Cancelled")
            assert await store.tags_of("probe/late") == OPTIONS["tags"]
            await delete(store, "probe/late")
            await check_survey(store)
