"""A call to a cluster ends when it is cancelled, although redis-py may lose a cancellation."""

import asyncio
from contextlib import suppress

import pytest
from redis.asyncio.cluster import NodesManager, RedisCluster

from durable_redis import RedisCheckpointer


def stall_reading_slots(monkeypatch):
    """Returns an event that is set when redis-py asks for the slots, and ignores a cancellation."""
    is_reading = asyncio.Event()

    async def initialize(*_args, **_options):
        is_reading.set()
        with suppress(asyncio.CancelledError):
            await asyncio.Future()
        await asyncio.Future()

    monkeypatch.setattr(NodesManager, "initialize", initialize)
    return is_reading


@pytest.mark.slow
@pytest.mark.parametrize("when", ["at the first call", "in an outage"])
async def test_a_call_is_cancelled_while_the_slots_are_read(own_redis_cluster, monkeypatch, when):
    client = RedisCluster.from_url(own_redis_cluster.url)
    store = RedisCheckpointer(client, partitions=1)
    if when == "in an outage":
        await store.load("w")
        for node in own_redis_cluster.nodes:
            node.kill()
    is_reading = stall_reading_slots(monkeypatch)
    call = asyncio.create_task(store.load("w"))
    await is_reading.wait()
    call.cancel()
    await asyncio.wait([call], timeout=30)
    assert call.cancelled()
    await store.aclose()
    await client.aclose()
    assert asyncio.all_tasks() == {asyncio.current_task()}
