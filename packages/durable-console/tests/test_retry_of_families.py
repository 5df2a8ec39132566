"""A bulk retry that selects a parent and its child repeats a step with `count_lost` once."""

from datetime import timedelta

import pytest

from durable_conformance.testing import ManualClock, MemoryDurable
from durable_console._service.bulk import BulkJob
from durable_console._service.search import WorkflowFilter
from durable_core import Retry, Worker, start, status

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
