# pyright: reportUnknownMemberType=false, reportUnknownLambdaType=false, reportPrivateUsage=false
# redis-py leaves its **kwargs untyped.
"""Opening by URL, and what a store says of itself."""

import asyncio
import re
from datetime import timedelta
from pathlib import Path

import pytest
from redis.asyncio import Redis
from redis.exceptions import ResponseError

import durable_redis
from durable_conformance.servers import Address, RedisServer, redis
from durable_conformance.servers._redis import Fsync
from durable_core.errors import Misconfigured
from durable_flow.runtime.client import open as open_any
from durable_flow.runtime.client import start
from durable_redis import RedisDurable, RedisScheduler, RedisStreamScheduler

HOUR = timedelta(hours=1)


async def test_a_url_is_enough(shared_redis: Address, namespace: str) -> None:
    """`open` connects, prepares and closes."""
    async with durable_redis.open(shared_redis.url, namespace=namespace, queue="q") as durable:
        assert (await durable.arrive("w", "input", 1)).first
        assert type(durable.scheduler) is RedisScheduler
    async with durable_redis.open(
        shared_redis.url, namespace=namespace, queue="p", stream=True
    ) as durable:
        assert type(durable.scheduler) is RedisStreamScheduler
        assert await durable.checkpointer.load("w") == {"input": 1}


async def test_core_finds_it_by_its_scheme(shared_redis: Address, namespace: str) -> None:
    """`durable_flow.runtime.client.open` knows redis:// once the distribution is installed."""
    async with open_any(shared_redis.url, namespace=namespace) as durable:
        assert (await start(durable, "w", 1)).first


@pytest.mark.parametrize(
    "url",
    [
        "http://x",
        "redis+sentinel://",
        "redis+sentinel://host",
        "redis+sentinel://host/name/x",
        "localhost",
    ],
)
def test_another_url_is_refused(url: str) -> None:
    """The error says what is known, or what the form is."""
    with pytest.raises(Misconfigured, match="redis"):
        durable_redis.open(url)


async def test_what_is_no_client_is_refused() -> None:
    """A URL, a synchronous client and a pool are not what a store takes."""
    import redis as synchronous

    for thing in ("redis://localhost", synchronous.Redis(), Redis().connection_pool):
        with pytest.raises(Misconfigured, match=r"redis\.asyncio"):
            RedisDurable(thing)  # type: ignore[arg-type] # pyright: ignore


async def test_the_clients_stay_the_applications(shared_redis: Address, namespace: str) -> None:
    """A store on the application's client leaves it open, with its other database and its
    decoding.
    """
    async with Redis.from_url(shared_redis.url, db=3, decode_responses=True) as client:
        async with RedisDurable(client, namespace=namespace) as durable:
            await durable.deliver("w", {"é": 1})
        assert await client.ping()
        assert await client.exists(durable._layout.names("w")[0]) == 1


@pytest.mark.parametrize(
    ("appendonly", "fsync", "kill", "cut"),
    [
        (True, "always", "yes", "yes"),
        (True, "everysec", "no", "no"),
        (True, "no", "yes", "no"),
        (False, "always", "no", "no"),
    ],
)
async def test_describe_says_how_far_durable_goes(
    appendonly: bool,
    fsync: Fsync,
    kill: str,
    cut: str,
    namespace: str,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """As the server is configured now, and `unknown` where it may not be asked. [DUR-DESCRIBE]"""
    monkeypatch.setenv("DURABLE_ACCEPT", "volatile-redis")
    with redis(appendonly=appendonly, appendfsync=fsync) as server:
        async with durable_redis.open(server.url, namespace=namespace) as durable:
            said = await durable.describe()
            assert (
                said.product,
                said.survives_kill,
                said.survives_power_cut,
                said.survives_failover,
            ) == (
                server.kind.capitalize(),
                kill,
                cut,
                "no",
            )
            assert said.version == server.version
        server.call(
            "ACL", "SETUSER", "poor", "on", ">secret", "~*", "&*", "+@all", "-config", "-info"
        )
        poor = server.url.replace("redis://", "redis://poor:secret@")
        async with durable_redis.open(poor, namespace=namespace) as durable:
            said = await durable.describe()
            assert (said.version, said.survives_kill, said.survives_power_cut) == (
                "unknown",
                "unknown",
                "unknown",
            )


async def test_a_server_that_refuses_undeclared_keys_is_refused(own_redis: RedisServer) -> None:
    """`begin` picks workflows inside its script: where the server allows only keys that were
    declared, opening says so.
    """
    ours = [
        "~*:layout",
        "~*:queues",
        "~*:q:*",
        "~*:r:*",
        "~*:c:*",
        "~*:l:*",
        "~*:i",
        "~*:f",
        "~*:h",
    ]
    own_redis.call("ACL", "SETUSER", "strict", "on", ">secret", *ours, "&*", "+@all")
    with pytest.raises(ResponseError, match=r"(?i)permission|can.t access"):
        async with durable_redis.open(own_redis.url.replace("redis://", "redis://strict:secret@")):
            pass


@pytest.mark.parametrize("stream", [False, True])
async def test_the_rights_that_the_docs_name_are_enough(
    own_redis: RedisServer, stream: bool
) -> None:
    """Every operation works for the user of `docs/how-to/redis.md`. [ANY-VALID]"""
    page = Path(__file__).parents[3].joinpath("docs/how-to/redis.md").read_text()
    for_all, for_newer = re.findall(r"ACL SETUSER[^`]*", page)
    own_redis.call(*for_all.split())
    if tuple(map(int, own_redis.version.split("."))) >= (7, 2):
        own_redis.call(*for_newer.split())
    async with durable_redis.open(
        own_redis.url.replace("//", "//workflows:password@"), stream=stream
    ) as durable:
        for state in ("due", "running", "waiting", "finished"):
            await durable.arrive("w", state, 1)
            (turn,) = await durable.begin(HOUR, HOUR)
            assert await durable.checkpointer.claim("w", HOUR, HOUR) is None
            await durable.workflows(state=state)
            await durable.pause(turn, None)
        await durable.deliver("w", 1, once="id", asked=True)
        (turn,) = await durable.begin(HOUR, HOUR, worker="me")
        await durable.checkpointer.publish(turn.holder, "s", list(range(600)), keep=1)
        assert len(await durable.checkpointer.published("w")) == 1
        assert await durable.checkpointer.enter(turn.holder, "name", "s", most=1) is None
        await durable.checkpointer.leave(turn.holder, "name", "s")
        await durable.restart(turn, 1)
        assert (
            len(await durable.recent())
            == sum((await durable.counts()).values())
            == len(await durable.workers())
            == 1
        )
        assert await durable.ended(turn.holder.at) == []
        assert await durable.delete("w") == 3  # its input, its life, and the message
        assert await durable.sweep(await durable.scheduler.now()) == 0


async def test_every_end_of_a_process_leaves_the_loop(
    shared_redis: Address, namespace: str
) -> None:
    """A store in each of three event loops, one after the other: each with a client of its own."""

    async def once(number: int) -> None:
        async with durable_redis.open(shared_redis.url, namespace=namespace) as durable:
            await durable.deliver("w", number)

    for number in range(3):
        await asyncio.to_thread(asyncio.run, once(number))
    async with durable_redis.open(shared_redis.url, namespace=namespace) as durable:
        assert list((await durable.checkpointer.load("w")).values()) == [0, 1, 2]
