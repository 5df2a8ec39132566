"""A bulk retry that selects a parent and its child repeats a step with `count_lost` once."""

import asyncio
from datetime import timedelta
from unittest.mock import AsyncMock

import pytest

from durable_conformance.testing import ManualClock, MemoryDurable
from durable_console._service.actions import operations
from durable_console._service.actions.bulk import BulkJob
from durable_console._service.reading.search import WorkflowFilter
from durable_core import GiveUp, Retry
from durable_flow.runtime import Worker, start, status

SECOND = timedelta(seconds=1)


@pytest.mark.parametrize("parent", ["order", "sale"], ids=["parent first", "child first"])
async def test_a_payment_that_fails_again_during_the_retry_is_not_repeated(parent, monkeypatch):
    clock = ManualClock()
    store = MemoryDurable(clock=clock)
    payments = []

    async def pay() -> None:
        payments.append(clock.now())
        raise TimeoutError("the bank has not replied")

    async def payout(run):
        await run.step("pay", pay, retry=Retry(attempts=1, count_lost=True))

    async def order(run):
        await run.child("pay out", "payout/1", returns=object)

    async def work():
        clock.advance(SECOND)
        await Worker(store).settle({parent: order, "payout": payout})
        clock.advance(SECOND)

    make_due = type(store.scheduler).make_due

    async def make_due_and_work(*arguments, **options):
        await make_due(*arguments, **options)
        await work()

    await start(store, f"{parent}/1")
    await work()
    monkeypatch.setattr(type(store.scheduler), "make_due", make_due_and_work)
    for expected in 2, 3:
        job = await BulkJob.plan(store, "retry", WorkflowFilter())
        await job.run(store, batch_size=1)
        assert len(payments) == expected
        assert job.summary == "retried 2 workflows"
        assert (await status(store, f"{parent}/1")).state == "failed"


async def plan_retry(store, *workflows):
    async def order(run):
        raise GiveUp("declined")

    for workflow in workflows:
        await start(store, workflow)
    await Worker(store).settle([order])
    return await BulkJob.plan(store, "retry", WorkflowFilter())


async def test_the_retries_of_a_batch_have_one_date_although_the_store_is_slow(monkeypatch):
    clock = ManualClock()
    store = MemoryDurable(clock=clock)
    job = await plan_retry(store, "order/1", "order/2")
    dates = []

    async def slow_now(_):
        await asyncio.sleep(0)
        clock.advance(SECOND)
        return clock.now()

    async def retry(_store, _one, asked_at):
        dates.append(asked_at)

    monkeypatch.setattr(type(store.scheduler), "now", slow_now)
    monkeypatch.setattr(operations, "retry", retry)
    await job.run(store, batch_size=2)
    first, second = dates
    assert first == second


async def test_a_retry_works_after_the_clock_was_set_back(monkeypatch):
    clock = ManualClock()
    store = MemoryDurable(clock=clock)
    job = await plan_retry(store, "order/1")
    earlier = clock.now() - timedelta(hours=1)
    monkeypatch.setattr(clock, "now", lambda: earlier)
    await job.run(store, batch_size=1)
    assert (await status(store, "order/1")).state == "due"


async def test_a_job_that_cannot_read_the_time_has_stopped(monkeypatch):
    store = MemoryDurable()
    job = await plan_retry(store, "order/1")
    monkeypatch.setattr(type(store.scheduler), "now", AsyncMock(side_effect=OSError("down")))
    with pytest.raises(OSError, match="down"):
        await job.run(store, batch_size=1)
    assert (job.is_running, job.error) == (False, "OSError: down")
