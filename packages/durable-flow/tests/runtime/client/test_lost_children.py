"""A parent repeats the lost start of a child when an operator asks, and at no other time."""

import asyncio

import pytest
from combining import POLICIES, in_turn
from orders import HOUR, ORDER
from shipments import SHIPMENT, Shipments

from durable_core import Failed, Finished, keys
from durable_flow.runtime import Run, cancel, signal, start, status
from durable_flow.runtime._operations.family import repeat_report
from durable_flow.runtime.history._children import start_request_key


class Shop(Shipments):
    def __init__(self, monkeypatch, cache):
        super().__init__(monkeypatch, cache)
        self.outages.clear()
        self.functions["shipment"] = self.ship_when_told

    async def ship_when_told(self, run: Run) -> object:
        await run.awaiting("delivered", bool)
        await self.ship(run)
        return await run.input(object)

    async def lose_start(self):
        await start(self.store, ORDER)
        await self.settle()
        assert await self.store.delete(SHIPMENT)

    async def request_start(self):
        key = start_request_key(await self.records(), "deliver")
        await self.store.checkpointer.supply(ORDER, key, None)

    async def wake(self):
        await self.store.scheduler.make_due(ORDER)
        return await self.settle()

    async def has_child(self):
        return await status(self.store, SHIPMENT) is not None


@pytest.fixture
def shop(monkeypatch, policy):
    return Shop(monkeypatch, policy)


async def test_a_request_starts_the_child_with_the_input_of_its_call(shop):
    """RUN-CHILD-LOST"""

    @shop.define
    async def order(run):
        items = ["piano"]
        shipping = asyncio.create_task(run.child("deliver", SHIPMENT, items, returns=object))
        await run.now("ordered")
        items.append("stool")
        return await shipping

    await start(shop.store, ORDER)
    await shop.settle()
    given = (await shop.store.checkpointer.load(SHIPMENT))[keys.INPUT]
    await shop.store.delete(SHIPMENT)
    await shop.request_start()
    await shop.wake()
    assert await shop.deliver() == Finished(given)


async def test_twin_a_wakeup_without_a_request_starts_nothing(shop):
    """RUN-CHILD-LOST"""
    await shop.lose_start()
    await shop.store.checkpointer.supply(ORDER, "life:unknown", None)  # ends a cached pass
    assert await shop.wake() is None
    assert not await shop.has_child()


async def test_each_request_starts_the_child_once(shop):
    """RUN-CHILD-LOST"""
    await shop.lose_start()
    for _ in range(2):
        await shop.request_start()
        await shop.wake()
        assert await shop.store.delete(SHIPMENT)
        await shop.wake()
        assert not await shop.has_child()


async def test_a_call_that_was_dropped_meanwhile_starts_nothing(shop):
    """RUN-CHILD-LOST"""

    @shop.define
    async def order(run):
        deliver = run.child("deliver", SHIPMENT, returns=object, cancellable=False)
        shipping = asyncio.create_task(deliver)
        await run.awaiting("changed my mind", bool)
        shipping.cancel()
        await run.child("post", "shipment/2", returns=object)

    await shop.lose_start()
    await shop.request_start()
    await signal(shop.store, ORDER, "changed my mind", True)
    await shop.settle()
    assert await shop.state("shipment/2") == "waiting"
    assert not await shop.has_child()


async def test_a_parent_that_was_cancelled_meanwhile_starts_nothing(shop):
    await shop.lose_start()
    await shop.request_start()
    await cancel(shop.store, ORDER)
    assert (await shop.settle()).cancelled
    assert not await shop.has_child()


@in_turn(pytest.mark.parametrize("when", ["before", "after"]), POLICIES)
async def test_a_request_outlasts_a_crash_at_the_start(shop, when):
    await shop.lose_start()
    await shop.request_start()
    shop.around("arrive", SHIPMENT, **{when: shop.lose_claim})
    await shop.wake()
    await shop.settle(HOUR)
    assert await shop.deliver() == Finished(None)
    assert shop.done == ["ship"]


async def test_a_request_for_a_child_that_has_finished_takes_its_result(shop):
    await start(shop.store, ORDER)
    await shop.settle()
    await shop.store.scheduler.make_due(SHIPMENT)
    (turn,) = await shop.store.begin(HOUR * 0, HOUR)
    await shop.store.finish(turn, "parcel 7")
    await shop.request_start()
    assert await shop.wake() == Finished("parcel 7")


async def test_a_request_for_an_id_that_is_taken_fails_the_parent(shop):
    await shop.lose_start()
    await start(shop.store, SHIPMENT)
    await shop.request_start()
    await shop.wake()
    failed = await shop.settle(*[HOUR] * 12)
    assert isinstance(failed, Failed)
    assert "was started before" in failed.reason


async def test_a_report_is_repeated_only_for_a_child_that_has_ended(shop):
    """RUN-CHILD-LOST"""
    await start(shop.store, ORDER)
    await shop.settle()
    assert not await repeat_report(shop.store, ORDER, SHIPMENT)
    await shop.store.scheduler.make_due(SHIPMENT)
    (turn,) = await shop.store.begin(HOUR * 0, HOUR)
    await shop.store.finish(turn, "parcel 7")
    assert await repeat_report(shop.store, ORDER, SHIPMENT)
    assert await shop.settle() == Finished("parcel 7")
