"""A memory store with a manual clock, and a worker of the small engine for one workflow."""

import asyncio
from collections import Counter
from datetime import timedelta

import pytest

import durable_core
from durable_conformance.clock import ManualClock
from durable_conformance.memory import MemoryDurable


class Shop:
    """Runs the workflow "order/1". `do` is a step function that raises as often as `fails` says."""

    id = "order/1"

    def __init__(self, **options):
        self.clock = ManualClock()
        self.store = MemoryDurable(clock=self.clock, **options)
        self.done = []
        self.fails = Counter()

    async def do(self, action: str) -> str:
        await asyncio.sleep(0)
        if self.fails[action] > 0:
            self.fails[action] -= 1
            raise ConnectionError(action)
        self.done.append(action)
        return action

    def step(self, run, action, **options):
        return run.step(action, self.do, action, **options)

    async def settle(self, function, *, after=timedelta(0), **options):
        """Starts the workflow unless it exists, runs what is due, and returns its end."""
        await durable_core.start(self.store, self.id)
        if after:
            self.clock.advance(after)
        await durable_core.Worker(self.store, **options).settle({"order": function})
        return await durable_core.result(self.store, self.id)

    async def replay(self, function):
        await self.store.scheduler.make_due(self.id)
        return await self.settle(function)

    async def resume(self, function):
        checkpointer, day = self.store.checkpointer, timedelta(days=1)
        holder = await checkpointer.claim(self.id, day, day)
        try:
            return await durable_core.resume(checkpointer, holder, function)
        finally:
            await checkpointer.release(holder)

    async def signal(self, key, value, **options):
        return await durable_core.signal(self.store, self.id, key, value, **options)

    async def listed(self):
        (listed,) = await self.store.workflows(prefix=self.id)
        return listed

    async def records(self):
        return await self.store.checkpointer.load(self.id)


@pytest.fixture
def shop():
    return Shop()


@pytest.fixture
def shop_with():
    return Shop
