"""A server that would lose workflows is refused before it gets data."""

import asyncio
import re
import shlex
import shutil
from contextlib import aclosing

import pytest
from redis.asyncio import Redis

import durable_redis
from durable_conformance import servers
from durable_conformance.servers.fixtures import or_say_so
from durable_core import start, status
from durable_core.errors import Misconfigured
from durable_redis import RedisCheckpointer, RedisDurable, RedisScheduler, _risks

SETTINGS = {
    "volatile-redis": ("appendonly", "no"),
    "evictions": ("maxmemory-policy", "allkeys-lru"),
}
each_risk = pytest.mark.parametrize("risk", SETTINGS)


@pytest.fixture(autouse=True)
def nothing_is_accepted(monkeypatch):
    monkeypatch.delenv("DURABLE_ACCEPT", raising=False)


async def started(url, **options):
    async with durable_redis.open(url, **options) as store:
        return (await start(store, "order/1")).first


async def refusal(url, **options):
    with pytest.raises(Misconfigured) as refused:
        await started(url, **options)
    return str(refused.value)


@each_risk
async def test_the_refusal_has_the_command_that_mends_it(own_redis, risk):
    own_redis.call("CONFIG", "SET", *SETTINGS[risk])
    said = await refusal(own_redis.url)
    assert own_redis.call("DBSIZE") == 0
    assert said.endswith(f"DURABLE_ACCEPT={risk}")

    command = re.search(rf"`redis-cli -h 127.0.0.1 -p {own_redis.port} (.*?)`", said)[1]
    own_redis.call(*shlex.split(command))
    assert await started(own_redis.url)


@each_risk
async def test_only_its_own_name_accepts_a_risk(own_redis, monkeypatch, risk):
    own_redis.call("CONFIG", "SET", *SETTINGS[risk])
    monkeypatch.setenv("DURABLE_ACCEPT", ",".join(SETTINGS.keys() - {risk}))
    assert risk in await refusal(own_redis.url)
    monkeypatch.setenv("DURABLE_ACCEPT", risk)
    assert await started(own_redis.url)


@each_risk
async def test_a_store_or_a_half_that_nobody_opens_is_refused_at_its_first_call(own_redis, risk):
    own_redis.call("CONFIG", "SET", *SETTINGS[risk])
    calls = {
        RedisDurable: lambda store: store.arrive("w", "input", 1),
        RedisCheckpointer: lambda half: half.supply("w", "input", 1),
        RedisScheduler: lambda half: half.make_due("w"),
    }
    async with Redis.from_url(own_redis.url) as client:
        for kind, call in calls.items():
            async with aclosing(kind(client)) as made:
                with pytest.raises(Misconfigured, match=risk):
                    await call(made)
    assert own_redis.call("DBSIZE") == 0


@each_risk
@pytest.mark.parametrize("denied", ["-info", "-config"])
async def test_one_of_info_and_config_is_enough(own_redis, risk, denied):
    own_redis.call("CONFIG", "SET", *SETTINGS[risk])
    own_redis.call("ACL", "SETUSER", "app", "on", ">secret", "~*", "+@all", denied)
    assert risk in await refusal(own_redis.url.replace("//", "//app:secret@"))


async def test_a_server_that_is_loading_its_file_is_not_taken_for_volatile(own_redis, monkeypatch):
    """Redis turns its append-only file off while it reads it."""
    loading = [{"loading": "1", "aof_enabled": "0"}]
    info = _risks.info

    async def first_loading(server, *, key):
        return loading.pop() if loading else await info(server, key=key)

    monkeypatch.setattr(_risks, "info", first_loading)
    assert await started(own_redis.url)


async def test_the_advice_keeps_the_workflows_of_a_server_that_has_some(tmp_path, monkeypatch):
    with or_say_so(servers.redis(appendonly=False, folder=tmp_path)) as plain:
        with monkeypatch.context() as earlier:
            earlier.setenv("DURABLE_ACCEPT", "volatile-redis")
            await started(plain.url)
        said = await refusal(plain.url)
        steps = ["first copy", "CONFIG SET appendonly yes", "aof_base_size", "--appendonly yes"]
        assert sorted(steps, key=said.index) == steps

        plain.call("CONFIG", "SET", "appendonly", "yes")
        async with asyncio.timeout(60):
            while plain.info("persistence")["aof_base_size"] == "0":  # noqa: ASYNC110
                await asyncio.sleep(0.01)
        plain.kill()
        (files,) = tmp_path.iterdir()
        with servers.redis(folder=tmp_path) as restarted:  # which has `appendonly yes`
            restarted.kill()
            (home,) = set(tmp_path.iterdir()) - {files}
            shutil.rmtree(home)
            shutil.copytree(files, home)
            restarted.start()
            async with durable_redis.open(restarted.url) as store:
                assert await status(store, "order/1") is not None


@pytest.mark.slow
async def test_each_node_of_a_cluster_that_has_a_partition_is_checked():
    with or_say_so(servers.redis_cluster(masters=2, replicas=0)) as cluster:
        url = cluster.url.replace("redis://", "redis+cluster://")
        for node in cluster.nodes:
            node.call("CONFIG", "SET", "appendonly", "no")
            assert "redis-cli --cluster call" in await refusal(url, partitions=16)
            node.call("CONFIG", "SET", "appendonly", "yes")
        assert await started(url, partitions=16)
