"""Lets `Worker.settle` use a cache. By itself it always replays, whatever cache its worker has."""

from contextlib import asynccontextmanager
from unittest import mock

from durable_flow.runtime import Worker
from durable_flow.runtime.worker._cache.cache import Cache


class LastingCache(Cache):
    """Keeps its passes from one call of `settle` to the next."""

    async def clear(self):
        pass


@asynccontextmanager
async def caching_in_settle(policy):
    """The workers that have this policy settle with one cache, until their functions change."""
    real_settle = Worker.settle
    shared = deployed = None

    def cache_for(settings, usual_policy):
        nonlocal shared
        is_settling_with_policy = usual_policy is None and settings.cache is policy
        if not is_settling_with_policy:
            return Cache(settings, usual_policy)
        shared = shared or LastingCache(settings, policy)
        return shared

    async def evict_all():
        if shared is not None:
            await Cache.clear(shared)

    async def settle(worker, functions):
        nonlocal deployed
        if functions != deployed:
            await evict_all()
        deployed = functions
        await real_settle(worker, functions)

    with mock.patch("durable_flow.runtime.worker._loop.loop.Cache", cache_for):
        with mock.patch.object(Worker, "settle", settle):
            yield
    await evict_all()
