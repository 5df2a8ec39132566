"""Code without a `Saga` does not carry on with an order whose saga is being undone."""

import pytest
from orders import ORDER, Orders

from durable_core import GiveUp
from durable_flow import Saga, workflow
from durable_flow.runtime import cancel, revive, start


class Shop(Orders):
    async def with_saga(self, run):
        async with Saga(run) as saga:
            saga.undo("refund", self.do, "refund")
            await self.step(run, "charge")
            raise GiveUp("too heavy")

    async def owe_a_refund(self):
        self.outages["refund"] = 1
        await start(self.store, ORDER)
        assert await self.work(self.with_saga, hours=1) is None


@pytest.mark.parametrize("is_cancelled", [False, True])
@pytest.mark.parametrize("is_decorated", [False, True])
async def test_code_from_before_the_saga_neither_ships_nor_refunds(is_decorated, is_cancelled):
    """RUN-ADDED-LOST-SAGA"""
    shop = Shop()
    await shop.owe_a_refund()

    async def order(run) -> None:
        try:
            await shop.step(run, "charge")
            await shop.step(run, "ship")
        finally:
            await shop.step(run, "refund by hand")

    if is_cancelled:
        await cancel(shop.store, ORDER)
    ended = await shop.work(workflow(order) if is_decorated else order)
    assert not ended.cancelled
    assert is_cancelled or "cannot replay its undone saga" in ended.reason
    assert shop.done == ["charge"]
    assert await revive(shop.store, ORDER)
    assert (await shop.work(shop.with_saga)).saga == "undone"
    assert shop.done == ["charge", "refund"]


async def test_twin_the_input_may_be_read_above_an_undone_block_too():
    shop = Shop()
    shop.outages["refund"] = 1

    async def order(run):
        async with Saga(run) as saga:
            saga.undo("refund", shop.do, "refund")
            await shop.step(run, await run.input(str))
            raise GiveUp("too heavy")

    async def audited_order(run):
        await run.input(str)
        await shop.step(run, "audit")
        await order(run)

    await start(shop.store, ORDER, "charge")
    assert await shop.work(order, hours=1) is None
    assert await shop.work(audited_order) is None
    await revive(shop.store, ORDER, force=True)
    assert (await shop.work(audited_order)).saga == "undone"


async def test_twin_a_step_that_is_added_above_an_undone_block_runs_by_force():
    """RUN-ADDED-LOST-SAGA"""
    shop = Shop()
    await shop.owe_a_refund()

    async def order(run):
        await shop.step(run, "audit")
        await shop.with_saga(run)

    assert await shop.work(order) is None
    await revive(shop.store, ORDER, force=True)
    assert (await shop.work(order)).saga == "undone"
    assert shop.done == ["charge", "audit", "refund"]
