"""A call to a cluster ends when it is cancelled, although redis-py may lose a cancellation."""

import asyncio
from contextlib import suppress

import pytest
from redis.asyncio.cluster import RedisCluster
from redis.asyncio.connection import AbstractConnection

from durable_redis import RedisCheckpointer


def stall_connecting(monkeypatch):
    """Returns an event that is set when redis-py connects, and ignores a cancellation."""
    is_connecting = asyncio.Event()

    async def connect(_):
        is_connecting.set()
        with suppress(asyncio.CancelledError):
            await asyncio.Future()

    monkeypatch.setattr(AbstractConnection, "connect", connect)
    return is_connecting


@pytest.mark.slow
@pytest.mark.parametrize("when", ["at the first call", "in an outage"])
async def test_a_call_is_cancelled_while_it_looks_for_its_node(
    lose, own_redis_cluster, monkeypatch, when
):
    client = RedisCluster.from_url(own_redis_cluster.url)
    store = RedisCheckpointer(client, partitions=1)
    if when == "in an outage":
        await store.load("w")
    for node in own_redis_cluster.nodes:
        lose(node)
    is_connecting = stall_connecting(monkeypatch)
    call = asyncio.create_task(store.load("w"))
    await is_connecting.wait()
    call.cancel()
    await asyncio.wait([call], timeout=30)
    assert call.cancelled()
    await store.aclose()
    await client.aclose()
    assert asyncio.all_tasks() == {asyncio.current_task()}
