"""A run that either engine has begun without a version stays version 1. [RUN-VERSION]"""

import asyncio
from datetime import timedelta

import pytest

import durable_core as core
from durable_core import Finished
from durable_flow import Run, Worker, workflow

DAY = timedelta(days=1)


class Order:
    """Version 1, which gets no further than its first call until `is_mended`."""

    def __init__(self, how):
        self.how, self.is_mended, self.has_begun = how, False, asyncio.Event()

    async def charge(self) -> None:
        self.has_begun.set()
        if self.is_mended:
            return
        if self.how == "is stopped":
            await asyncio.Event().wait()
        raise ConnectionError("down")

    async def first(self, run) -> int:
        if self.how == "awaits":
            await run.awaiting("approved", bool)
        elif self.how == "sleeps":
            await run.sleep("pause", DAY / 2)
        elif self.how == "retries":
            await run.step("charge", self.charge, retry=core.Retry())
        else:
            await run.step("charge", self.charge)
        return 1


@workflow(name="order", version=2)
async def second(run: Run) -> int:
    return 2


@pytest.mark.parametrize("between", ["nobody", "only version 2", "core without it"])
@pytest.mark.parametrize("how", ["awaits", "sleeps", "retries", "raises", "is stopped"])
async def test_a_worker_with_version_2_takes_it_over_as_version_1(
    engine, store, clock, how, between
):
    order = Order(how)
    await core.start(store, "order/1")
    if how == "is stopped":
        async with engine.Worker(store, grace=timedelta(0)).running({"order": order.first}):
            await order.has_begun.wait()
    else:
        await engine.Worker(store).settle({"order": order.first})
    order.is_mended = True
    clock.advance(DAY)
    await store.scheduler.make_due("order/1")
    if between == "only version 2":
        await Worker(store).settle([second])
    elif between == "core without it":
        await core.Worker(store).settle({"other": order.first})
    clock.advance(DAY)
    if how == "awaits":
        await core.signal(store, "order/1", "approved", True)
    await Worker(store).settle([workflow(name="order")(order.first), second])
    assert await core.result(store, "order/1") == Finished(1)
