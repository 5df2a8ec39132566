"""`rerun`: runs a cancelled job again under its id."""

import asyncio
from datetime import timedelta

import pytest

from durable_core import Finished, Retry
from durable_core.errors import Misconfigured
from durable_flow import Limit, carrying, workflow
from durable_flow.jobs import Snooze, _rerunning, current_job, eager
from durable_flow.runtime import Run, Worker, cancel, checkpoint, last_checkpoint
from durable_flow.schedule import trigger
from durable_flow.workflows import OtherInput

HOUR = timedelta(hours=1)


@pytest.fixture
def label(bench):
    @bench.declare(retry=Retry.forever())
    async def label(parcel: int) -> int:
        running = current_job()
        bench.runs.append((running.id, running.attempt, dict(running.context)))
        if bench.is_down:
            raise ConnectionError
        return parcel

    bench.runs, bench.is_down = [], False
    return label


def test_a_cancelled_job_runs_again_with_its_id_queue_tags_and_context(bench, label, caplog):
    """RUN-JOB-RERUN"""
    bench.is_down = True
    with carrying(lambda: {"tenant": "acme"}):
        handle = label.options(key=7, queue="print", tags={"dock": "3"}).delay(7)
    bench.settle(label, queue="print")
    handle.cancel()
    assert not handle.rerun()  # it has not ended yet
    bench.settle(label, queue="print")
    bench.is_down = False
    caplog.clear()
    assert handle.rerun()
    assert handle.result() is None
    bench.settle(label, queue="print")
    assert bench.runs == 2 * [("label/7", 1, {"tenant": "acme"})]
    assert (handle.result(), bench.tags_of(handle.id)) == (Finished(7), {"dock": "3"})
    assert not handle.rerun()
    assert not label.options(key=7).delay(7).enqueued
    assert not caplog.records


def test_the_new_run_has_no_delay_and_no_deadline(bench, label):
    handle = label.options(delay=HOUR, deadline=HOUR).delay(7)
    bench.settle(label, after=3 * HOUR)
    assert handle.result().cancelled
    assert handle.rerun()
    bench.settle(label)
    assert handle.result() == Finished(7)


def test_a_job_can_be_withdrawn_and_run_again_repeatedly(bench, label):
    handle = label.delay(7)
    for _ in range(2):
        assert handle.withdraw()
        bench.settle(label)
        assert handle.rerun()
    bench.settle(label)
    assert (len(bench.runs), handle.result()) == (1, Finished(7))


def test_a_slow_second_caller_does_not_repeat_the_new_run(bench, label, monkeypatch):
    """RUN-JOB-RERUN"""
    handle = label.delay(7)
    handle.cancel()
    bench.settle(label)
    start_like = _rerunning._start_like

    async def let_another_caller_pass(store, job, records):
        monkeypatch.undo()
        await _rerunning.rerun(store, job)
        await Worker(store).settle([label])
        return await start_like(store, job, records)

    monkeypatch.setattr(_rerunning, "_start_like", let_another_caller_pass)
    handle.rerun()
    bench.settle(label)
    assert len(bench.runs) == 1


def test_the_records_and_the_progress_of_cancelled_runs_are_kept(bench):
    """RUN-JOB-RERUN"""
    sent = []

    @bench.declare(retry=Retry.forever())
    async def mail() -> None:
        for row in range(last_checkpoint(int, default=0), 5):
            sent.append(row)
            await checkpoint(row + 1)
            if row in (1, 3):
                raise ConnectionError(f"down at {row}")

    handle = mail.delay()
    for reason in "first outage", "second outage":
        bench.settle(mail)
        handle.cancel(reason)
        bench.settle(mail)
        assert handle.rerun()
    assert handle.withdraw()
    bench.settle(mail)
    assert handle.rerun()
    bench.settle(mail)
    assert (sent, handle.result()) == ([0, 1, 2, 3, 4], Finished(None))
    kept = str(asyncio.run(bench.store().checkpointer.load(handle.id)))
    assert all(text in kept for text in ("first outage", "down at 1", "down at 3"))


def test_a_job_whose_result_was_committed_does_not_run_twice(bench):
    """RUN-JOB-RERUN"""
    rate = 1

    @bench.declare(limit=lambda: Limit("bank", per_hour=rate))
    async def book() -> None:
        pass

    handle = book.delay()
    # as `@atomic` has committed it, just before the worker died
    asyncio.run(bench.store().checkpointer.supply(handle.id, "run", {"value": None}))
    rate = 0  # so the job fails before it reaches that result
    bench.call(lambda store: cancel(store, handle.id, dismiss=True))
    bench.settle(book)
    with pytest.raises(Misconfigured, match="its work is done"):
        handle.rerun()


def test_the_key_of_a_job_that_runs_again_still_refuses_other_arguments(bench, label):
    handle = label.options(key=7).delay(7)
    handle.cancel()
    bench.settle(label)
    assert handle.rerun()
    with pytest.raises(OtherInput):
        label.options(key=7).delay(8)


def test_cancelled_runs_of_a_schedule_run_again_one_at_a_time(bench):
    """RUN-SCHEDULE-RETRY"""
    log = []

    @bench.declare(cron="@yearly", overlap="skip")
    async def sync() -> None:
        log.append(current_job().id)
        if log.count(log[-1]) % 2:
            raise Snooze(HOUR)

    bench.start_worker(sync)
    runs = []
    for _ in range(2):
        runs.append(bench.call(lambda store: trigger(store, "sync")))
        bench.settle(sync, after=HOUR / 60)
        bench.cancel(runs[-1])
        bench.settle(sync, after=HOUR / 60)
    assert log == runs
    log.clear()
    for run in runs:
        assert sync.handle(run).rerun()
    for _ in range(6):
        bench.settle(sync, after=HOUR / 2)
    assert log in (sorted(2 * runs), sorted(2 * runs, reverse=True))


def test_revive_leaves_a_cancelled_job_alone(bench, label):
    handle = label.delay(7)
    handle.cancel()
    bench.settle(label)
    assert not bench.revive(handle.id)


def test_a_waiting_key_is_enqueued_again_instead(bench, label):
    handle = label.options(waiting_key=7).delay(7)
    handle.cancel()
    bench.settle(label)
    with pytest.raises(Misconfigured, match="enqueue it again"):
        handle.rerun()


def test_a_workflow_is_not_run_again_even_if_it_looks_like_a_job(bench):
    @workflow
    async def order(run: Run) -> None:
        await run.step("run", print)

    bench.start("order/1")
    bench.cancel("order/1")
    bench.settle(order)
    with pytest.raises(Misconfigured, match="not recorded as a job"):
        asyncio.run(_rerunning.rerun(bench.store(), "order/1"))


def test_eager_mode_runs_a_cancelled_job_again(bench, label):
    @bench.declare
    def ship() -> None:
        assert label.options(key=7).delay(7).withdraw()

    with eager():
        ship.delay()
        assert bench.runs == []
        assert label.handle(7).rerun()
        assert label.handle(7).result() == Finished(7)
