"""A server that would lose workflows is refused before it gets data."""

import asyncio
import re
import shlex
import shutil
from contextlib import aclosing

import pytest
from redis.asyncio import Redis
from redis.exceptions import ConnectionError as RedisConnectionError

import durable_redis
from durable_conformance import servers
from durable_conformance.servers.fixtures import or_say_so
from durable_core.contract import Finished
from durable_core.errors import Misconfigured
from durable_flow.runtime import Worker, start, status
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


# -------------------------------------------------------------------------------- after an outage


def come_back_with(server, *setting):
    """Is a restart with another configuration, as its clients see it."""
    server.call("CONFIG", "SET", *setting)
    server.call("CLIENT", "KILL", "TYPE", "normal")


def questions(server):
    """Returns how often the server has run INFO, before this call."""
    return int(re.search(r"calls=(\d+)", server.info("commandstats")["cmdstat_info"])[1])


@each_risk
async def test_an_open_store_writes_nothing_until_the_server_is_mended(own_redis, risk):
    name, _ = SETTINGS[risk]
    _, right = own_redis.call("CONFIG", "GET", name)
    async with durable_redis.open(own_redis.url) as store:
        await start(store, "order/0")
        come_back_with(own_redis, *SETTINGS[risk])
        at_opening = await refusal(own_redis.url)
        for value in "short", "long" * 50_000:  # which take different connections
            with pytest.raises(RedisConnectionError) as refused:
                await store.arrive("order/1", "input", value)
            assert str(refused.value) == at_opening

        own_redis.call("CONFIG", "SET", name, right)
        assert (await start(store, "order/1")).first


@pytest.mark.slow
async def test_a_worker_waits_for_a_server_that_has_restarted_without_its_file(caplog):
    async def order(run):
        return "done"

    with or_say_so(servers.redis(appendonly=False)) as server:
        server.call("CONFIG", "SET", "appendonly", "yes")  # but not in its configuration
        async with durable_redis.open(server.url) as store, asyncio.timeout(120):
            working = asyncio.create_task(Worker(store).run({"order": order}))
            server.kill()
            server.start()
            with pytest.raises(RedisConnectionError, match="no append-only file"):
                await start(store, "order/1")
            while "no append-only file" not in caplog.text:  # noqa: ASYNC110
                await asyncio.sleep(0.01)
            assert server.call("DBSIZE") == 0

            server.call("CONFIG", "SET", "appendonly", "yes")
            await start(store, "order/1")
            while await store.result("order/1") is None:  # noqa: ASYNC110
                await asyncio.sleep(0.01)
            assert await store.result("order/1") == Finished("done")
            working.cancel()
            await asyncio.wait([working])


async def test_a_new_connection_is_checked_once(own_redis):
    async with durable_redis.open(own_redis.url) as store:
        come_back_with(own_redis, "appendonly", "yes")
        before = questions(own_redis)
        for wave in range(3):
            await asyncio.gather(*(start(store, f"order/{wave}-{one}") for one in range(5)))
        assert questions(own_redis) - before == 2  # one of them is the test's


async def test_a_server_that_hides_its_settings_works_after_an_outage(own_redis):
    own_redis.call("ACL", "SETUSER", "app", "on", ">secret", "~*", "+@all", "-info", "-config")
    async with durable_redis.open(own_redis.url.replace("//", "//app:secret@")) as store:
        come_back_with(own_redis, "appendonly", "no")
        assert (await start(store, "order/1")).first


async def test_an_accepted_risk_stays_accepted_after_an_outage(own_redis, monkeypatch):
    monkeypatch.setenv("DURABLE_ACCEPT", "volatile-redis")
    async with durable_redis.open(own_redis.url) as store:
        come_back_with(own_redis, "appendonly", "no")
        assert (await start(store, "order/1")).first


@pytest.mark.parametrize("state", [{"loading": "1"}, {"role": "slave"}], ids=["loading", "replica"])
async def test_a_server_that_is_not_ready_is_checked_when_it_is(own_redis, monkeypatch, state):
    """Both have their append-only file off for a while."""
    replies = [{"aof_enabled": "0"}, {**state, "aof_enabled": "0"}]

    async def info(server):
        return replies.pop()

    async with durable_redis.open(own_redis.url) as store:
        monkeypatch.setattr(_risks, "info", info)
        come_back_with(own_redis, "appendonly", "yes")
        with pytest.raises(RedisConnectionError, match="no append-only file"):
            await _two_calls(store)
        assert replies == []


async def _two_calls(store):
    await store.scheduler.now()
    await store.scheduler.now()
