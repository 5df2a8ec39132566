"""A waiter that comes around the failure of the awaited workflow."""

import pytest
from orders import ORDER
from shipments import SHIPMENT, Shipments

from durable_core import Finished
from durable_flow import workflow
from durable_flow.runtime import start
from durable_flow.waiting import result_of


@pytest.fixture
async def shop(monkeypatch):
    shop = Shipments(monkeypatch)

    @workflow
    async def shipment(run) -> None:
        await shop.ship_and_wait(run)

    @workflow
    async def order(run) -> str:
        ended = await result_of(run, "shipped", shipment, 1)
        return "charge" if isinstance(ended, Finished) else "refund"

    shop.functions = [order, shipment]
    await start(shop.store, SHIPMENT)
    return shop


async def test_a_waiter_that_comes_after_a_revival_gets_the_new_end(shop):
    """RUN-WAITERS-REVIVED"""

    async def revive_and_wait():
        await shop.revive(SHIPMENT)
        await start(shop.store, ORDER)
        await shop.settle()

    shop.around("fail", SHIPMENT, after=revive_and_wait)
    assert await shop.settle() is None
    assert await shop.deliver() == Finished("charge")


async def test_twin_a_waiter_that_comes_just_before_the_failure_hears_of_it(shop):
    """RUN-WAITERS-REVIVED"""

    async def wait():
        await start(shop.store, ORDER)
        await shop.settle()

    shop.around("fail", SHIPMENT, before=wait)
    assert await shop.settle() == Finished("refund")
