"""A collected failure in a pass that the cache takes over."""

import pytest
from collecting import Shop, has_failed, receipt, refunding
from orders import ORDER

from durable_flow.runtime import signal


async def test_a_cache_that_takes_over_a_waiting_failure_raises_it_after_the_signal(policy):
    """RUN-COLLECTED: a history grows long enough for the cache only while the failure waits."""
    shop = Shop(None)
    order = refunding(shop, Shop.declared, Shop.sleep, receipt)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("durable_flow.runtime._engine.passes.keeping.Keeping.keep", lambda *_: False)
        await shop.begin(order)
    shop.cache = policy
    assert await shop.work(order) is None
    await signal(shop.store, ORDER, "received", True)
    assert has_failed(await shop.work(order))
