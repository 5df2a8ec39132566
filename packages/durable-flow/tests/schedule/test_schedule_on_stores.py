"""The move of a schedule, its memo and the turns of retried runs, on each real store."""

import asyncio
from datetime import UTC, datetime, timedelta

import pytest

import durable_core
from durable_core import GiveUp
from durable_flow.runtime import Run, Worker, cancel, delete, revive, status, workflows
from durable_flow.schedule import backfill, pause, schedule, schedules

pytestmark = pytest.mark.slow

DAY = timedelta(days=1)
PAST = datetime(2020, 1, 1, tzinfo=UTC)


@pytest.fixture(params=["sqlite", "postgres", "redis"])
async def store(request, tmp_path):
    if request.param == "sqlite":
        url = f"sqlite:///{tmp_path}/store.db"
    elif request.param == "postgres":
        url = request.getfixturevalue("postgres_database")
    else:
        url = request.getfixturevalue("own_redis").url
    async with durable_core.open(url) as opened:
        yield opened


async def waits(run: Run):
    await run.sleep("work", DAY)


async def fails(_run):
    raise GiveUp("a bug")


async def test_a_schedule_moves_and_stays_stopped_after_a_purge(store):
    await schedule(store, "load", "@yearly", queue="old")
    await pause(store, "load")
    await backfill(store, "load", PAST, PAST)
    await asyncio.gather(*(schedule(store, "load", "@yearly", queue="new") for _ in range(5)))
    worker = Worker(store.in_queue("new"))
    await worker.settle({"load": waits})
    assert (await schedules(store))[0].paused
    assert [one.other_queue for one in await workflows(store)] == ["new"] * 2

    await schedule(store, "load", "@yearly", key=7)
    await cancel(store, "schedule:load/7")
    await Worker(store).settle({"load": waits})
    assert await store.sweep(await store.scheduler.now() + DAY) == 1
    for is_paused in True, False:
        await schedule(store, "load", "@yearly", key=7)
        assert (await schedules(store, "load/7"))[0].paused == is_paused
        await delete(store, "schedule:load/7")


async def test_retried_runs_take_turns(store):
    await schedule(store, "load", "@yearly")
    await backfill(store, "load", PAST - 400 * DAY, PAST)
    await Worker(store).settle({"load": fails})
    await schedule(store, "load", "@yearly", overlap="skip")
    runs = [one.workflow for one in await workflows(store, state="failed")]
    for run in runs:
        await revive(store, run)

    async def awaited():
        return {wait.key for run in runs for wait in (await status(store, run)).waiting}

    async with asyncio.timeout(60):
        while "work" not in await awaited():
            await Worker(store).settle({"load": waits})
    assert await awaited() == {"work", "its turn in the schedule"}
