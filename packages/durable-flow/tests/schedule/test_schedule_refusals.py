"""A schedule that would lose periods, or run at other times than it seems to say, is refused."""

import re
from datetime import datetime, timedelta

import pytest

from durable_flow import BlockingRun, workflow
from durable_flow.runtime import Run, start
from durable_flow.schedule._plan import Plan
from durable_flow.schedule._state import State

HOUR = timedelta(hours=1)


@workflow
async def bill(run: Run, hour: datetime) -> None: ...


@workflow(name="bill")
def bill_blocking(run: BlockingRun, hour: datetime | None = None) -> None: ...


@workflow(name="bill")
async def bill_untyped(run, hour): ...


@workflow
async def tidy(run: Run) -> None: ...


def purge(days=30): ...


@pytest.mark.parametrize("target", [bill, bill_blocking, bill_untyped])
def test_a_workflow_that_takes_its_due_time_needs_missed(bench, target):
    """RUN-SCHEDULE-MISSED"""
    with pytest.raises(TypeError, match="schedule:bill/7 needs missed="):
        bench.schedule(target, "@hourly", key=7)
    assert not bench.workflows()
    bench.schedule(target, "@hourly", key=7, missed="each")
    bench.settle(target, after=3 * HOUR)
    assert len(bench.workflows(prefix="bill/", state="finished")) == 3


def test_any_other_target_starts_the_last_missed_run(bench):
    bench.schedule(tidy, "@hourly")
    bench.schedule(bill, "@hourly", input=bench.clock.now())
    bench.schedule(bench.declare(purge), "@hourly")
    bench.schedule("elsewhere", "@hourly")
    assert [one.missed for one in bench.schedules()] == ["last"] * 4


@pytest.mark.parametrize(
    ("cron", "meaning"),
    [
        ("*/90 * * * *", "*/90 means the same as 0."),
        ("5,*/90 * * * *", "*/90 means the same as 0."),
        ("0-59/90 * * * *", "0-59/90 means the same as 0."),
        ("*/90 * * * * *", "*/90 means the same as 0."),
        ("*/45 * * * *", "*/45 means the same as 0,45."),
        ("30/45 * * * *", "30/45 means the same as 30."),
        ("0 */48 * * *", "*/48 means the same as 0."),
        ("0 */23 * * *", "*/23 means the same as 0,23."),
        ("0 0 */30 * *", "*/30 means the same as 1,31."),
        ("0 0 */30 * mon", "*/30 means the same as */31,31."),
        ("0 0 1-7 * */14", "*/14 means the same as */7."),
        ("0 0 */90,15 * *", "*/90 means the same as 1."),
        ("0 0 1 march/18 *", "3/18 means the same as 3."),
        ("0 0 * * mon/14", "mon/14 means the same as 1."),
        ("0 0 L/2 * *", "L/2 means the same as L."),
    ],
)
def test_a_step_that_is_not_the_interval_it_looks_like_is_refused(bench, cron, meaning):
    with pytest.raises(ValueError, match=re.escape(meaning)):
        bench.schedule(tidy, cron)
    with pytest.raises(ValueError, match=re.escape(meaning)):
        bench.declare(purge, cron=cron)
    assert not bench.workflows()


@pytest.mark.parametrize(
    "cron",
    ["*/60 */24 * * *", "*/30 */12 * * *", "*/7 */5 */3 * *", "0 0 1 */12 *", "0-45/45 * * * */2"],
)
def test_an_ordinary_step_is_accepted(bench, cron, caplog):
    bench.schedule(tidy, cron)
    assert ([one.cron for one in bench.schedules()], caplog.messages) == ([cron], [])


def test_a_long_step_that_only_joins_the_day_fields_is_accepted(bench):
    bench.schedule(tidy, "0 0 */100,1-7 * mon")
    (first_monday,) = [one.next_run for one in bench.schedules()]
    assert (first_monday.weekday(), first_monday.day <= 7) == (0, True)


def test_a_stored_plan_that_would_be_refused_keeps_running(bench):
    state = State(Plan("*/90 * * * *", "UTC", "last"), bench.clock.now())
    bench.call(lambda store: start(store, "schedule:bill", state.to_store()))
    bench.settle(bill)
    bench.settle(bill, after=HOUR)
    assert len(bench.workflows(prefix="bill/", state="finished")) == 2
