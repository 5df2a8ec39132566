# pyright: reportPrivateUsage=false
"""A server that also serves as a cache, and evicts the keys that have a time to live."""

import asyncio
import re
from datetime import timedelta
from pathlib import Path

import pytest

import durable_redis
from durable_conformance import servers
from durable_conformance.servers.fixtures import or_say_so
from durable_core.contract import Finished, KeptSlot, Slot
from durable_core.errors import Fenced
from durable_redis.copying._keys import parse

NOW, HOUR, DAY = timedelta(0), timedelta(hours=1), timedelta(days=1)
CENTURY = 36_500 * DAY
LOCK, QUOTA = Slot("stock", "hold", 1, CENTURY), Slot("mail", "send", 1, DAY)


def evict(server, policy="volatile-lru"):
    """Makes a server evict all that it may, and then gives it room again."""
    server.call("CONFIG", "SET", "maxmemory-policy", policy)
    server.call("CONFIG", "SET", "maxmemory", 1)
    while expiring(server):  # it evicts some keys before each command
        pass
    server.call("CONFIG", "SET", "maxmemory", 0)


def expiring(server):
    return [key for key in server.call("KEYS", "*") if server.call("PTTL", key) != -1]


async def claim(store, workflow):
    await store.arrive(workflow, "input", 1)
    return await store.checkpointer.claim(workflow, HOUR, HOUR)


@pytest.mark.parametrize("slot", [LOCK, QUOTA], ids=["lock", "quota"])
@pytest.mark.parametrize("policy", ["volatile-lru", "volatile-ttl"])
async def test_a_slot_stays_taken(own_redis, durable, slot, policy):
    first, second = await claim(durable, "first"), await claim(durable, "second")
    assert await durable.acquire(first, [slot], HOUR) is None
    own_redis.call("SET", "page", "cached", "EX", 3600)

    evict(own_redis, policy)

    assert own_redis.info("stats")["evicted_keys"] == "1"
    assert await durable.acquire(second, [slot], HOUR) is not None
    assert await durable.kept(slot.name, "first") == [KeptSlot("first", slot.step, first.token)]
    assert [(one.name, one.taken, one.waiting) for one in await durable.limits()] == [
        (slot.name, 1, 1)
    ]


@pytest.mark.slow
async def test_slots_stay_taken_on_every_node_of_a_cluster():
    slots = [Slot(f"item {number}", "s", 1, (DAY, CENTURY)[number % 2]) for number in range(24)]
    with or_say_so(servers.redis_cluster(replicas=0, node_timeout_ms=60_000)) as cluster:
        url = cluster.url.replace("redis://", "redis+cluster://")
        async with durable_redis.open(url, partitions=6) as store:
            first, second = await claim(store, "first"), await claim(store, "second")
            for slot in slots:
                assert await store.acquire(first, [slot], HOUR) is None
            owners = {cluster.owner(store._layout.of_places(slot.name)[0]) for slot in slots}
            assert len(owners) == 3
            for partition in range(6):
                page = f"{{durable:{partition}}}/page"
                cluster.owner(page).call("SET", page, "cached", "EX", 3600)

            for node in owners:
                evict(node)

            assert sum(int(node.info("stats")["evicted_keys"]) for node in owners) == 6
            for slot in slots:
                assert await store.acquire(second, [slot], HOUR) is not None


@pytest.mark.parametrize("call", ["waits", "takes", "drops"])
async def test_the_next_call_takes_away_the_time_to_live_of_0_12(own_redis, durable, call):
    first, second = await claim(durable, "first"), await claim(durable, "second")
    for step in "ab":
        await durable.acquire(first, [Slot("stock", step, 2, CENTURY)], HOUR)
    *released_keys, cleanups = durable._layout.of_places("stock")
    own_redis.call("DEL", cleanups)
    for key in released_keys:
        own_redis.call("EXPIRE", key, 3600)

    if call == "waits":
        assert await durable.acquire(second, [Slot("stock", "c", 2, CENTURY)], HOUR) is not None
    elif call == "takes":
        assert await durable.checkpointer.enter(second, "stock", "c", most=3, keep=DAY) is None
    else:
        await durable.drop("stock", KeptSlot("first", "a", first.token))

    assert expiring(own_redis) == []
    assert own_redis.call("ZRANGE", cleanups, 0, -1) == [b"stock"]


async def test_a_deleted_workflow_stays_fenced(own_redis, durable):
    """Its claim expires, and the clock gives the next one a higher token."""
    stale = await claim(durable, "w")
    await durable.delete("w")

    evict(own_redis)

    assert own_redis.info("stats")["evicted_keys"] == "1"
    with pytest.raises(Fenced):
        await durable.checkpointer.record(stale, "step", 1)
    assert (await claim(durable, "w")).token > stale.token


@pytest.mark.slow
async def test_a_caller_who_waits_for_a_result_gets_it(own_redis, durable, namespace):
    await durable.arrive("w", "input", 1)
    (turn,) = await durable.begin(NOW, HOUR)
    async with durable_redis.open(own_redis.url, namespace=namespace) as caller:
        watching = asyncio.create_task(caller.watch("w", HOUR))
        while not own_redis.call("KEYS", "*:watched"):  # noqa: ASYNC110 the server sends no event
            await asyncio.sleep(0.001)

        evict(own_redis)

        await durable.finish(turn, "done")
        await watching
        assert await caller.result("w") == Finished("done")


async def test_a_cached_workflow_is_still_woken(own_redis, durable, namespace):
    await durable.arrive("w", "input", 1)
    (turn,) = await durable.begin(NOW, HOUR)
    durable.prefer(turn, HOUR)
    await durable.pause(turn, None)
    assert {parse(key).kind for key in expiring(own_redis)} == {"q:*:n"}

    evict(own_redis)

    await durable.deliver("w", "message")
    async with durable_redis.open(own_redis.url, namespace=namespace) as other:
        (turn,) = await other.begin(HOUR, HOUR)
    assert turn.holder.workflow == "w"


async def test_the_doctor_warns_of_a_volatile_policy_and_the_store_opens(own_redis):
    own_redis.call("CONFIG", "SET", "maxmemory-policy", "volatile-lru")
    async with durable_redis.open(own_redis.url) as store:
        ((verdict, said),) = [one for one in await store.diagnose() if "evict" in one[1]]
    assert verdict == "warning"
    assert "locks and quotas" in said


def test_it_is_known_what_the_eviction_of_each_key_does():
    """If a script gives another key a time to live, decide to which list it belongs."""
    harmless = {
        "begin",  # idle queues are looked for sooner
        "ended_since",  # a result is found by the next poll
        "watch",
        "keepers",  # another worker replays a cached workflow
        "wakeups",
        "sweep",  # a repeated call counts fewer workflows than it has purged
        "lock",  # a migration begins again, and the earlier one is fenced
        "privileges",  # removed by the same script
    }
    named_by_the_doctor = {
        "finishing",  # with a retention
        "filing",  # the same, for the requests of an entity
        "workflow",  # the same, in a migration
        "discard",  # a repeated call deletes the next run
        "publish",  # a repeated call adds its entries again
    }
    scripts = Path(durable_redis.__file__).parent.rglob("*.lua")
    gives_time_to_live = re.compile(r"'(P?EXPIRE(AT)?|P?SETEX|[EP]X(AT)?)'")
    found = {one.stem for one in scripts if gives_time_to_live.search(one.read_text("utf-8"))}
    assert found == harmless | named_by_the_doctor
