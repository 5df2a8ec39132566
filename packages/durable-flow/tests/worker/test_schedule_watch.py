"""A worker warns of a schedule that sleeps too long, and creates one that is gone."""

from datetime import UTC, datetime, timedelta

import pytest
from preloaded import write_application
from supervised import PATIENCE

from durable_conformance.servers._server import wait_until
from durable_conformance.testing import ManualClock, MemoryDurable
from durable_flow.runtime import Worker
from durable_flow.schedule import pause, resume, schedule, schedules
from durable_flow.schedule._declaring import DUE_TIME
from durable_flow.schedule._keeping import Wanted
from durable_flow.schedule._oversleeping import warn_of_oversleeping
from durable_flow.schedule._plan import Plan
from durable_flow.schedule._watch import survey

DAY = timedelta(days=1)
MIDNIGHT = datetime(2030, 3, 1, tzinfo=UTC)


async def report(run): ...


async def start_application(store):
    await schedule(store, "report", "@daily")
    await Worker(store).settle({"report": report})


async def check_declared(store):
    await Wanted(store, "report", Plan("@daily", "UTC", "last"), DUE_TIME).mend()


@pytest.mark.parametrize("look", [start_application, check_declared, survey])
async def test_a_schedule_that_sleeps_past_its_plan_is_named_once(look, caplog):
    warn_of_oversleeping.cache_clear()
    clock = ManualClock(MIDNIGHT)
    store = MemoryDurable(clock=clock)
    await start_application(store)
    clock.set_back(timedelta(seconds=5))
    await look(store)
    assert caplog.messages == []

    clock.set_back(30 * DAY)
    await look(store)
    await look(store)
    (warning,) = caplog.messages
    assert warning.startswith("schedule:report sleeps until 2030-03-02")
    assert "Check the clock. If it is right, pause and resume" in warning
    assert (await schedules(store))[0].next_run == MIDNIGHT + DAY

    await pause(store, "report")
    await resume(store, "report")
    await start_application(store)
    assert (await schedules(store))[0].next_run == MIDNIGHT - 30 * DAY


WITH_SCHEDULES = """
from durable_flow.schedule import _watch as _schedule_watch

_schedule_watch._INTERVAL = 0.05

@client.job(name="purge", cron="@yearly")
def purge(): ...

@client.job(name="digest", cron="@yearly", queue="mail")
def digest(): ...
"""


@pytest.mark.slow
def test_a_replacement_creates_a_deleted_schedule_again(project):
    write_application(project, WITH_SCHEDULES)
    with project.worker("--max-runs 5") as running:
        project.enqueue("quick", *"abcde")
        running.workers(2)
        project.client.delete("schedule:purge")
        wait_until(project.client.schedules, "it is created again", PATIENCE)
        assert running.stop() == 0
    assert "schedule:digest" not in running.log
    assert "schedule:purge was deleted or lost, and is created again" in running.log
