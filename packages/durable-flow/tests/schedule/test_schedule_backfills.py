"""Backfills: their size, their stop, and the runs that exist or become due meanwhile."""

from datetime import UTC, datetime, timedelta

import pytest

from durable_core import Finished
from durable_flow import workflow
from durable_flow.runtime import Run
from durable_flow.schedule import BackfillCount

MINUTE = timedelta(minutes=1)
HOUR = timedelta(hours=1)
PAST = datetime(2020, 3, 1, tzinfo=UTC)


@workflow
async def load(run: Run) -> None:
    await run.sleep("work", 5 * MINUTE)


def past_runs(bench):
    return [one.workflow.removeprefix("load/") for one in bench.workflows(prefix="load/2020")]


def test_a_count_has_the_times_in_the_zone_and_the_runs_that_exist(bench):
    bench.schedule(load, "@daily", zone="Europe/Berlin")
    bench.backfill(load, PAST, PAST + 24 * HOUR)
    bench.settle(load)
    size = bench.count_backfill(load, PAST, PAST + 72 * HOUR)
    assert (size.runs, size.is_capped, size.existing) == (3, False, 1)
    assert size.first.isoformat() == "2020-03-02T00:00:00+01:00"
    assert size.last.isoformat() == "2020-03-04T00:00:00+01:00"
    assert bench.count_backfill(load, PAST, PAST + HOUR) == BackfillCount()
    bench.settle(load)
    assert len(past_runs(bench)) == 1


@pytest.mark.parametrize(("times", "is_capped"), [(10_000, False), (500_000, True)])
def test_a_count_says_whether_it_is_capped(bench, times, is_capped):
    bench.schedule(load, every=MINUTE)
    until = PAST + (times - 1) * MINUTE
    assert bench.count_backfill(load, PAST, until) == BackfillCount(
        10_000, is_capped, 0, PAST, until
    )


def test_a_count_needs_a_schedule(bench):
    with pytest.raises(LookupError, match="schedule:load does not exist"):
        bench.count_backfill(load, PAST, PAST)


def test_a_stop_drops_only_the_backfill(bench):
    """RUN-SCHEDULE-STOP"""
    bench.schedule(load, "@yearly", overlap="queue")
    bench.backfill(load, PAST - 10 * 365 * 24 * HOUR, PAST)
    triggered = bench.trigger(load)
    bench.settle(load)
    assert bench.schedules()[0].is_backfilling
    bench.stop_backfill(load)
    assert not bench.schedules()[0].is_backfilling
    for _ in range(3):
        bench.settle(load, after=6 * MINUTE)
    assert len(bench.runs(load)) == 2
    assert bench.result(triggered) == Finished(None)
    assert "dropped 9 runs" in bench.schedules()[0].notice


def test_a_backfill_that_is_stopped_before_a_worker_reads_it_starts_nothing(bench):
    bench.schedule(load, "@hourly")
    bench.backfill(load, PAST, PAST + 1000 * HOUR)
    bench.stop_backfill(load)
    bench.backfill(load, PAST + HOUR, PAST + HOUR)
    assert bench.schedules()[0].is_backfilling
    bench.settle(load)
    assert past_runs(bench) == ["2020-03-01T01:00:00+00:00"]


def test_a_backfill_counts_only_the_runs_that_it_will_start(bench):
    """RUN-SCHEDULE-STOP"""
    bench.schedule(load, "@hourly", overlap="queue")
    bench.pause_schedule(load)
    for hours in range(4, 12):
        bench.start(f"load/{(PAST + hours * HOUR).isoformat()}")
    for hours in 20, 37:  # the second period has the first in it
        bench.backfill(load, PAST, PAST + hours * HOUR)
    assert bench.schedules()[0].queued == 30
    bench.settle(load)
    (listed,) = bench.schedules()
    assert (listed.queued, listed.backfill.to_start, listed.backfill.existing) == (29, 29, 9)
    bench.stop_backfill(load)
    assert bench.schedules()[0].queued == 0
    bench.settle(load)
    assert "dropped 29 runs" in bench.schedules()[0].notice


def test_a_time_that_also_waits_as_a_regular_run_is_not_dropped(bench):
    bench.schedule(load, every=MINUTE, overlap="queue")
    for _ in range(3):
        bench.settle(load, after=MINUTE)
    next_run = bench.schedules()[0].next_run
    bench.backfill(load, next_run - 5 * MINUTE, next_run)
    bench.settle(load)
    assert bench.schedules()[0].queued == 4
    bench.stop_backfill(load)
    bench.settle(load)
    assert bench.schedules()[0].queued == 2
    assert "dropped 2 runs" in bench.schedules()[0].notice


def test_each_request_replaces_the_notice_of_the_one_before(bench):
    """RUN-SCHEDULE-STOP"""
    bench.schedule(load, "@yearly")
    bench.backfill(load, PAST - 365 * 24 * HOUR, PAST)
    bench.settle(load)
    assert bench.schedules()[0].notice == "the backfill has started all its runs"
    bench.stop_backfill(load)
    bench.settle(load)
    bench.schedule(load, "@yearly")  # as at each start of the application
    assert bench.schedules()[0].notice.startswith("stopped nothing")
    bench.trigger(load)
    assert bench.schedules()[0].notice == ""
    bench.settle(load)
    assert bench.schedules()[0].notice == ""


def test_a_regular_run_waits_for_a_backfilled_run_instead_of_cancelling_it(bench):
    """RUN-SCHEDULE-BY-HAND"""
    bench.schedule(load, every=3 * MINUTE, overlap="cancel")
    bench.backfill(load, PAST, PAST)
    for _ in range(5):
        bench.settle(load, after=MINUTE)
    assert len(bench.runs(load)) == 1
    for _ in range(2):
        bench.settle(load, after=MINUTE)
    assert bench.result(load, PAST.isoformat()) == Finished(None)
    assert len(bench.runs(load)) > 1


@pytest.mark.parametrize("is_deleted", [False, True])
def test_no_time_runs_again_in_another_zone(bench, is_deleted):
    """RUN-SCHEDULE-ZONE"""
    for hours, zone in enumerate(["UTC", "America/Los_Angeles", "Asia/Tokyo"]):
        if is_deleted:
            bench.delete("schedule:load")
        bench.schedule(load, "@hourly", zone=zone)
        assert bench.count_backfill(load, PAST, PAST + hours * HOUR).existing == hours
        bench.backfill(load, PAST, PAST + hours * HOUR)
        bench.settle(load)
    assert past_runs(bench) == [
        "2020-02-29T17:00:00-08:00",
        "2020-03-01T00:00:00+00:00",
        "2020-03-01T11:00:00+09:00",
    ]


def test_two_backfills_that_wait_together_share_no_time(bench):
    for zone in "UTC", "Asia/Tokyo":
        bench.schedule(load, "@hourly", zone=zone, overlap="skip")
        bench.pause_schedule(load)
        bench.backfill(load, PAST, PAST + HOUR)
    for _ in range(5):
        bench.settle(load, after=6 * MINUTE)
    assert len(past_runs(bench)) == 2
