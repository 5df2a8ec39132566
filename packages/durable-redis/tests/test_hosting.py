"""Servers that are set up as in production, and URLs as people type them."""

import re
from datetime import timedelta
from importlib.resources import files
from pathlib import Path

import pytest
from redis.asyncio import Redis
from redis.asyncio.connection import Connection
from redis.exceptions import AuthenticationError, OutOfMemoryError, ReadOnlyError

import durable_core
import durable_flow.runtime
import durable_redis
from durable_conformance import servers
from durable_core.errors import Misconfigured
from durable_redis import RedisDurable, _connection, _server

HOUR = timedelta(hours=1)
PAGE = Path(__file__).parents[3] / "docs/how-to/redis.md"


async def verdicts(store, word):
    return [verdict for verdict, said in await store.diagnose() if word in said]


async def test_eviction_is_unknown_where_it_cannot_be_seen(own_redis):
    own_redis.call("ACL", "SETUSER", "app", "on", ">secret", "~{durable*", "+@all", "-@dangerous")
    async with (
        durable_redis.open(own_redis.url) as seeing,
        durable_redis.open(own_redis.url.replace("//", "//app:secret@")) as blind,
    ):
        assert {verdict for verdict, _ in await seeing.diagnose()} == {"good"}
        own_redis.call("CONFIG", "SET", "maxmemory-policy", "allkeys-lru")
        assert await verdicts(seeing, "evict") == ["bad"]
        assert {verdict for verdict, _ in await blind.diagnose()} == {"unknown"}
        assert await verdicts(blind, "evict") == ["unknown"]


async def test_a_full_server_is_reported(own_redis):
    async with durable_redis.open(own_redis.url) as store:
        own_redis.call("CONFIG", "SET", "maxmemory", 100_000)
        assert await verdicts(store, "raise it") == ["bad"]


async def test_a_store_opens_on_a_full_server_and_can_make_room(own_redis):
    async with durable_redis.open(own_redis.url) as store:
        await store.arrive("w", "input", 1)
        (turn,) = await store.begin(timedelta(0), HOUR)
        await store.finish(turn, "done")
    own_redis.call("CONFIG", "SET", "maxmemory", 100_000)

    async with durable_redis.open(own_redis.url) as store:
        assert await verdicts(store, "raise it") == ["bad"]
        assert await store.sweep(turn.holder.at + HOUR) == 1
    with pytest.raises(Misconfigured, match="partitions 1"):
        async with durable_redis.open(own_redis.url, partitions=2):
            pass
    with pytest.raises(OutOfMemoryError):
        async with durable_redis.open(own_redis.url, namespace="new"):
            pass


async def test_a_replica_is_reported(own_redis, monkeypatch):
    """By a store that is open, and when one is opened."""
    monkeypatch.setattr(_server, "PATIENCE", 0.0)
    with servers.redis() as primary:
        async with durable_redis.open(own_redis.url) as store:
            own_redis.call("REPLICAOF", "127.0.0.1", primary.port)
            assert await verdicts(store, "read-only replica") == ["bad"]
        with pytest.raises(Misconfigured, match="read-only replica") as refused:
            async with durable_redis.open(own_redis.url):
                pass
    assert isinstance(refused.value, ReadOnlyError)


@pytest.mark.slow
async def test_a_plain_url_to_a_cluster_points_to_the_right_one():
    """The node that has the slot works, with a warning."""
    with servers.redis_cluster(masters=2, replicas=0) as cluster:
        owner = cluster.owner("{durable}")
        (other,) = [node for node in cluster.nodes if node is not owner]
        with pytest.raises(Misconfigured, match=r"redis\+cluster://"):
            async with durable_redis.open(other.url):
                pass
        async with durable_redis.open(owner.url) as store:
            assert await verdicts(store, "redis+cluster://") == ["warning"]
        url = owner.url.replace("redis", "redis+cluster")
        async with durable_redis.open(url, partitions=1) as store:
            assert {verdict for verdict, _ in await store.diagnose()} == {"good"}


@pytest.mark.slow
async def test_sentinels_with_a_password():
    with servers.sentinel(down_after_ms=30_000) as watched:
        for sentinel in watched.sentinels:
            sentinel.call("ACL", "SETUSER", "default", ">p@ss")
        hosts = ",".join(f"{host}:{port}" for host, port in watched.addresses)
        url = f"redis+sentinel://{hosts}/{watched.name}/0"
        for options in (
            "sentinel_password=p%40ss",
            "sentinel_username=default&sentinel_password=p%40ss",
        ):
            async with durable_core.open(f"{url}?{options}") as store:
                assert (await durable_flow.runtime.start(store, "order/1", "piano")).first
        for options in ("", "?sentinel_password=wrong"):
            with pytest.raises(AuthenticationError, match="sentinel_password=") as refused:
                async with durable_core.open(url + options):
                    pass
            assert "=wrong" not in str(refused.value)


@pytest.mark.parametrize("option", ["sentinel_pasword=x", "sentinel_ssl=perhaps"])
def test_a_wrong_option_of_sentinels_is_refused(option):
    with pytest.raises(Misconfigured, match=option.partition("=")[0]):
        durable_redis.open(f"redis+sentinel://localhost/primary?{option}")


async def test_a_socket_and_other_spellings(tmp_path_factory):
    socket = tmp_path_factory.mktemp("s") / "redis.sock"
    with servers.redis(config={"unixsocket": str(socket)}) as server:
        async with durable_core.open(f"unix://{socket}") as store:
            await durable_flow.runtime.start(store, "order/1", "piano")
        for url in (f" REDIS://127.0.0.1:{server.port}/0 \n", f"redis+unix://{socket} "):
            async with durable_redis.open(url) as store:
                assert len(await store.workflows()) == 1


async def test_a_redis_py_that_hides_its_stream_is_named(shared_redis):
    class Renamed(Connection):
        async def connect(self):
            await super().connect()
            self._writer.close()
            self._writer = self._reader = None

    async with Redis.from_url(shared_redis.url, connection_class=Renamed) as client:
        store = RedisDurable(client)
        with pytest.raises(Misconfigured, match=r"Renamed of redis-py \d"):
            await store.prepare()
        await store.aclose()


def test_an_error_inside_a_script_of_redis_6_has_its_class():
    """So that a failover is waited for there too."""
    wrapped = (
        "ERR Error running script (call to f_4c): @user_script:6: @user_script: 6: -READONLY No."
    )
    assert isinstance(_connection._error(wrapped), ReadOnlyError)


def test_the_documented_acl_has_every_command_of_the_scripts():
    lua = files("durable_redis") / "lua"
    scripts = [
        one for folder in (lua, lua / "include") for one in folder.iterdir() if one.is_file()
    ]
    text = "".join(script.read_text() for script in scripts)
    used = {name.lower() for name in re.findall(r"redis\.p?call\('(\w+)'", text)}
    command = PAGE.read_text().partition("ACL SETUSER")[2].partition("```")[0]
    assert used - set(re.findall(r"\+(\w+)", command)) == set()
