"""What programs of the first release call, and the keys of a workflow's own."""

from datetime import timedelta

import pytest
from redis.asyncio.cluster import RedisCluster

import durable_redis
from durable_core.errors import Misconfigured
from durable_redis import (
    LuaEffect,
    RedisCheckpointer,
    RedisDurable,
    RedisScheduler,
    RedisStreamScheduler,
)

HOUR = timedelta(hours=1)
LEDGER = "return cjson.encode(redis.call('HINCRBY', KEYS[1], ARGV[1], tonumber(ARGV[2])))"


@pytest.mark.parametrize(
    "server", ["shared_redis", pytest.param("shared_redis_cluster", marks=pytest.mark.slow)]
)
async def test_each_workflow_has_keys_of_its_own_in_its_partition(request, server, namespace):
    url = request.getfixturevalue(server).url
    if server == "shared_redis_cluster":
        url = url.replace("redis://", "redis+cluster://")
    async with durable_redis.open(url, namespace=namespace, partitions=4) as durable:
        checkpointer = durable.checkpointer
        for workflow in [*(f"order/{number}" for number in range(8)), "a}b{c", "{other}"]:
            holder = await checkpointer.claim(workflow, HOUR, HOUR)
            effect = LuaEffect(
                source=LEDGER,
                keys=(f"{checkpointer.hash_key(workflow)}:ledger",),
                args=("piano", 1),
            )
            counts = [
                await checkpointer.transact(holder, key, effect)
                for key in ("reserved", "reserved", "another")
            ]
            assert counts == [1, 1, 2]


def test_hash_key_takes_the_workflow_first_where_the_name_is_a_keyword(client):
    durable, alone = RedisDurable(client, partitions=4), RedisCheckpointer(client)
    with pytest.warns(DeprecationWarning, match=r"use hash_key\(name, workflow\)"):
        assert durable.checkpointer.hash_key("w", name="stock") == durable.hash_key("stock", "w")
    with pytest.warns(DeprecationWarning, match=r"hash_key\(workflow\)"):
        assert alone.hash_key("w", name="ledger") == "{durable}/w:ledger"
    assert (
        alone.hash_key("stock", "w")
        == alone.hash_key(name="stock", workflow="w")
        == "{durable}/stock"
    )


async def test_declared_is_accepted(client, address, namespace):
    for make, where in ((RedisDurable, client), (durable_redis.open, address.url)):
        with pytest.warns(DeprecationWarning, match="declared= is deprecated") as caught:
            store = make(where, namespace=namespace, declared=True)
        assert [one.filename for one in caught] == [__file__]
        async with store:
            await store.arrive("w", "input", 1)


@pytest.mark.parametrize("half", [RedisCheckpointer, RedisScheduler, RedisStreamScheduler])
async def test_a_half_on_a_cluster_has_one_partition_unless_it_is_told(shared_redis, half):
    never_connected = RedisCluster.from_url(shared_redis.url)
    with pytest.warns(DeprecationWarning, match="without partitions="):
        assert "partitions=1" in repr(half(never_connected))
    await never_connected.aclose()


async def test_the_former_names_of_methods_and_states_work(durable):
    with pytest.warns(DeprecationWarning, match="is deprecated: use "):  # noqa: PT031
        await durable.scheduler.make_ready("w")
        await durable.scheduler.bury(await durable.scheduler.next_ready(HOUR), "why")
        assert await durable.scheduler.buried("w") == "why"
        assert [one.state for one in await durable.workflows(state="buried")] == ["failed"]


async def test_an_effect_is_refused_whose_key_has_the_arguments_in_the_old_order(client, namespace):
    async with RedisDurable(client, namespace=namespace) as durable:
        checkpointer = durable.checkpointer
        holder = await checkpointer.claim("w", HOUR, HOUR)
        swapped = checkpointer.hash_key("w", "ledger")
        with pytest.raises(Misconfigured, match=r"write hash_key\('w', name='ledger'\)"):
            await checkpointer.transact(holder, "a", LuaEffect(LEDGER, [swapped], ["piano", 1]))
        assert not await client.exists(swapped)
        for key in (checkpointer.hash_key("ledger", "w"), checkpointer.hash_key("w", "w")):
            assert (
                await checkpointer.transact(
                    holder, str(key), LuaEffect(LEDGER, [key], ["piano", 1])
                )
                == 1
            )
