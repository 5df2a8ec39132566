"""A stored history says which added steps its cleanup has been run without."""

import pytest
from changed_orders import CANCELLED, Shop, missed_by, saga
from orders import ORDER

from durable_core import keys
from durable_flow.runtime import cancel
from durable_flow.runtime.history import CancellationPoint


@pytest.fixture
async def shop(policy):
    shop = Shop(policy)
    await shop.run(saga(shop, "charge"))
    await cancel(shop.store, ORDER)
    await shop.store.checkpointer.supply(ORDER, keys.SKIPPED, {"steps": ["audit"], "stop": None})
    return shop


async def choose(shop, call):
    point = CancellationPoint(call, shop.clock.now())
    await shop.store.checkpointer.supply(ORDER, keys.CANCELLED, point.as_record())


async def test_a_stored_cleanup_skips_the_same_steps(shop):
    await choose(shop, "shipped")
    assert await shop.work(saga(shop, "audit", "charge")) == CANCELLED
    assert shop.done == ["charge", "undo audit charge"]


async def test_a_stored_choice_of_the_added_step_stands(shop):
    await choose(shop, "audit")
    assert await shop.work(saga(shop, "audit", "charge")) == CANCELLED
    assert shop.done == ["charge", "undo"]


async def test_no_step_is_skipped_for_a_cleanup_that_has_not_begun(shop):
    assert missed_by(await shop.work(saga(shop, "audit", "charge"))) == "'charge'"
