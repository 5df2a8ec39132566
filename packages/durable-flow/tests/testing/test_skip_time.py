"""`skip_time` runs every queue, and moves the clock from timer to timer."""

import asyncio
from datetime import datetime, timedelta

import pytest

from durable_conformance.testing import ManualClock, MemoryDurable, skip_time
from durable_core import Failed, Finished, GiveUp, JsonCodec, Retry
from durable_core.errors import Misconfigured
from durable_flow import workflow
from durable_flow.limit import Limit
from durable_flow.runtime import Run
from durable_flow.schedule import schedule
from durable_flow.testing import _skipping
from durable_flow.waiting import result_of

HOUR, DAY = timedelta(hours=1), timedelta(days=1)


@pytest.fixture
def store():
    return MemoryDurable(clock=ManualClock())


def elapsed(store):
    return timedelta(seconds=store.memory.clock.monotonic())


async def run_out(store, function, *others, **options):
    await function.start(store, 1, **options)
    return await skip_time(store, [function, *others], until=function.id(1))


@workflow
def week(run) -> int:
    for day in range(7):
        run.sleep(f"day {day}", DAY)
    return 7


@workflow
async def approval(run: Run) -> bool:
    return await run.awaiting("approved", bool)


@workflow
async def patient(run: Run) -> int:
    async with asyncio.timeout(8 * DAY.total_seconds()):
        return await run.child("week", week, 1, queue="slow")


@workflow
async def follower(run: Run, days: int | None = None) -> bool:
    timeout = None if days is None else days * DAY
    return await result_of(run, "end", approval, 1, timeout=timeout) is not None


async def test_a_duration_stops_at_each_timer_and_includes_the_last(store):
    """RUN-SKIP-TIME"""
    await week.start(store, 1)
    for duration in timedelta(0), 7 * DAY - HOUR:
        await skip_time(store, week, until=duration)
        assert await week.result(store, 1) is None
    assert await skip_time(store, week, until=HOUR) is None
    assert (await week.result(store, 1), elapsed(store)) == (Finished(7), 7 * DAY)


async def test_a_child_of_another_queue_ends_before_its_timeout(store):
    """RUN-SKIP-TIME"""
    assert await run_out(store, patient, week) == Finished(7)
    assert elapsed(store) == 7 * DAY


async def test_each_queue_has_the_codec():
    class Reversing:
        def encode(self, value):
            return JsonCodec().encode(value)[::-1]

        def decode(self, encoded):
            return JsonCodec().decode(encoded[::-1])

    store = MemoryDurable(clock=ManualClock(), codec=Reversing())
    assert await run_out(store, patient, week) == Finished(7)


async def test_a_paused_queue_does_not_run(store):
    await store.pause_queue("slow")
    assert await run_out(store, week, queue="slow") is None


async def test_a_delay_backoffs_and_a_rate_limit_are_skipped_up_to_a_failure(store):
    attempts = []

    async def call() -> None:
        attempts.append(elapsed(store))
        raise OSError if len(attempts) < 3 else GiveUp("no")

    @workflow
    async def sync(run: Run) -> None:
        await run.step("call", call, retry=Retry(), limit=Limit("api", per_hour=1))

    assert isinstance(await run_out(store, sync, queue="slow", delay=DAY), Failed)
    assert [one // HOUR for one in attempts] == [24, 25, 26]


async def test_result_of_is_no_timer(store, monkeypatch):
    """RUN-SKIP-TIME-POLLS"""
    monkeypatch.setattr(_skipping, "MOST_TIMERS", 20)
    await approval.start(store, 1)
    assert await run_out(store, follower, approval) is None
    await approval.signal(store, 1, "approved", True)
    assert await run_out(store, follower, approval) == Finished(True)
    assert not elapsed(store)


async def test_the_timeout_of_result_of_is_a_timer(store):
    await approval.start(store, 1)
    await follower.start(store, 1, 900)
    assert await skip_time(store, [follower, approval], follower.id(1)) == Finished(False)
    assert elapsed(store) == 900 * DAY


async def test_a_deadline_is_a_timer_beside_result_of(store):
    await approval.start(store, 1)
    assert (await run_out(store, follower, approval, deadline=2 * HOUR)).cancelled
    assert elapsed(store) == 2 * HOUR


async def test_a_missing_function_is_no_timer_and_may_come_later(store, caplog, monkeypatch):
    """RUN-SKIP-TIME-POLLS"""
    monkeypatch.setattr(_skipping, "MOST_TIMERS", 20)
    await week.start(store, 1)
    assert await skip_time(store, [approval], week.id(1)) is None
    assert not elapsed(store)
    assert "week" in caplog.text
    assert await skip_time(store, [week], week.id(1)) == Finished(7)


@pytest.mark.slow
async def test_a_cancel_reaches_the_running_step_of_a_child(store):
    async def hang() -> None:
        await parent.cancel(store, 1)
        await asyncio.Future()

    @workflow
    async def child(run: Run) -> None:
        await run.step("hang", hang, cancellable=True)

    @workflow
    async def parent(run: Run) -> None:
        await run.child("child", child, 1)

    assert await run_out(store, parent, child) == Failed("", cancelled=True)


async def test_a_schedule_fires_each_time_and_has_no_last_timer(store, monkeypatch):
    @workflow
    async def report(run: Run, due: datetime) -> None: ...

    await schedule(store, report, "@daily", missed="last")
    await skip_time(store, [report], until=3 * DAY)
    assert len(await report.runs(store, status="succeeded")) == 3
    monkeypatch.setattr(_skipping, "MOST_TIMERS", 3)
    with pytest.raises(TimeoutError, match=r"approval/1 after 3 timers.*schedule:report"):
        await run_out(store, approval, report)


async def test_a_step_that_never_ends_is_named(store, monkeypatch):
    @workflow
    async def stuck(run: Run) -> None:
        await run.step("hang", asyncio.Event().wait, returns=bool)

    monkeypatch.setattr(_skipping, "_PATIENCE", 0.05)
    with pytest.raises(TimeoutError, match="stuck/1"):
        await run_out(store, stuck)


@pytest.mark.parametrize("until", [1, "1", week, None, -DAY, timedelta.max])
async def test_a_bad_end_is_refused_before_anything_runs(store, until):
    await week.start(store, 1)
    with pytest.raises(Misconfigured, match="until= of skip_time"):
        await skip_time(store, [week], until)
    assert not await week.calls(store, 1)


async def test_a_store_without_a_manual_clock_is_refused():
    for store in MemoryDurable(), "sqlite:///test.db":
        with pytest.raises(Misconfigured, match="ManualClock"):
            await skip_time(store, [week], DAY)


async def test_the_error_of_a_worker_is_raised_as_it_is(store):
    with pytest.raises(Misconfigured):
        await run_out(store, week, "no function")


async def test_the_clock_jumps_over_a_long_wait_for_a_hold(store):
    @workflow(limit=Limit("flat", at_once=1))
    async def rental(run: Run) -> None:
        await run.sleep("stay", 30 * DAY)

    await rental.start_many(store, {1: None, 2: None})
    await skip_time(store, [rental], until=timedelta(0))
    store.memory.clock.advance(30 * DAY)
    await skip_time(store, [rental], until=30 * DAY)
    assert [await rental.result(store, key) for key in (1, 2)] == [Finished(None)] * 2
