"""Cron expressions: the forms that people type, and the nights in which the clocks change."""

from datetime import UTC, datetime, timedelta
from itertools import islice

import pytest
from cronsim import CronSim

from durable_flow.schedule._cron import normalize, times_after
from durable_flow.schedule._plan import Backlog, Plan, problem_with

FRIDAY = datetime(2026, 6, 5, 6, tzinfo=UTC)


def first_times(cron, after, count, zone="Europe/Berlin"):
    return [f"{time:%d %H:%M%z}" for time in islice(times_after(cron, zone, after), count)]


@pytest.mark.parametrize(
    ("typed", "meant"),
    [
        ("@hourly", "0 * * * *"),
        ("@daily", "0 0 * * *"),
        (" @Midnight ", "0 0 * * *"),
        ("@weekly", "0 0 * * sun"),
        ("@monthly", "0 0 1 * *"),
        ("@annually", "0 0 1 jan *"),
        ("0 9 * * sat-sun", "0 9 * * sat,sun"),
        ("0 9 * * 6-0", "0 9 * * sat,sun"),
        ("0 9 * * 7-1", "0 9 * * sun,mon"),
        ("0 9 * * FRI-MON,wed", "0 9 * * fri,sat,sun,mon,wed"),
        ("0 9 * * fri-tue/2", "0 9 * * fri,sun,tue"),
        ("0 9 * * Monday-Friday", "0 9 * * 1-5"),
        ("0 9 * * tues, thurs", "0 9 * * 2,4"),
        ("0 9 * * monday#2", "0 9 * * 1#2"),
        ("0 22-2 * * *", "0 22,23,0,1,2 * * *"),
        ("0 0 L november-feb *", "0 0 L 11,12,1,2 *"),
        ("0 9 * * FRIL", "0 9 * * 5L"),
        ("0 9 * jul fridayL", "0 9 * 7 5L"),
        ("0 9 ? * 1-5", "0 9 * * 1-5"),
        ("30 0 9 ? * MON#2", "30 0 9 * * 1#2"),
    ],
)
def test_a_common_form_is_due_when_it_says(typed, meant):
    expected = list(islice(CronSim(meant, FRIDAY), 12))
    assert list(islice(times_after(typed, "UTC", FRIDAY), 12)) == expected
    assert list(islice(CronSim(normalize(typed), FRIDAY), 12)) == expected, (
        "a worker that does not translate reads it too"
    )


@pytest.mark.parametrize(
    ("cron", "zone", "advice"),
    [
        ("@reboot", "UTC", "the aliases are @yearly"),
        ("@every 5m", "UTC", "'*/5 * * * *'"),
        ("CRON_TZ=Asia/Tokyo 0 9 * * *", "UTC", "zone="),
        ("", "UTC", "write five fields"),
        ("0 0 12 ? * 2-6", "UTC", "write their names"),
        ("0 12 * * ? *", "UTC", "Bad month"),
        ("0 9 * * 9-1", "UTC", "Bad day-of-week"),
        ("0 25-2 * * *", "UTC", "Bad hour"),
        ("0 0 30 feb *", "UTC", "Bad day-of-month"),
        ("0 0 */31 2 mon#5", "UTC", "never due"),
        ("0 9 * * *", "Europe", "IANA"),
    ],
)
def test_what_cannot_run_is_refused_with_advice(cron, zone, advice):
    assert advice in problem_with(Plan(cron, zone, "last"), FRIDAY)


@pytest.mark.parametrize("cron", ["0,30 2 * * *", "*/30 2 * * *", "0 */30 2 * * *"])
def test_a_fixed_hour_is_due_after_the_gap_and_once_in_the_repeated_hour(cron):
    """RUN-SCHEDULE"""
    assert first_times(cron, datetime(2026, 3, 28, 12, tzinfo=UTC), 2) == [
        "29 03:00+0200",
        "30 02:00+0200",
    ]
    assert first_times(cron, datetime(2026, 10, 24, 12, tzinfo=UTC), 3) == [
        "25 02:00+0200",
        "25 02:30+0200",
        "26 02:00+0100",
    ]


def test_a_plan_that_begins_in_the_repeated_hour_is_not_due_in_the_past():
    assert first_times("30 2 * * *", datetime(2026, 10, 25, 1, 10, tzinfo=UTC), 1) == [
        "26 02:30+0100"
    ]


def test_an_hourly_plan_follows_real_time():
    assert first_times("@hourly", datetime(2026, 10, 24, 23, 30, tzinfo=UTC), 2) == [
        "25 02:00+0200",
        "25 02:00+0100",
    ]
    assert first_times("@hourly", datetime(2026, 3, 28, 23, 30, tzinfo=UTC), 2) == [
        "29 01:00+0100",
        "29 03:00+0200",
    ]


def test_a_daily_plan_runs_where_midnight_is_skipped():
    assert first_times("@daily", datetime(2026, 9, 5, 12, tzinfo=UTC), 1, "America/Santiago") == [
        "06 01:00-0300"
    ]


@pytest.mark.parametrize("cron", ["*/7 * * * *", "* 8 * * mon", "0 0 1 * *"])
@pytest.mark.parametrize("hours", [0, 1, 75, 300])
def test_the_last_run_of_a_backlog_is_found(cron, hours):
    first = next(times_after(cron, "UTC", FRIDAY))
    backlog = Backlog(Plan(cron, "UTC", "last"), first, first + timedelta(hours=hours))
    assert backlog.last() == max(backlog)
