"""What the manual advises where one `revive`, or a `delete` alone, is not enough."""

import asyncio

import pytest
from orders import HOUR, ORDER
from shipments import SHIPMENT, Shipments

from durable_core import Failed, Finished
from durable_flow import workflow
from durable_flow.runtime import cancel, delete, start, status, workflows
from durable_flow.waiting import result_of

DONE = Finished(None)


@pytest.fixture
def shop(monkeypatch):
    return Shipments(monkeypatch)


async def test_a_child_whose_revival_met_a_crash_is_revived_again_after_the_stores_own_revive(shop):
    await shop.fail()
    await shop.store.revive(SHIPMENT)
    await shop.crash_on_delivery()
    await shop.settle(HOUR)
    assert (await shop.state(SHIPMENT), shop.tried["ship"]) == ("failed", 1)
    assert await shop.revive(SHIPMENT, ORDER) == DONE


async def test_a_failure_that_has_waited_is_revived_again_after_the_stores_own_revive(shop):
    shop.functions["order"] = shop.ship_beside_a_sleep
    await shop.fail(HOUR)
    await shop.store.revive(ORDER)
    await shop.crash_on_delivery()
    assert isinstance(await shop.settle(HOUR), Failed)
    assert await shop.revive(ORDER) == DONE


async def test_a_second_revival_finishes_three_levels_with_counted_steps(shop):
    @shop.define
    async def parcel(run):
        if run.workflow == "parcel/2":
            await run.sleep("restock", HOUR)
        await shop.ship_counted(run)
        await run.sleep("on the road", HOUR)

    @shop.define
    async def shipment(run):
        calls = [run.child(key, f"parcel/{key}", returns=object) for key in "12"]
        for task in list(map(asyncio.create_task, calls)):
            await task

    shop.outages["ship"] = 2
    await shop.fail(HOUR)
    await shop.revive(*(one.workflow for one in await workflows(shop.store, state="failed")))
    assert isinstance(await shop.settle(HOUR, HOUR), Failed)
    assert await shop.revive(ORDER) == DONE
    assert shop.done == ["ship", "ship"]


@pytest.mark.parametrize("has_begun", [False, True])
async def test_a_family_that_is_cancelled_first_is_deleted_and_started_again(shop, has_begun):
    shop.outages.clear()
    shop.functions["shipment"] = shop.ship_and_wait
    await start(shop.store, ORDER)
    if has_begun:
        await shop.settle()
    await cancel(shop.store, ORDER)
    assert (await shop.settle()).cancelled
    for one in ORDER, SHIPMENT:
        shop.around("delete", one, before=shop.settle)
        await delete(shop.store, one)
    assert not await workflows(shop.store)
    await start(shop.store, ORDER)
    assert await shop.settle() is None
    assert await shop.deliver() == DONE


async def test_a_workflow_that_a_waiter_has_left_listed_is_deleted_again(shop, monkeypatch):
    @workflow
    async def shipment(run) -> None:
        await run.awaiting("delivered", bool)

    @workflow
    async def order(run) -> None:
        await result_of(run, "shipped", shipment, 1)

    append = type(shop.store.checkpointer).append

    async def append_too_late(*arguments, **options):
        await delete(shop.store, SHIPMENT)
        return await append(*arguments, **options)

    shop.functions = [order, shipment]
    await start(shop.store, SHIPMENT)
    await start(shop.store, ORDER)
    monkeypatch.setattr(type(shop.store.checkpointer), "append", append_too_late)
    await shop.settle()
    assert await shop.state(SHIPMENT) == "waiting"
    await delete(shop.store, SHIPMENT)
    assert await shop.settle() == DONE
    assert await status(shop.store, SHIPMENT) is None
