"""Schedules with an input, a key or an interval."""

from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from itertools import islice
from zoneinfo import ZoneInfo

import pytest
from shop import HOUR, Shop

from durable_core.errors import Misconfigured, NotEncodable
from durable_flow import workflow
from durable_flow.runtime import Run, workflows
from durable_flow.schedule import backfill, pause, schedule, schedules, trigger
from durable_flow.schedule._plan import Plan, times

SECOND = timedelta(seconds=1)
BERLIN = ZoneInfo("Europe/Berlin")


@dataclass
class Customer:
    name: str
    since: datetime
    plans: set[int]


ACME = Customer("acme", datetime(2020, 1, 1, tzinfo=BERLIN), {1, 2})
INITECH = Customer("initech", datetime(2021, 7, 1, tzinfo=BERLIN), set())


class Office(Shop):
    """It begins one second after a midnight."""

    def __init__(self):
        super().__init__()
        self.zero = self.clock.now().replace(hour=0, minute=0, second=0, microsecond=0) + 24 * HOUR
        self.clock.advance(self.zero + SECOND - self.clock.now())
        self.got = []

        @workflow
        async def report(run: Run, customer: Customer) -> None:
            self.got.append(customer)

        @workflow
        async def poll(run: Run, due: datetime) -> None:
            self.got.append((due - self.zero) / SECOND)

        self.report, self.poll = report, poll

    async def pass_by(self, time):
        await self.settle({"report": self.report, "poll": self.poll}, time)


async def test_an_interval_keeps_its_times_when_it_is_declared_again():
    """RUN-SCHEDULE-EVERY"""
    office = Office()
    for _ in range(5):
        await schedule(office.store, office.poll, every=90 * SECOND, missed="last")
        await office.pass_by(60 * SECOND)
    assert office.got == [90, 180, 270]
    (listed,) = await schedules(office.store)
    assert (listed.cron, listed.every, listed.input) == ("", 90 * SECOND, None)
    assert listed.next_run == office.zero + 360 * SECOND


def test_an_interval_ignores_a_change_of_the_clocks():
    plan = Plan("", "Europe/Berlin", "last", every=HOUR)
    found = islice(times(plan, datetime(2026, 10, 24, 23, 30, tzinfo=UTC)), 3)
    assert [f"{time:%H:%M%z}" for time in found] == ["02:00+0200", "02:00+0100", "03:00+0100"]


@pytest.mark.parametrize(("missed", "expected"), [("each", [90, 180, 270]), ("last", [270])])
async def test_an_interval_follows_the_policy_for_missed_runs(missed, expected):
    office = Office()
    await schedule(office.store, office.poll, every=90 * SECOND, missed=missed)
    office.clock.advance(300 * SECOND)
    await office.pass_by(SECOND)
    assert sorted(office.got) == expected


async def test_each_key_has_its_own_schedule_and_input():
    """RUN-SCHEDULE-INPUT"""
    office = Office()
    for customer in (ACME, INITECH):
        await schedule(office.store, office.report, "@hourly", key=customer.name, input=customer)
    await office.pass_by(HOUR)
    await pause(office.store, office.report.id("initech"))
    await office.pass_by(HOUR)
    assert sorted(office.got, key=lambda one: one.name) == [ACME, ACME, INITECH]
    assert {one.since.tzinfo for one in office.got} == {BERLIN}
    acme, initech = await schedules(office.store)
    assert acme.last_run == f"report/acme/{(office.zero + 2 * HOUR).isoformat()}"
    assert acme.input == '{"name":"acme","plans":[1,2],"since":"2020-01-01T00:00:00+01:00"}'
    assert (initech.name, initech.paused) == ("report/initech", True)


@pytest.mark.parametrize("overlap", ["allow", "queue"])
async def test_runs_by_hand_get_the_input(overlap):
    office = Office()
    await schedule(office.store, office.report, every=HOUR, input=ACME, overlap=overlap)
    await trigger(office.store, office.report)
    await backfill(office.store, office.report, office.zero - HOUR, office.zero)
    for _ in range(3):  # a queued run waits for the next poll
        await office.pass_by(HOUR / 6)
    assert office.got == [ACME] * 3


async def test_a_schedule_changes_between_all_forms():
    office = Office()

    async def report(run: Run):
        office.got.append(await run.input(object))

    forms = [{"every": HOUR, "input": 1}, {"every": HOUR, "input": None}, {}, {"input": "x"}]
    await schedule(office.store, "report", "@daily")
    for form in forms:
        await schedule(office.store, "report", None if "every" in form else "@hourly", **form)
        assert (await schedules(office.store))[0].every == form.get("every")
        await office.settle({"report": report}, HOUR)
    assert office.got == [1, None, (office.zero + 3 * HOUR).isoformat(), "x"]


@pytest.mark.parametrize(
    ("cron", "options", "error", "message"),
    [
        (None, {}, TypeError, "either a cron expression"),
        ("@daily", {"every": HOUR}, TypeError, "either a cron expression"),
        (HOUR, {}, TypeError, "pass it as every="),
        (None, {"every": 90}, TypeError, r"write every=timedelta\(seconds=90\)"),
        (None, {"every": 0 * SECOND}, ValueError, "from 1 second"),
        (None, {"every": 1.5 * SECOND}, ValueError, "whole seconds"),
        (None, {"every": timedelta.max - timedelta(microseconds=999_999)}, ValueError, "3660 days"),
        (None, {"every": HOUR, "zone": "Mars"}, ValueError, "unknown time zone"),
        ("@daily", {"input": 5}, Misconfigured, "cannot be started with this input"),
        ("@daily", {"input": object()}, NotEncodable, "schedule:report"),
        ("@daily", {"key": 1}, Misconfigured, "cannot be started with this input"),
        ("@daily", {"key": ""}, ValueError, "must not be empty"),
        ("@daily", {"key": True}, TypeError, "an int, a str or a UUID"),
        ("@daily", {"key": "k" * 5000}, ValueError, "the limit is"),
    ],
)
async def test_a_mistake_is_refused_before_anything_is_written(cron, options, error, message):
    office = Office()
    with pytest.raises(error, match=message):
        await schedule(office.store, office.report, cron, **options)
    assert not await workflows(office.store)
