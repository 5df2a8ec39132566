"""A workflow stays in the cache while it waits in `run.ask`."""

import asyncio

import pytest
from asking_bench import LONGEST_LOOK, Shop
from settling import caching_in_settle

from durable_core import Finished
from durable_flow.runtime import Run, WorkflowCache, cancel, delete

CACHE = WorkflowCache(min_records=0)


class CachingShop(Shop):
    """The account is in a queue of its own. `passes` counts how often `order` has begun."""

    def __init__(self):
        super().__init__(queue="accounts")
        self.passes = 0
        self.replies = []

        @self.serve
        async def order(run: Run, cents: int) -> list[int]:
            self.passes += 1
            asks = (run.ask(f"pay {key}", self.account, key, cents) for key in (1, 2))
            self.replies = await asyncio.gather(*asks)
            return [*self.replies, await run.ask("tip", self.account, 1, cents)]

        self.order = order

    def worker(self, store=None):
        return super().worker(store, cache=CACHE)

    async def answer(self):
        await self.work(queue="accounts")
        await self.work()


@pytest.fixture
async def shop():
    async with caching_in_settle(CACHE):
        shop = CachingShop()
        assert await shop.run(shop.order, 5) is None
        yield shop


async def test_a_reply_wakes_a_cached_workflow_without_a_replay(shop):
    """RUN-CACHE"""
    await shop.answer()
    await shop.answer()
    assert await shop.result(shop.order) == Finished([5, 5, 10])
    assert shop.passes == 1


async def test_a_cached_workflow_looks_at_a_request_that_sends_no_reply(shop):
    """RUN-ENTITY-RUN-ASK-LOOK"""
    await delete(shop.store, "account/1")
    await shop.work(LONGEST_LOOK)
    assert "was deleted" in await shop.failure()


async def test_the_cancellation_of_a_cached_workflow_waits_for_the_replies(shop):
    """RUN-CACHE-FRESH"""
    await cancel(shop.store, "order/1")
    await shop.work()
    assert await shop.result(shop.order) is None
    await shop.answer()
    assert (await shop.result(shop.order)).cancelled
    assert shop.replies == [5, 5]
