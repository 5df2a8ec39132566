"""Wakeups cannot make a failing step run without bound, on any store or in any kind of workflow.

Clauses: [RUN-WORK-THROTTLE] [RUN-WORK-THROTTLE-URGENT]
"""

import asyncio
from datetime import timedelta

import pytest

from durable_conformance.testing import ManualClock, MemoryDurable
from durable_core.keys import inbox_key
from durable_flow import BlockingClient, GiveUp, Retry, Saga, Worker, WorkflowCache, workflow
from durable_flow.runtime import ask, cancel, result, send, signal, start, status
from durable_flow.runtime.worker._failures import throttling as _throttling

W = "order/1"
HOUR = timedelta(hours=1)
HOURLY = Retry.forever(first=HOUR, most=HOUR)
WAKEUPS = 25
UNTHROTTLED = 22  # calls: two failures that count, and 20 early passes


class Shop:
    """Each method that takes `run` is a workflow whose charge keeps failing."""

    def __init__(self, store=None):
        self.store = store or MemoryDurable(clock=ManualClock())
        self.calls = 0

    def charge(self) -> None:
        self.calls += 1
        raise ConnectionError("down")

    def reserve(self) -> None:
        pass

    async def plain(self, run):
        await run.step("charge", self.charge)

    def blocking(self, run):
        run.step("charge", self.charge)

    async def in_saga(self, run):
        async with Saga(run):
            await run.step("charge", self.charge)

    async def as_undo(self, run):
        async with Saga(run) as saga:
            saga.undo("charge", self.charge)
            await run.step("reserve", self.reserve, retry=HOURLY)
            raise GiveUp("sold out")

    async def as_finish(self, run):
        async with Saga(run) as saga:
            await saga.finish("charge", self.charge)

    async def work(self, flows):
        await Worker(self.store, retry=HOURLY).settle(flows)

    async def flood(self, flows, wake=None):
        await self.work(flows)
        for number in range(WAKEUPS):
            await (wake(number) if wake else send(self.store, W, number))
            await self.work(flows)


async def test_messages_wait_and_a_cancel_does_not(durable, monkeypatch):
    monkeypatch.setattr(_throttling, "_INTERVAL", HOUR)  # these stores have a real clock
    shop = Shop(durable)
    await start(durable, W)
    await shop.flood({"order": shop.plain})
    listed = await status(durable, W)
    assert (shop.calls, listed.state, listed.attempt) == (UNTHROTTLED, "retrying", 3)
    assert "down" in listed.reason
    await cancel(durable, W)
    await shop.work({"order": shop.plain})
    assert (await result(durable, W)).cancelled


@pytest.mark.parametrize("kind", ["blocking", "in_saga", "as_undo", "as_finish"])
async def test_each_kind_of_workflow_is_bounded(kind):
    shop = Shop()
    order = workflow(name="order")(getattr(shop, kind))
    await order.start(shop.store, 1)
    await shop.flood([order])
    assert 1 <= shop.calls <= UNTHROTTLED
    assert await result(shop.store, W) is None


async def test_a_job_that_is_enqueued_again_keeps_its_backoff():
    shop = Shop()

    @BlockingClient("memory://").job(name="order", retry=HOURLY)
    async def order():
        shop.charge()

    await shop.flood([order.workflow], lambda _: order.workflow.start(shop.store, 1, {}))
    await shop.flood([order.workflow])
    assert shop.calls == 1


async def test_requests_are_bounded():
    shop = Shop()

    async def request(number):
        asking = asyncio.create_task(ask(shop.store, W, number))
        while inbox_key(number + 1) not in await shop.store.checkpointer.load(W):  # noqa: ASYNC110
            await asyncio.sleep(0)
        asking.cancel()
        await asyncio.wait([asking])

    await start(shop.store, W)
    await shop.flood({"order": shop.plain}, request)
    assert shop.calls == UNTHROTTLED


@pytest.mark.slow
async def test_the_ends_of_children_are_bounded():
    shop = Shop()

    async def order(run):
        parcels = (run.child(f"parcel {n}", f"parcel/{n}", returns=bool) for n in range(WAKEUPS))
        await asyncio.gather(*parcels, shop.plain(run))

    flows = {"order": order, "parcel": lambda run: run.awaiting("sent", bool)}
    await start(shop.store, W)
    await shop.flood(flows, lambda number: signal(shop.store, f"parcel/{number}", "sent", True))
    assert shop.calls == UNTHROTTLED


async def test_a_cached_workflow_is_bounded():
    shop = Shop()

    async def order(run):
        await run.receive("first", int, after=None)
        await shop.plain(run)

    async def until_it_is(state):
        while True:
            listed = await status(shop.store, W)
            is_due = listed.due is not None and listed.due <= await shop.store.scheduler.now()
            if listed.state == state and not is_due:
                return
            await asyncio.sleep(0.001)

    worker = Worker(shop.store, retry=HOURLY, cache=WorkflowCache(min_records=0))
    await start(shop.store, W)
    async with worker.running({"order": order}):
        await until_it_is("waiting")
        for number in range(WAKEUPS):
            await send(shop.store, W, number)
            await until_it_is("retrying")
    assert shop.calls == UNTHROTTLED
