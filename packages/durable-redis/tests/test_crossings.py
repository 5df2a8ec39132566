"""Which writes of a pass to other workflows a script can guard."""

import asyncio
from datetime import timedelta

import pytest
from redis.exceptions import ConnectionError as RedisConnectionError

import durable_redis
from durable_conformance import servers
from durable_conformance.servers.fixtures import or_say_so
from durable_core.backend.crossings import on_behalf_of
from durable_core.contract import Start
from durable_core.errors import Fenced
from durable_redis import _server

LONG = timedelta(hours=1)


async def claimed(store):
    holder = await store.checkpointer.claim("order/1", LONG, LONG)
    await store.checkpointer.record(holder, "reserve", 1)
    return holder


async def superseded(store):
    holder = await claimed(store)
    await store.checkpointer.release(holder)
    await store.checkpointer.claim("order/1", LONG, LONG)
    return holder


async def is_refused(store, holder, child):
    try:
        with on_behalf_of(store.checkpointer, holder):
            await store.start_many([Start(child, None)])
    except Fenced:
        return True
    return False


def neighbours(store):
    """Returns an id in the partition of "order/1", and one in another."""
    partition_of = store._layout.partition_of
    ids = [f"shipment/{number}" for number in range(20)]
    by_sameness = {partition_of(one) == partition_of("order/1"): one for one in ids}
    return by_sameness[True], by_sameness[False]


async def test_one_server_guards_across_partitions(address, namespace):
    async with durable_redis.open(address.url, namespace=namespace, partitions=2) as store:
        holder = await superseded(store)
        assert [await is_refused(store, holder, one) for one in neighbours(store)] == [True, True]
        assert await store.workflows(prefix="shipment/") == []


@pytest.mark.slow
@pytest.mark.parametrize("scheme", ["redis+cluster", "redis"])
async def test_a_cluster_guards_within_a_partition_and_writes_across_them(scheme):
    """A client that knows nothing of clusters can use one that has a single node."""
    with or_say_so(servers.redis_cluster(masters=1, replicas=0)) as cluster:
        url = cluster.url.replace("redis://", f"{scheme}://")
        async with durable_redis.open(url, partitions=2) as store:
            holder, (same, other) = await superseded(store), neighbours(store)
            refused = [await is_refused(store, holder, one) for one in (other, same, other)]
            assert refused == [False, True, False]
            assert await store.checkpointer.load(other)


async def test_a_release_does_not_hide_the_loss_of_a_start(durable, client):
    """RUN-CROSSING"""
    holder = await claimed(durable)
    assert not await is_refused(durable, holder, "shipment/1")
    await client.hdel(durable._layout.of("order/1")[2], "x")
    assert not await durable.checkpointer.renew(holder, LONG)
    await durable.checkpointer.release(holder)
    with pytest.raises(Fenced):
        await durable.checkpointer.record(holder, "started", 1)


async def test_a_start_that_is_sent_again_does_not_hide_an_earlier_loss(
    durable, client, monkeypatch
):
    """Two starts leave together. The old primary confirms one, and never gets the other."""
    holder, send = await claimed(durable), _server._send
    is_confirmed = asyncio.Event()

    async def fail_over(connection, data, name):
        if b"shipment/2" not in data:
            return await send(connection, data, name)
        await is_confirmed.wait()
        await client.hdel(durable._layout.of("order/1")[2], "x")
        monkeypatch.undo()
        raise RedisConnectionError

    async def first():
        await is_refused(durable, holder, "shipment/1")
        is_confirmed.set()

    monkeypatch.setattr(_server, "_send", fail_over)
    _, is_second_refused = await asyncio.gather(first(), is_refused(durable, holder, "shipment/2"))
    assert is_second_refused
