"""A crash at any write around a failure that has waited neither revives it nor blocks `revive`."""

from itertools import count

import pytest
from killing import World
from orders import ORDER
from shipments import Shipments

from durable_core import Failed, Finished
from durable_flow.runtime import revive, start


@pytest.mark.parametrize("failing", ["order", "shipment"])
async def test_it_runs_again_only_when_it_is_revived(failing):
    """RUN-COLLECTED-CRASH"""
    for writes in count():
        with pytest.MonkeyPatch.context() as patch:
            world, shop = World(patch), Shipments(patch)
            functions = shop.functions | {failing: shop.ship_beside_a_sleep}
            await start(world.store, ORDER)
            await world.run_worker(functions)
            has_died = await world.run_worker(functions, writes)
            assert isinstance(await world.settle(functions, ORDER), Failed)
            assert await revive(world.store, ORDER)
            assert await world.settle(functions, ORDER) == Finished(None)
        if not has_died:
            return
