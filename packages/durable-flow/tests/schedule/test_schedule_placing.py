"""A schedule that has to move to another queue, or that retention has deleted."""

import asyncio
from datetime import UTC, datetime, timedelta

import pytest

from durable_conformance.memory import MemoryDurable
from durable_core import Run, Worker, workflows
from durable_flow import workflow
from durable_flow.schedule import _placing, backfill, pause, schedule, schedules

HOUR = timedelta(hours=1)
PAST = datetime(2020, 3, 1, tzinfo=UTC)


@workflow
async def health(run: Run) -> None: ...


def purge(): ...


def expire(bench):
    bench.clock.advance(HOUR)
    assert bench.call(lambda store: store.sweep(bench.clock.now()))


@pytest.mark.parametrize(("old", "new"), [("checks", "gpu"), ("checks", None), (None, "gpu")])
def test_a_schedule_follows_its_queue_with_the_runs_that_are_due(bench, caplog, old, new):
    """RUN-SCHEDULE-MOVE: the former queue has no worker."""
    bench.schedule(health, every=HOUR, queue=old)
    triggered = bench.trigger(health)
    bench.backfill(health, PAST, PAST)
    bench.clock.advance(HOUR)
    for _ in range(2):
        bench.schedule(health, every=HOUR, queue=new)
    bench.settle(health, queue=new or "default")
    assert bench.result(triggered)
    bench.settle(health, queue=new or "default", after=HOUR)
    assert [one.state for one in bench.workflows(prefix="health/")] == ["finished"] * 4
    assert len(bench.workflows()) == 5


def test_a_move_that_is_cut_off_is_completed_with_the_pause(bench, monkeypatch):
    async def die(*_):
        raise ConnectionError

    bench.schedule(health, every=HOUR, queue="checks")
    bench.pause_schedule(health)
    with monkeypatch.context() as patch:
        patch.setattr(_placing, "restore_schedule", die)
        with pytest.raises(ConnectionError):
            bench.schedule(health, every=HOUR, queue="gpu")
    bench.schedule(health, every=HOUR, queue="gpu")
    assert bench.schedules()[0].paused
    assert bench.status("schedule:health").other_queue == "gpu"


async def test_processes_that_start_together_move_a_schedule_once():
    store = MemoryDurable()
    await schedule(store, health, every=HOUR, queue="checks")
    await pause(store, health)
    await backfill(store, health, PAST, PAST)

    async def boot(lag):
        for _ in range(lag):
            await asyncio.sleep(0)
        await schedule(store, health, every=HOUR, queue="gpu")

    await asyncio.gather(*map(boot, range(0, 60, 2)))
    await Worker(store.in_queue("gpu")).settle([health])
    assert (await schedules(store))[0].paused
    assert len(await workflows(store, prefix="health/")) == 1


def test_a_move_does_not_undo_a_cancellation_that_no_worker_has_read(bench):
    bench.schedule(health, every=HOUR, queue="checks")
    bench.cancel("schedule:health")
    bench.schedule(health, every=HOUR, queue="gpu")
    bench.settle(health, queue="gpu", after=2 * HOUR)
    assert not bench.runs(health)


@pytest.mark.parametrize("has_run", [True, False])
def test_a_cancelled_schedule_starts_nothing_after_retention(bench, caplog, has_run):
    """RUN-SCHEDULE-CANCELLED"""
    bench.schedule(health, every=HOUR)
    if has_run:
        bench.settle(health)
    bench.cancel("schedule:health")
    bench.settle(health)
    expire(bench)
    assert bench.workflows() == []
    bench.schedule(health, every=HOUR)
    assert "schedule:health was cancelled, and so is created again paused" in caplog.text
    bench.settle(health, after=2 * HOUR)
    assert not bench.runs(health)
    bench.resume_schedule(health)
    bench.settle(health, after=HOUR)
    assert len(bench.runs(health)) == 1


def test_a_running_worker_does_not_begin_an_expired_schedule_anew(bench):
    job = bench.declare(purge, every=HOUR)
    check = bench.start_worker(job)
    bench.cancel("schedule:purge")
    bench.settle(job)
    check()
    expire(bench)
    check()
    bench.settle(job, after=2 * HOUR)
    assert not bench.runs(job)
    bench.delete("schedule:purge")
    bench.start_worker(job)
    assert not bench.schedules()[0].paused
