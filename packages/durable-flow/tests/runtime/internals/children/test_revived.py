"""A parent that crashes just after it has revived its child."""

import pytest
from orders import HOUR, ORDER
from refunds import Refunds, replace_lowest
from shipments import ONCE

from durable_conformance.testing import MemoryDurable
from durable_core import Failed
from durable_flow.runtime._engine.children import revived
from durable_flow.runtime._operations.store_calls import revive_failed
from durable_split import SplitDurable


@pytest.fixture(params=["child", "grandchild", "split"])
def shop(request, monkeypatch, policy):
    shop = Refunds(monkeypatch, policy)
    if request.param == "grandchild":
        shop.add_level()
    if request.param == "split":
        queue = MemoryDurable(clock=shop.clock).scheduler
        shop.store = SplitDurable(shop.store.checkpointer, queue, monotonic=shop.clock.monotonic)
    return shop


async def test_a_crash_does_not_pass_a_revival_on_twice(shop):
    """RUN-REVIVED-CRASH"""

    async def pack_first(run):
        await shop.step(run, "pack", retry=ONCE)
        await shop.ship_or_refund(run)

    async def revive_and_crash(store, child):
        await revive_failed(store, child)
        shop.patch.setattr(revived, "revive_failed", revive_failed)
        await shop.crash()

    replace_lowest(shop, pack_first)
    shop.outages["pack"] = 1
    await shop.fail()
    shop.patch.setattr(revived, "revive_failed", revive_and_crash)
    await shop.revive(ORDER)
    assert isinstance(await shop.settle(HOUR), Failed)
    assert shop.done == ["pack", "refund"]
