"""What becomes of a child if a deploy keeps its cancelled parent from getting to the call."""

import asyncio
from contextlib import suppress

import pytest
from orders import HOUR, ORDER, Orders

from durable_core import Cancelled, Finished, cancel, result, signal, start
from durable_core.errors import NotAsked
from durable_flow import Saga

SHIPMENT = "order/shipment"


class Shop(Orders):
    """Has no cache, since a cached workflow would not see the deploy."""

    deployed = None

    async def order(self, run):
        if run.workflow == SHIPMENT:
            return await self.shipment(run)
        if self.deployed is not None:
            await self.deployed(self, run)
        return await self.around(self, run, lambda: run.child("ship", SHIPMENT, returns=object))

    async def shipment(self, run):
        await self.step(run, "charge")
        try:
            await self.pause(run)
        except Cancelled:
            await self.step(run, "refund")
            raise
        await self.step(run, "ship")

    async def cancel_after_deploy(self, change, around, pause):
        """Returns how the parent has ended, once its child has had what it waits for."""
        self.around, self.pause = around, pause
        await start(self.store, ORDER)
        await self.work(self.order, hours=1)
        self.deployed = change
        await cancel(self.store, ORDER)
        ended = await self.work(self.order)
        with suppress(NotAsked):
            await signal(self.store, SHIPMENT, "approved", True)
        self.clock.advance(48 * HOUR)
        await self.work(self.order)
        return ended

    async def restore(self):
        self.deployed = None
        await cancel(self.store, ORDER)
        return await self.work(self.order)


async def with_an_added_step(shop, run):
    await shop.step(run, "audit")


async def with_a_bug(shop, run):
    raise KeyError("address")


def sleeping(run):
    return run.sleep("cooling off", 24 * HOUR)


def awaiting(run):
    return run.awaiting("approved", bool)


async def plainly(shop, run, child):
    await shop.step(run, "reserve")
    try:
        await child()
    except Cancelled:
        await shop.step(run, "release")
        raise


async def in_a_shield(shop, run, child):
    await asyncio.shield(child())


async def in_a_shielded_branch(shop, run, child):
    async def dispatch():
        await shop.step(run, "label")
        await asyncio.gather(child())

    await asyncio.shield(dispatch())


async def past_a_finish(shop, run, child):
    async with Saga(run) as saga:
        await saga.finish("commit", shop.do, "commit")
        await child()


each_change = pytest.mark.parametrize("change", [with_an_added_step, with_a_bug])


@each_change
@pytest.mark.parametrize("pause", [sleeping, awaiting])
async def test_a_child_is_cancelled_although_its_parent_stays_failed(change, pause):
    """RUN-CANCEL-UNREACHED-CHILD"""
    shop = Shop()
    ended = await shop.cancel_after_deploy(change, plainly, pause)
    assert not ended.cancelled
    assert shop.done == ["reserve", "charge", "refund"]
    assert (await shop.restore()).cancelled
    assert shop.done == ["reserve", "charge", "refund", "release"]


@each_change
@pytest.mark.parametrize("around", [in_a_shield, in_a_shielded_branch, past_a_finish])
async def test_a_shielded_child_goes_on(change, around):
    """RUN-CANCEL-UNREACHED-CHILD"""
    shop = Shop()
    ended = await shop.cancel_after_deploy(change, around, sleeping)
    assert not ended.cancelled
    assert await result(shop.store, SHIPMENT) == Finished(None)
    assert await shop.restore() == Finished(None)
    assert shop.done[-2:] == ["charge", "ship"]


async def in_a_late_shield(shop, run, child):
    shipping = asyncio.create_task(child())
    await run.sleep("packing", HOUR / 2)
    await asyncio.shield(shipping)


@pytest.mark.parametrize(("change", "end"), [(with_an_added_step, "refund"), (None, "ship")])
async def test_a_child_with_a_late_shield_goes_on_only_if_the_code_is_restored_first(change, end):
    shop = Shop()
    await shop.cancel_after_deploy(change, in_a_late_shield, sleeping)
    assert shop.done == ["charge", end]


async def in_a_saga(shop, run, child):
    async with Saga(run) as saga:
        saga.undo("release", shop.do, "release")
        await child()
        await run.awaiting("delivered", bool)


def without_pause(run):
    return asyncio.sleep(0)


@pytest.mark.parametrize(("pause", "last"), [(sleeping, "refund"), (without_pause, "ship")])
async def test_a_saga_that_has_recorded_only_a_child_keeps_its_undo(pause, last):
    """RUN-CANCEL-UNREACHED-CHILD"""
    shop = Shop()
    ended = await shop.cancel_after_deploy(with_a_bug, in_a_saga, pause)
    assert "'ship', which may have to be undone" in ended.reason
    assert (await shop.restore()).cancelled
    assert shop.done == ["charge", last, "release"]


async def test_a_dismissal_cancels_a_shielded_child():
    shop = Shop()
    shop.around, shop.pause = in_a_shield, awaiting
    await start(shop.store, ORDER)
    await shop.work(shop.order, hours=1)
    shop.deployed = with_a_bug
    await cancel(shop.store, ORDER)
    assert "'ship', whose child is running in a shield" in (await shop.work(shop.order)).reason
    await cancel(shop.store, ORDER, dismiss=True)
    assert (await shop.work(shop.order)).cancelled
    assert shop.done == ["charge", "refund"]
