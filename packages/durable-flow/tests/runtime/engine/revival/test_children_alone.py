"""`revive` refuses a child, whose parent could refund what the child then ships."""

import pytest
from orders import HOUR, ORDER
from shipments import SHIPMENT, Shipments

from durable_core import Cancelled, Finished, RetryRefused, StepFailed
from durable_flow.runtime import cancel, delete, revive, start


@pytest.fixture
def shop(monkeypatch):
    return Shipments(monkeypatch)


async def refusal_of(shop, workflow):
    """Returns the error of `revive`, which must not have changed anything."""
    records = await shop.store.checkpointer.load(workflow)
    with pytest.raises(RetryRefused) as raised:
        await revive(shop.store, workflow)
    assert await shop.store.checkpointer.load(workflow) == records
    assert await shop.state(workflow) == "failed"
    return raised.value


async def test_a_child_is_refused_with_the_name_of_its_failed_parent(shop):
    """RUN-RETRY-CHILD"""
    await shop.fail()
    refusal = await refusal_of(shop, SHIPMENT)
    assert (refusal.workflow, refusal.parent) == (SHIPMENT, ORDER)
    assert f"Retry {ORDER} instead" in str(refusal)
    assert await shop.revive(refusal.parent) == Finished(None)


async def test_a_grandchild_is_refused_with_the_name_of_the_outermost_parent(shop):
    """RUN-RETRY-CHILD"""

    @shop.define
    async def shipment(run):
        await run.child("send", "parcel/1", returns=object)

    shop.functions["parcel"] = shop.ship
    await shop.fail()
    assert (await refusal_of(shop, "parcel/1")).parent == ORDER


@pytest.mark.parametrize(
    ("state", "remedy"),
    [("sleeping", "--force"), ("deleted", "--force"), ("finished", "Start another one")],
)
async def test_a_child_does_not_ship_what_its_parent_has_refunded(shop, state, remedy):
    """RUN-RETRY-CHILD"""

    @shop.define
    async def order(run):
        try:
            await shop.order(run)
        except StepFailed:
            await shop.step(run, "refund")
            await run.sleep("apologize", HOUR)

    await start(shop.store, ORDER)
    await shop.settle(*[HOUR] * (state == "finished"))
    if state == "deleted":
        await delete(shop.store, ORDER)
    refusal = await refusal_of(shop, SHIPMENT)
    assert (refusal.parent, remedy in refusal.remedy) == (None, True)
    await shop.settle()
    assert shop.done == ["refund"]


async def test_a_forced_child_runs_alone(shop):
    """RUN-RETRY-CHILD"""
    await shop.fail()
    assert await revive(shop.store, SHIPMENT, force=True)
    await shop.settle()
    assert (shop.done, await shop.state(ORDER)) == (["ship"], "failed")


async def test_twin_a_cancelled_child_is_retried_alone_for_its_cleanup(shop):
    """RUN-RETRY-CHILD"""

    @shop.define
    async def shipment(run):
        try:
            await run.awaiting("packed", bool)
        except Cancelled:
            await shop.ship(run)
            raise

    await start(shop.store, ORDER)
    await shop.settle()
    await cancel(shop.store, ORDER)
    await shop.settle()
    assert await revive(shop.store, SHIPMENT)
    await shop.settle()
    assert (shop.done, await shop.state(SHIPMENT)) == (["ship"], "finished")


async def test_twin_a_child_that_has_not_failed_is_not_refused(shop):
    shop.outages.clear()
    await start(shop.store, ORDER)
    await shop.settle()
    assert not await revive(shop.store, SHIPMENT)
