"""What becomes of a child if a deploy keeps its cancelled parent from getting to the call."""

import asyncio
from contextlib import suppress

import pytest
from orders import HOUR, ORDER, Orders

from durable_core import Cancelled, Finished, GiveUp, StepFailed
from durable_core.errors import NotAsked
from durable_flow import Saga
from durable_flow.runtime import cancel, result, signal, start

SHIPMENT = "order/shipment"


class Shop(Orders):
    """Has no cache, since a cached workflow would not see the deploy."""

    deployed = None
    has_undo = True

    async def before_cancel(self):
        pass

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

    async def cancel_after_deploy(self, change, around, pause, hours=2):
        """Returns how the parent has ended, once its child has had what it waits for."""
        self.around, self.pause = around, pause
        await start(self.store, ORDER)
        await self.work(self.order, hours=hours)
        self.deployed = change
        await self.before_cancel()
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


async def test_the_shield_is_recorded_before_the_child_starts():
    """RUN-CANCEL-UNREACHED-CHILD: the worker may die at any write."""
    shop = Shop()
    shop.around, shop.pause = in_a_shield, awaiting
    await start(shop.store, ORDER)
    await shop.work(shop.order, hours=1)
    first = next(key for key in await shop.records() if "ship" in key)
    assert "shield" in first


async def in_a_late_shield(shop, run, child):
    shipping = asyncio.create_task(child())
    await run.sleep("packing", HOUR / 2)
    await asyncio.shield(shipping)


async def in_a_late_shield_of_its_group(shop, run, child):
    async def dispatch():
        await asyncio.gather(child())

    shipping = asyncio.gather(dispatch())
    await shop.step(run, "label")
    await run.sleep("packing", HOUR / 2)
    await asyncio.shield(shipping)


async def beside_a_finish(shop, run, child):
    async with Saga(run) as saga:
        saga.undo("release", shop.do, "release")
        shipping = asyncio.create_task(child())
        await run.sleep("packing", HOUR / 2)
        await saga.finish("commit", shop.do, "commit")
        await shipping


@each_change
@pytest.mark.parametrize(
    "around", [in_a_late_shield, in_a_late_shield_of_its_group, beside_a_finish]
)
async def test_a_child_that_was_shielded_later_goes_on(change, around):
    """RUN-CANCEL-LATE-SHIELD"""
    shop = Shop()
    ended = await shop.cancel_after_deploy(change, around, sleeping)
    assert not ended.cancelled
    assert await result(shop.store, SHIPMENT) == Finished(None)
    assert await shop.restore() == Finished(None)
    assert "refund" not in shop.done


async def test_a_shield_that_no_worker_has_come_to_is_as_if_the_cancellation_had_come_earlier():
    shop = Shop()
    await shop.cancel_after_deploy(with_a_bug, in_a_late_shield, sleeping, hours=1)
    assert (await shop.restore()).cancelled
    assert shop.done == ["charge", "refund"]


async def before_its_shield(shop, run, child):
    shipping = asyncio.create_task(child())
    await run.awaiting("packed", bool)
    await asyncio.shield(shipping)


async def beside_another_shield(shop, run, child):
    shipping = asyncio.create_task(child())
    await run.sleep("packing", HOUR / 2)
    await asyncio.shield(shop.step(run, "label"))
    await asyncio.wait([shipping])


async def outside_the_finished_block(shop, run, child):
    shipping = asyncio.create_task(child())
    async with Saga(run) as saga:
        await run.sleep("packing", HOUR / 2)
        await saga.finish("commit", shop.do, "commit")
        await shipping


async def beside_a_refused_finish(shop, run, child):
    async def refuse() -> None:
        raise GiveUp("no carrier")

    async with Saga(run) as saga:
        shipping = asyncio.create_task(child())
        await run.sleep("packing", HOUR / 2)
        with suppress(StepFailed):
            await saga.finish("commit", refuse)
        await shipping


async def beside_a_finish_on(shop, run, child):
    async with Saga(run) as saga:
        if shop.has_undo:
            saga.undo("release", shop.do, "release")
        shipping = asyncio.create_task(child())
        await saga.finish_on("collected", bool)
        await shipping


@each_change
@pytest.mark.parametrize(
    "around",
    [
        before_its_shield,
        beside_another_shield,
        outside_the_finished_block,
        beside_a_refused_finish,
        beside_a_finish_on,
    ],
)
async def test_twin_a_child_that_nothing_has_shielded_is_cancelled(change, around):
    """RUN-CANCEL-LATE-SHIELD"""
    shop = Shop()
    await shop.cancel_after_deploy(change, around, sleeping)
    assert shop.done[-1] == "refund"


@each_change
@pytest.mark.parametrize("has_undo", [True, False])
async def test_a_child_goes_on_if_no_worker_has_seen_the_signal_of_its_saga(change, has_undo):
    """RUN-CANCEL-LATE-SHIELD"""
    shop = Shop()
    shop.has_undo = has_undo
    shop.before_cancel = lambda: signal(shop.store, ORDER, "collected", True)
    ended = await shop.cancel_after_deploy(change, beside_a_finish_on, sleeping)
    assert not ended.cancelled
    assert await shop.restore() == Finished(None)
    assert shop.done == ["charge", "ship"]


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
