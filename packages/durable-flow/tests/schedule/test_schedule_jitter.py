"""RUN-SCHEDULE-JITTER: schedules whose runs start later, by a fixed offset."""

from datetime import timedelta

import pytest

from durable_core import Finished
from durable_flow import workflow
from durable_flow.runtime import Run

MINUTE = timedelta(minutes=1)
HOUR = timedelta(hours=1)
SECOND = timedelta(seconds=1)


@workflow
async def sync(run: Run) -> None:
    await run.sleep("work", 40 * MINUTE)


def poll(): ...


@pytest.fixture
def hour(bench):
    """Sets the clock to a minute after the full hour, and returns the next full hour."""
    now = bench.clock.now()
    following = now.replace(minute=0, second=0, microsecond=0) + 2 * HOUR
    bench.clock.advance(following - 59 * MINUTE - now)
    return following


def keys_of_runs(bench):
    return sorted(one.key for one in bench.runs(sync))


def test_a_run_starts_at_the_listed_time_and_has_its_due_time_in_its_id(bench, hour):
    """RUN-SCHEDULE-JITTER"""
    bench.schedule(sync, "@hourly", jitter=50 * MINUTE)
    (listed,) = bench.schedules()
    assert listed.jitter == 50 * MINUTE
    assert hour + MINUTE < listed.next_run < hour + 50 * MINUTE
    assert not listed.is_oversleeping(bench.clock.now())
    bench.settle(sync, after=listed.next_run - SECOND - bench.clock.now())
    assert keys_of_runs(bench) == []
    bench.settle(sync, after=SECOND)
    assert keys_of_runs(bench) == [hour.isoformat()]


def test_each_key_has_its_own_offset_and_a_trigger_has_none(bench):
    for key in range(10):
        bench.schedule(sync, "@yearly", key=key, jitter=HOUR)
    assert len({one.next_run for one in bench.schedules()}) == 10
    run = bench.trigger(sync, key=3)
    bench.settle(sync)
    assert bench.status(run) is not None


@pytest.mark.parametrize("overlap", ["skip", "cancel"])
def test_runs_that_do_not_overlap_are_not_missed_skipped_or_cancelled(bench, hour, overlap):
    bench.schedule(sync, "@hourly", jitter=55 * MINUTE, overlap=overlap, missed="none")
    bench.settle(sync, after=bench.schedules()[0].next_run - bench.clock.now())
    for _ in range(5):
        bench.settle(sync, after=20 * MINUTE)
    ends = [bench.result(sync, due.isoformat()) for due in (hour, hour + HOUR)]
    assert ends == [Finished(None)] * 2


def test_a_change_neither_loses_a_run_that_is_held_back_nor_adds_an_earlier_one(bench, hour):
    bench.schedule(sync, "@hourly", jitter=50 * MINUTE)
    for number, after in enumerate([SECOND, 59 * MINUTE, HOUR]):
        bench.settle(sync, after=after)
        bench.schedule(sync, "@hourly", jitter=50 * MINUTE, tags={"deploy": number})
    assert keys_of_runs(bench) == [hour.isoformat()]


def test_a_job_declares_its_jitter(bench):
    bench.start_worker(bench.declare(poll, cron="@daily", jitter=HOUR))
    assert bench.schedules()[0].jitter == HOUR
    with pytest.raises(TypeError, match="jitter=, which needs cron="):
        bench.declare(poll, jitter=HOUR)


@pytest.mark.parametrize(
    ("jitter", "error"), [(60, TypeError), (-SECOND, ValueError), (timedelta.max, ValueError)]
)
def test_a_bad_jitter_is_refused_before_anything_is_written(bench, jitter, error):
    with pytest.raises(error, match=r"schedule:sync has jitter|jitter of schedule:sync"):
        bench.schedule(sync, "@daily", jitter=jitter)
    with pytest.raises(error, match="job poll"):
        bench.declare(poll, cron="@daily", jitter=jitter)
    assert not bench.workflows()
