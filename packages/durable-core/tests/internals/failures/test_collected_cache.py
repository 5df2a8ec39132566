"""A collected failure in a pass that the cache takes over."""

import pytest
from collecting import Shop, has_failed, receipt, refunding


async def test_a_cache_does_not_keep_a_failure_that_has_waited_at_a_signal(policy):
    """RUN-COLLECTED: a history grows long enough for the cache only while the failure waits."""
    shop = Shop(None)
    order = refunding(shop, Shop.declared, Shop.sleep, receipt)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("durable_core._engine.passes.keeping.Keeping.keep", lambda *_: False)
        await shop.begin(order)
    shop.cache = policy
    assert has_failed(await shop.work(order))
