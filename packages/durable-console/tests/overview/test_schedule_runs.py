"""Whether a schedule has fired, and how its last runs have ended."""

import re
from datetime import datetime, timedelta

import pytest
from office_views import text_of
from troubles import HOUR, MINUTE

from durable_console._service.summaries import schedules
from durable_console.doctor import examined
from durable_flow.runtime import start_many
from durable_flow.schedule import backfill, pause, schedule, trigger

pytestmark = pytest.mark.slow


async def test_an_overdue_schedule_comes_first_with_its_last_runs(office, cli):
    await office.miss_a_schedule()
    digest, archive = await cli("schedules --json")
    assert (digest["name"], digest["status"], digest["is_overdue"]) == ("digest", "active", True)
    assert (archive["is_overdue"], archive["runs"]) == (False, [])
    assert [(run["state"], run["ended"][11:16]) for run in digest["runs"]] == [
        ("finished", "00:30"),
        ("failed", "00:20"),
        ("finished", "00:10"),
    ]
    assert re.search(r"^digest +overdue .* 6 min ago", await cli("schedules"), re.M)
    said = (
        "the schedule digest is overdue: a run was due 6 min ago, and the queue mail has no worker"
    )
    assert f"bad  {said}" in await cli("doctor")
    assert "digest" not in str(await examined(office.store, queue="default"))
    assert "The schedule digest is overdue" in await text_of(office.store, "overview")


async def test_a_schedule_that_is_paused_or_has_caught_up_is_not_overdue(office):
    await office.miss_a_schedule()
    await pause(office.stores["mail"], "digest")
    assert "overdue" not in await text_of(office.store, "overview")
    await pause(office.stores["mail"], "digest", paused=False)
    await office.settle("mail")
    assert "overdue" not in await text_of(office.store, "schedules")


@pytest.mark.parametrize("zone", ["UTC", "America/Los_Angeles", "Asia/Tokyo"])
async def test_the_last_runs_are_found_among_many_and_beside_other_keys(office, zone):
    store = office.store
    await schedule(store, "digest", "* * * * *", zone=zone, missed="each")
    await office.settle("default")
    office.clock.advance(90 * MINUTE)
    await start_many(store, {f"digest/{key}{n}": None for key in "2f" for n in range(50)})
    await office.settle("default")
    runs = await store.workflows(prefix="digest/202", limit=200)
    latest = sorted((one.workflow for one in runs if "T" in one.workflow), reverse=True)[:5]

    async def listed():
        await office.settle("default")
        (report,) = await schedules.reports(store)
        return [run.listed.workflow for run in report.runs]

    assert await listed() == latest
    await pause(store, "digest")
    past = office.clock.now() - 400 * 24 * HOUR
    await backfill(store, "digest", past, past)
    *recent, backfilled = await listed()
    assert (recent, backfilled[:11]) == (latest[:4], "digest/2022")
    office.clock.advance(30 * 24 * HOUR)
    triggered = await trigger(store, "digest")
    assert await listed() == [triggered, *latest[:4]]


@pytest.mark.parametrize("zone", ["America/Los_Angeles", "Asia/Tokyo", "Europe/Berlin"])
async def test_the_last_runs_are_in_order_whatever_their_offsets(office, zone):
    store = office.store
    an_hour_before_winter = datetime.fromisoformat("2024-10-27T00:00:00+00:00")  # in Berlin
    office.clock.advance(an_hour_before_winter - office.clock.now())
    await schedule(store, "digest", "* * * * *", zone=zone, missed="each")
    await office.settle("default")
    office.clock.advance(57 * MINUTE + timedelta(seconds=10))
    for triggers in 0, 1, 0, 6, 0, 0, 0:
        for _ in range(triggers):
            office.clock.advance(timedelta(seconds=1))
            await trigger(store, "digest")
            await office.settle("default")
        office.clock.advance(MINUTE)
        await office.settle("default")
        runs = [one.workflow for one in await store.workflows(prefix="digest/", limit=200)]
        runs.sort(key=lambda run: datetime.fromisoformat(run.partition("/")[2]), reverse=True)
        (report,) = await schedules.reports(store)
        assert [run.listed.workflow for run in report.runs] == runs[:5]


async def test_the_runs_of_a_schedule_below_it_are_not_its_own(office):
    for name in "digest", "digest/eu":
        await schedule(office.store, name, "* * * * *")
    await office.settle("default")
    office.clock.advance(MINUTE)
    await office.settle("default")
    for report in await schedules.reports(office.store):
        assert [run.listed.workflow for run in report.runs] == [report.schedule.last_run]
