"""Workflows that a worker with a cache has to replay. The worker runs: `settle` keeps no pass."""

import asyncio
from contextlib import asynccontextmanager
from datetime import timedelta

import pytest
from orders import HOUR, ORDER, Orders

from durable_conformance.testing import MemoryDurable
from durable_core import Finished, keys
from durable_flow.runtime import Run, Worker, WorkflowCache, result, start
from durable_flow.runtime.events import PassEnded


class Store(MemoryDurable):
    """Gives the caching worker one turn for each call of `give_turn`."""

    def __init__(self, clock):
        super().__init__(clock=clock)
        self._allowed = asyncio.Semaphore(0)
        self._ended = asyncio.Semaphore(0)

    async def begin(self, wait, budget, /, *, limit=1, worker=""):
        if worker != "caching":
            return await super().begin(wait, budget, limit=limit)
        await self._allowed.acquire()
        turns = await super().begin(timedelta(0), budget)
        if not turns:
            self._ended.release()
        return turns

    def observe(self, event):
        if isinstance(event, PassEnded):
            self._ended.release()

    async def give_turn(self):
        self._allowed.release()
        await self._ended.acquire()


@pytest.fixture
def shop():
    shop = Orders()
    shop.store = Store(shop.clock)
    return shop


@asynccontextmanager
async def caching(store, order):
    cache = WorkflowCache(min_records=0, defer_cleanup=True)
    async with Worker(store, cache=cache, name="caching", observer=store.observe).running(order):
        yield


async def test_a_pass_with_a_failed_background_step_is_not_kept(shop):
    """RUN-CACHE-SAME"""

    async def order(run: Run):
        reminder = asyncio.create_task(shop.step(run, "remind"))
        try:
            await run.awaiting("paid", bool)
        finally:
            reminder.cancel()

    shop.outages["remind"] = 1
    await start(shop.store, ORDER)
    async with caching(shop.store, order):
        await shop.store.give_turn()
        shop.clock.advance(HOUR)
        await shop.store.give_turn()
    assert shop.done == ["remind"]


async def test_a_kept_pass_does_not_resume_in_a_new_history_with_equal_keys(shop):
    """RUN-CACHE-FRESH"""
    store = shop.store

    async def order(run: Run):
        amount = await run.input(int)
        await run.awaiting("paid", bool)
        return amount

    await start(store, ORDER, 1)
    async with caching(store, order):
        await store.give_turn()
        await store.arrive(ORDER, keys.INPUT, 1)  # a turn that records nothing
        await store.give_turn()
        await store.delete(ORDER)
        await start(store, ORDER, 2)
        await store.checkpointer.supply(ORDER, keys.CACHED, 99)  # as another worker's cache does
        await store.arrive(ORDER, "paid", True)
        await store.give_turn()
    assert await result(store, ORDER) == Finished(2)


async def test_a_kept_pass_is_replayed_if_its_lost_record_has_another_value_now(shop):
    """RUN-CACHE-FRESH"""
    store = shop.store
    prices = iter([1, 2])

    async def quote() -> int:
        return next(prices)

    async def order(run: Run):
        await run.awaiting("asked", bool)
        price = await run.step("quote", quote)
        await run.awaiting("accepted", bool)
        return price

    await start(store, ORDER)
    async with caching(store, order):
        await store.give_turn()
        await store.arrive(ORDER, "asked", True)
        replica = dict(await store.checkpointer.load(ORDER))
        await store.give_turn()

        await store.delete(ORDER)  # a failover to the replica, which lacks "quote"
        for key, value in replica.items():
            await store.checkpointer.supply(ORDER, key, value)
        await store.arrive(ORDER, "asked", True)  # makes the workflow due
        await Worker(store).settle(order)

        await store.arrive(ORDER, "accepted", True)
        await store.give_turn()
    assert await result(store, ORDER) == Finished(2)


async def test_the_cached_variant_of_a_test_resumes_a_kept_pass(policy):
    replays = []

    async def order(run: Run):
        replays.append(run.workflow)
        await run.sleep("pack", HOUR)

    assert await Orders(policy).run(order) == Finished(None)
    assert len(replays) == (2 if policy is None else 1)
