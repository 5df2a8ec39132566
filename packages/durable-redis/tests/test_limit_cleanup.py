# pyright: reportPrivateUsage=false
"""The keys of a limit have no time to live, and yet an expired limit leaves nothing behind."""

import asyncio
from contextlib import suppress
from datetime import timedelta

import pytest
from redis.exceptions import OutOfMemoryError

import durable_redis
from durable_conformance import servers
from durable_conformance.servers.fixtures import or_say_so
from durable_core.contract import KeptSlot, Slot
from durable_redis import _limit_cleaner

NOW, HOUR, DAY = timedelta(0), timedelta(hours=1), timedelta(days=1)
CENTURY = 36_500 * DAY


async def use_rates(store, holder, users):
    for user in users:
        await store.checkpointer.enter(holder, f"user {user}", "call", most=9, keep=2 * DAY)


def let_time_pass(server, period):
    """Moves the times of all limits back, as the server's clock cannot be moved ahead."""
    for pattern in "*}:e:*", "*}:limits", "*}:lasting:":
        for key in server.call("KEYS", pattern):
            for member in server.call("ZRANGEBYSCORE", key, "(0", "+inf"):
                server.call("ZINCRBY", key, -(period // timedelta(microseconds=1)), member)


def keys_of_users(*nodes):
    return [key for node in nodes for key in node.call("KEYS", "*:user *")]


async def until(condition):
    async with asyncio.timeout(60):
        while not condition():  # noqa: ASYNC110 the server sends no event
            await asyncio.sleep(0.001)


@pytest.fixture
def own_redis():
    """It does not flush its log, as these tests write often."""
    with or_say_so(servers.redis(appendfsync="no")) as server:
        yield server


@pytest.mark.slow
async def test_new_limits_clean_up_faster_than_they_come(own_redis, durable, holder):
    await use_rates(durable, holder, range(100))
    let_time_pass(own_redis, 3 * DAY)

    await use_rates(durable, holder, [100])
    assert len(keys_of_users(own_redis)) > 100, "one call has to be short"
    await use_rates(durable, holder, range(101, 110))

    left = {int(key.rpartition(b" ")[2]) for key in keys_of_users(own_redis)}
    assert left == set(range(100, 110))


async def test_a_cleanup_leaves_the_slots_that_have_not_ended(own_redis, durable, holder):
    await durable.checkpointer.enter(holder, "user 0", "running", most=9)
    await use_rates(durable, holder, [0])
    await durable.acquire(holder, [Slot("stock", "hold", 1, CENTURY)], HOUR)
    let_time_pass(own_redis, 8 * DAY)

    await use_rates(durable, holder, [1])

    assert own_redis.call("ZRANGE", durable._layout.of_places("user 0")[0], 0, -1) == [
        b"w\0running"
    ]
    assert await durable.kept("stock", "w") == [KeptSlot("w", "hold", holder.token)]
    await durable.checkpointer.leave(holder, "user 0", "running")
    assert own_redis.call("KEYS", "*user 0") == []


async def test_a_hold_that_0_12_has_ended_is_forgotten_within_a_day(own_redis, durable, holder):
    await durable.acquire(holder, [Slot("stock", "hold", 1, CENTURY)], HOUR)
    places, _, lasting, cleanups = durable._layout.of_places("stock")
    own_redis.call("DEL", places, lasting)
    let_time_pass(own_redis, DAY)

    await use_rates(durable, holder, [0])

    assert own_redis.call("ZRANGE", cleanups, 0, -1) == [b"user 0"]


@pytest.mark.slow
@pytest.mark.parametrize("maxmemory", [0, 1], ids=["with room", "full"])
async def test_a_worker_cleans_up_when_no_slot_is_taken(
    own_redis, durable, holder, maxmemory, monkeypatch
):
    before = set(own_redis.call("KEYS", "*"))
    await use_rates(durable, holder, range(150))
    of_limits = set(own_redis.call("KEYS", "*")) - before
    let_time_pass(own_redis, 8 * DAY)
    own_redis.call("CONFIG", "SET", "maxmemory", maxmemory)
    monkeypatch.setattr(_limit_cleaner, "_INTERVAL", 0.0)

    with suppress(OutOfMemoryError):
        await durable.begin(NOW, HOUR)

    await until(lambda: not own_redis.call("EXISTS", *of_limits))


async def test_a_full_server_gives_no_slot_and_takes_one_back(own_redis, durable, holder):
    lock = Slot("stock", "hold", 1, CENTURY)
    await durable.acquire(holder, [lock], HOUR)
    own_redis.call("CONFIG", "SET", "maxmemory", 1)

    with pytest.raises(OutOfMemoryError):
        await use_rates(durable, holder, [0])
    await durable.drop("stock", KeptSlot("w", "hold", holder.token))
    await durable.vacate(holder, [lock], HOUR)

    assert keys_of_users(own_redis) + own_redis.call("KEYS", "*stock") == []


@pytest.mark.slow
async def test_each_partition_of_a_cluster_is_cleaned_up(monkeypatch):
    with or_say_so(servers.redis_cluster(replicas=0, node_timeout_ms=60_000)) as cluster:
        url = cluster.url.replace("redis://", "redis+cluster://")
        async with durable_redis.open(url, partitions=6) as store:
            holder = await store.checkpointer.claim("w", HOUR, HOUR)
            await use_rates(store, holder, range(30))
            assert all(keys_of_users(node) for node in cluster.nodes)
            for node in cluster.nodes:
                let_time_pass(node, 3 * DAY)

            await use_rates(store, holder, range(100, 130))
            assert len(keys_of_users(*cluster.nodes)) == 2 * 30

            for node in cluster.nodes:
                let_time_pass(node, 3 * DAY)
            monkeypatch.setattr(_limit_cleaner, "_INTERVAL", 0.0)
            await store.begin(NOW, HOUR)
            await until(lambda: not keys_of_users(*cluster.nodes))
