"""The schedule of a job has the job's priority."""

import asyncio
from datetime import timedelta

import pytest

from durable_flow.runtime import start_many
from durable_flow.schedule import pause, schedule, schedules

HOUR = timedelta(hours=1)
DAY = timedelta(days=1)
SCHEDULE = "schedule:poll"


def poll(): ...


def overtakes_a_backlog(bench):
    """Returns whether the schedule is taken first at its next time, when others are due longer."""

    async def take():
        store = bench.store()
        await start_many(store, {f"bulk/{number}": None for number in range(3)})
        bench.clock.advance(HOUR)
        (turn,) = await store.begin(timedelta(0), HOUR)
        return turn.holder.workflow == SCHEDULE

    return asyncio.run(take())


@pytest.mark.parametrize("before", [None, timedelta(0), timedelta(seconds=1), DAY], ids=str)
@pytest.mark.parametrize("ahead", [timedelta(0), DAY], ids=str)
def test_it_follows_the_job_through_a_deploy(bench, before, ahead):
    """RUN-SCHEDULE-PRIORITY: whether it is new or exists already."""
    if before is not None:
        bench.start_worker(bench.declare(poll, cron="@hourly", ahead=before))
    bench.start_worker(bench.declare(poll, cron="@hourly", ahead=ahead))
    assert overtakes_a_backlog(bench) == bool(ahead)


def test_one_that_exists_keeps_its_state(bench):
    bench.start_worker(bench.declare(poll, cron="@hourly"))
    asyncio.run(pause(bench.store(), "poll"))
    bench.start_worker(bench.declare(poll, cron="@hourly", ahead=DAY))
    assert [one.paused for one in asyncio.run(schedules(bench.store()))] == [True]


@pytest.mark.parametrize("moment", ["declared", "worker starts", "first run"])
def test_one_that_the_application_makes_has_it_too(bench, moment):
    """RUN-SCHEDULE-PRIORITY: also if `schedule` is given only the job's name."""
    job = bench.declare(poll, ahead=DAY)
    asyncio.run(schedule(bench.store(), job if moment == "declared" else "poll", "@hourly"))
    bench.settle(job)
    if moment == "worker starts":
        bench.start_worker(job)
    if moment == "first run":
        bench.settle(job, after=HOUR)
    assert overtakes_a_backlog(bench)
