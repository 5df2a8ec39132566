"""A client's call that could not be sent yet is dropped when its caller is cancelled."""

import asyncio

import pytest

from durable_conformance.proxy import Proxy
from durable_redis import open

pytestmark = pytest.mark.slow


async def check_that_a_cancelled_write_is_dropped(store, resume):
    before, cancelled, after = (
        asyncio.create_task(store.arrive("w", key, key)) for key in ("before", "late", "after")
    )
    await asyncio.wait([cancelled], timeout=0.1)
    assert cancelled.cancel()
    await asyncio.wait([cancelled])
    resume()
    assert [(await one).value for one in (before, after)] == ["before", "after"]
    assert await store.checkpointer.load("w") == {"before": "before", "after": "after"}


async def test_while_the_store_connects(own_redis, namespace):
    with Proxy(own_redis.url) as proxy:
        async with open(proxy.url, namespace=namespace) as store:
            proxy.cut()
            proxy.freeze()
            await check_that_a_cancelled_write_is_dropped(store, proxy.thaw)


async def test_behind_a_wait_for_replicas(own_redis_replica, namespace):
    store = open(own_redis_replica.primary.url, namespace=namespace, replicas=1)
    store._server._wait = 60.0  # no option gives a replica more than a second
    async with store:
        await store.arrive("other", "input", 1)
        own_redis_replica.link.freeze()
        await check_that_a_cancelled_write_is_dropped(store, own_redis_replica.link.thaw)
