"""What the conformance suite cannot see of the hints for cached workflows."""

import asyncio
from datetime import timedelta

import pytest
from redis.asyncio import Redis

from durable_redis import RedisDurable

NOW, MOMENT, HOUR = timedelta(0), timedelta(microseconds=1), timedelta(hours=1)
NOTIFICATIONS = "{ns}:q:default:n"


@pytest.fixture
async def client(own_redis):
    async with Redis.from_url(own_redis.url) as client:
        yield client


@pytest.fixture
async def other(client):
    """A store that has left a wakeup to a keeper which does not poll."""
    async with (
        RedisDurable(client, namespace="ns") as keeper,
        RedisDurable(client, namespace="ns") as other,
    ):
        await keeper.arrive("w", "input", 1)
        (turn,) = await keeper.begin(NOW, HOUR)
        keeper.prefer(turn, HOUR)
        await keeper.pause(turn, None)
        await other.deliver("w", 1)
        assert await other.begin(MOMENT, HOUR) == []
        yield other


async def test_a_worker_that_stops_during_a_grace_wakes_another(client, other):
    """[AFF-GRACE] Nobody else knows when the grace ends."""
    await client.delete(NOTIFICATIONS)
    with pytest.raises(TimeoutError):
        async with asyncio.timeout(0):
            await other.begin(HOUR, HOUR)
    await other.aclose()
    assert await client.llen(NOTIFICATIONS) == 1


async def test_the_keys_of_a_keeper_expire(client, other):
    keys = await client.keys(f"{NOTIFICATIONS}:*")
    assert keys
    assert -1 not in [await client.pttl(key) for key in keys]


async def test_a_full_keeper_makes_no_request_after_it_has_closed(client, monkeypatch):
    async with RedisDurable(client, partitions=3) as keeper:
        await keeper.arrive("w", "input", 1)
        (turn,) = await keeper.begin(NOW, HOUR)
        keeper.prefer(turn, HOUR)
        await keeper.pause(turn, None)
        await keeper.deliver("w", 1)
        assert await keeper.begin(HOUR, HOUR, limit=1)
        requests = []
        monkeypatch.setattr(keeper._server, "clean_up", requests.append)
    await asyncio.sleep(0.05)
    assert requests == []


async def test_a_worker_that_fills_up_hands_over_a_grace_of_another_partition(client):
    """[AFF-GRACE]"""
    async with (
        RedisDurable(client, partitions=2) as keeper,
        RedisDurable(client, partitions=2) as other,
    ):
        by_partition = {other._layout.partition_of(name): name for name in "abcdefgh"}
        await keeper.arrive(by_partition[0], "input", 1)
        (turn,) = await keeper.begin(NOW, HOUR)
        keeper.prefer(turn, HOUR)
        await keeper.pause(turn, None)
        await other.deliver(by_partition[0], 1)
        assert await other.begin(MOMENT, HOUR) == []
        await other.arrive(by_partition[1], "input", 1)
        notifications = other._layout.bells()[0]
        await client.delete(notifications)
        assert await other.begin(HOUR, HOUR, limit=1)
        assert await client.blpop([notifications], 30)


async def test_a_worker_that_is_full_of_jobs_makes_no_further_request(client, monkeypatch):
    async with RedisDurable(client, partitions=2) as store:
        for name in "abcdefgh":
            await store.arrive(name, "input", 1)
        assert await store.begin(HOUR, HOUR, limit=1)
        requests = []
        monkeypatch.setattr(store._server, "clean_up", requests.append)
        await asyncio.sleep(0.05)
        assert requests == []
