"""Reviving only the root keeps a step with `count_lost` below it within its attempts.

A root that fails at a child's plain failure may reset that call at once. If somebody then revives
the failed workflow itself, and that fails at a counted step, a second `cancel` or a crash of the
root passes for a revival, and the step runs once more.
"""

import math
from itertools import count

import pytest
from killing import World
from orders import HOUR, ORDER
from shipments import COUNTED, Shipments

from durable_core import Cancelled, Failed
from durable_flow.runtime import Worker, cancel, revive, start

SHAPES = ["grandchild, waited", "grandchild", "child, waited", "child"]


def family(monkeypatch, shape):
    """Returns a shop whose lowest workflow fails once at "ship", and then at the counted "pay"."""
    shop = Shipments(monkeypatch)
    shop.outages["pay"] = math.inf

    async def parcel(run):
        await (shop.ship_beside_a_sleep if "waited" in shape else shop.ship)(run)
        await shop.step(run, "pay", retry=COUNTED)

    async def shipment(run):
        await run.child("send", "parcel/1", returns=object)

    shop.functions.update(parcel=parcel, shipment=shipment if "grandchild" in shape else parcel)
    return shop


@pytest.mark.parametrize("shape", SHAPES)
async def test_a_second_cancel_repeats_no_counted_step_if_only_the_root_is_revived(
    monkeypatch, shape
):
    shop = family(monkeypatch, shape)

    @shop.define
    async def order(run):
        try:
            await run.awaiting("bought", bool)
        except Cancelled:
            await shop.order(run)
            raise

    await start(shop.store, ORDER)
    await cancel(shop.store, ORDER)
    assert isinstance(await shop.settle(HOUR), Failed)
    assert shop.tried == {"ship": 1}
    for revivals in 1, 2:
        await shop.revive(ORDER)
        assert shop.tried["pay"] == revivals
        await cancel(shop.store, ORDER)
        assert isinstance(await shop.settle(HOUR), Failed)
        assert shop.tried["pay"] == revivals


@pytest.mark.slow
@pytest.mark.parametrize("shape", SHAPES)
async def test_a_crash_repeats_no_counted_step_if_only_the_root_is_revived(shape):
    """Kills the worker at each write around the first failure."""
    for writes in count():
        with pytest.MonkeyPatch.context() as patch:
            world, shop = World(patch), family(patch, shape)
            await start(world.store, ORDER, deadline=1000 * HOUR)
            if "waited" in shape:
                await world.run_worker(shop.functions)
            world.writes_left = writes  # `run_worker` would also let the lease expire
            await Worker(world.store).settle(shop.functions)
            has_died = world.writes_left < 0

            await revive(world.store, ORDER)  # does nothing until the root has failed
            ended = await world.settle(shop.functions, ORDER)
            if not shop.tried["pay"]:
                assert await revive(world.store, ORDER)
                ended = await world.settle(shop.functions, ORDER)
            assert isinstance(ended, Failed)
            assert shop.tried["pay"] == 1, writes
        if not has_died:
            return
