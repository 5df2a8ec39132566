"""A schedule that has to move to another queue, or that retention has deleted."""

import asyncio
from datetime import UTC, datetime, timedelta

import pytest

from durable_conformance.memory import MemoryDurable
from durable_core import NotAsked, keys
from durable_core.codec import plain
from durable_flow import workflow
from durable_flow.runtime import Run, Worker, cancel, workflows
from durable_flow.schedule import _moving, backfill, pause, schedule, schedules, trigger
from durable_flow.schedule._reading import latest_state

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


def cut_off(monkeypatch, move):
    async def die(*_):
        raise ConnectionError

    with monkeypatch.context() as patch:
        patch.setattr(_moving, "state_to_resume", die)
        with pytest.raises(ConnectionError):
            move()


@pytest.mark.parametrize("queue", ["gpu", "checks"])
def test_a_move_that_is_cut_off_is_completed_with_the_pause(bench, monkeypatch, queue):
    bench.schedule(health, every=HOUR, queue="checks")
    bench.pause_schedule(health)
    cut_off(monkeypatch, lambda: bench.schedule(health, every=HOUR, queue="gpu"))
    bench.schedule(health, every=HOUR, queue=queue)
    assert bench.schedules()[0].paused
    assert bench.status("schedule:health").other_queue == queue


def test_a_running_worker_completes_a_move_that_is_cut_off(bench, monkeypatch):
    job = bench.declare(purge, every=HOUR)
    check = bench.start_worker(job)
    cut_off(monkeypatch, lambda: bench.schedule(job, every=HOUR, queue="gpu"))
    check()
    assert bench.status("schedule:purge").state == "due"


async def test_no_call_is_lost_during_a_move(monkeypatch):
    """RUN-SCHEDULE-MOVE: the calls come after the move has read the schedule."""
    store = MemoryDurable()
    real = _moving.state_to_resume

    async def meanwhile(*arguments):
        monkeypatch.setattr(_moving, "state_to_resume", real)
        with pytest.raises(NotAsked):
            await cancel(store, "schedule:health")
        await pause(store, health)
        await trigger(store, health)
        await store.checkpointer.supply("schedule:health", keys.OUTCOME, await next_move())
        return await real(*arguments)

    async def next_move():
        plan = (await latest_state(store, "schedule:health")).plan
        return plain(_moving.Move("another", plan, "gpu", timedelta(0)))

    await schedule(store, health, "@yearly", queue="checks")
    monkeypatch.setattr(_moving, "state_to_resume", meanwhile)
    await schedule(store, health, "@yearly", queue="gpu")
    await Worker(store.in_queue("gpu")).settle([health])
    assert (await schedules(store))[0].paused
    assert len(await workflows(store, prefix="health/")) == 1


def test_a_move_keeps_the_run_that_was_due_before_an_unread_change(bench):
    bench.schedule(health, every=HOUR, queue="checks")
    bench.backfill(health, PAST, PAST)
    bench.stop_backfill(health)
    bench.clock.advance(HOUR)
    bench.pause_schedule(health)
    bench.schedule(health, every=HOUR, queue="gpu")
    bench.settle(health, queue="gpu")
    (run,) = bench.workflows(prefix="health/")
    assert (run.state, "2020" in run.workflow) == ("finished", False)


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
