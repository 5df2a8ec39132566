# pyright: reportUnknownMemberType=false, reportPrivateUsage=false
# redis-py leaves its **kwargs untyped.
"""Every call ends, with an answer or with an error, whatever the connection, the client or the
server does.

Clauses: [ANY-ENDS]
"""

import asyncio
import logging
from collections.abc import AsyncIterator
from contextlib import aclosing, suppress
from datetime import timedelta
from urllib.parse import urlsplit

import pytest
from redis.asyncio import Redis
from redis.credentials import CredentialProvider
from redis.exceptions import ConnectionError as RedisConnectionError
from redis.exceptions import RedisError

from durable_conformance.proxy import Proxy
from durable_conformance.servers import Address, RedisServer
from durable_core.contract import Turn
from durable_redis import RedisDurable, _server, open
from durable_redis._connection import Route, SharedConnection, packed

HOUR = timedelta(hours=1)
NOW = timedelta(0)


@pytest.fixture
async def impatient(own_redis: RedisServer) -> AsyncIterator[RedisDurable]:
    """A store that soon counts a silent connection as lost."""
    async with open(own_redis.url + "?socket_timeout=0.3", lease=timedelta(seconds=30)) as durable:
        yield durable


@pytest.mark.parametrize("when", ["while it is idle", "as soon as it is there"])
async def test_a_connection_that_the_server_closed_says_so_at_once(
    own_redis: RedisServer, monkeypatch: pytest.MonkeyPatch, when: str
) -> None:
    """Whoever listened there would else hear of no workflow until much later. [SCH-NEXT-WAIT]"""
    async with Redis.from_url(own_redis.url) as admin:
        made = admin.connection_pool.make_connection()  # type: ignore[no-untyped-call]
        connect = made.connect

        async def connect_and_lose() -> None:
            await connect()
            await admin.client_kill_filter(_type="normal", skipme=True)
            while made._reader is not None and not made._reader.at_eof():  # noqa: ASYNC110 - a stream tells nobody
                await asyncio.sleep(0)

        if when == "as soon as it is there":
            monkeypatch.setattr(made, "connect", connect_and_lose)
        connection = SharedConnection(Route(made))
        async with asyncio.timeout(4):
            if when == "while it is idle":
                assert await connection.send(packed("PING")) == b"PONG"
                await admin.client_kill_filter(_type="normal", skipme=True)
                await asyncio.wait((connection._task,))
            with pytest.raises(RedisConnectionError):
                await connection.send(packed("PING"))


async def test_every_call_ends_while_the_server_is_frozen(
    own_redis: RedisServer, impatient: RedisDurable
) -> None:
    """Each raises within the documented time, and the same store goes on when the server does."""
    await impatient.arrive("w", "input", 1)
    (turn,) = await impatient.begin(NOW, HOUR)
    store, scheduler = impatient.checkpointer, impatient.scheduler
    with own_redis.paused(), pytest.MonkeyPatch.context() as patch:
        patch.setattr(_server, "PATIENCE", 0.5)
        calls = (
            *(
                store.load("w"),
                store.record(turn.holder, "k", 1),
                store.claim("v", HOUR, HOUR),
                store.renew(turn.holder, HOUR),
            ),
            *(
                impatient.begin(HOUR, HOUR),
                impatient.renew(turn),
                impatient.deliver("w", 1),
                impatient.result("w"),
            ),
            *(
                scheduler.next_delivery(HOUR),
                scheduler.now(),
                impatient.workflows(),
                impatient.arrive("w", "large", "x" * 100_000),
            ),
        )
        async with asyncio.timeout(5):
            ended = await asyncio.gather(*calls, return_exceptions=True)
    assert [type(one).__name__ for one in ended] == ["TimeoutError"] * len(calls)
    assert (await store.record(turn.holder, "after", 1)).first


async def test_a_write_that_waits_for_replicas_ends_when_the_store_is_closed(
    shared_redis: Address, namespace: str
) -> None:
    """Whoever is left gets an error."""
    durable = open(shared_redis.url, namespace=namespace, replicas=1)  # there is none
    calls = [
        asyncio.create_task(durable.checkpointer.supply("w", f"k{number}", 1))
        for number in range(3)
    ]
    await asyncio.sleep(0.2)
    await durable.aclose()
    for call in calls:
        with pytest.raises(RedisConnectionError, match="closed"):
            async with asyncio.timeout(30):
                await call


async def test_a_store_can_be_closed_while_it_connects(
    shared_redis: Address, namespace: str
) -> None:
    """Closing ends after each turn of the event loop, also where redis-py loses a cancellation."""
    for turns in range(1, 40):
        durable = open(shared_redis.url + "?socket_timeout=60", namespace=namespace)
        call = asyncio.create_task(durable.checkpointer.load("w"))
        for _ in range(turns):
            await asyncio.sleep(0)
        async with asyncio.timeout(30):
            await durable.aclose()
            with suppress(RedisConnectionError):
                await call


async def test_a_program_can_end_while_its_store_connects(
    shared_redis: Address, namespace: str
) -> None:
    """`asyncio.run` cancels each task that is left once, and waits for it without a limit."""
    for turns in range(1, 40):
        others = asyncio.all_tasks()
        durable = open(shared_redis.url + "?socket_timeout=60", namespace=namespace)
        async with aclosing(durable):
            call = asyncio.create_task(durable.checkpointer.load("w"))
            for _ in range(turns):
                await asyncio.sleep(0)
            tasks = {call, *asyncio.all_tasks()} - others
            for task in tasks:
                task.cancel()
            _, left = await asyncio.wait(tasks, timeout=30)
            assert not left


async def test_silence_after_the_reply_and_before_the_confirmation(
    own_redis: RedisServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The reply to a write is there, the one to WAIT is lost: an error."""
    monkeypatch.setattr(_server, "PATIENCE", 0.2)
    with Proxy(own_redis.url) as proxy:
        async with open(
            proxy.url + "?socket_timeout=0.3", replicas=1, lease=timedelta(seconds=2)
        ) as durable:
            call = asyncio.create_task(durable.checkpointer.supply("w", "k", 1))
            await asyncio.sleep(0.2)
            proxy.freeze()
            with pytest.raises(RedisError):
                async with asyncio.timeout(8):
                    await call


class Tokens(CredentialProvider):
    """A service that gives out passwords, and that can be away."""

    away = False

    def get_credentials(self) -> tuple[str, str]:
        if self.away:
            raise RuntimeError("503: no token for secret")
        return "default", "secret"

    async def get_credentials_async(self) -> tuple[str, str]:
        return self.get_credentials()


async def test_no_credentials_for_a_moment(
    own_redis: RedisServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A client that cannot connect for a reason of its own is asked again, and then its error is
    told without its text.
    """
    own_redis.call("CONFIG", "SET", "requirepass", "secret")
    address, tokens = urlsplit(own_redis.url), Tokens()
    async with Redis(
        host=address.hostname or "", port=address.port or 0, credential_provider=tokens
    ) as client:
        async with RedisDurable(client) as durable:
            await durable.arrive("w", "input", 1)
            tokens.away = True
            monkeypatch.setattr(_server, "PATIENCE", 0.5)
            await durable._server._connections["", "short"].aclose()
            with pytest.raises(
                RedisConnectionError, match="the client cannot connect: RuntimeError"
            ) as refused:
                await durable.arrive("w", "k", 1)
            assert "secret" not in f"{refused.value!r} {durable!r} {durable._server!r}"
            monkeypatch.undo()
            call = asyncio.create_task(durable.arrive("w", "k", 1))
            await asyncio.sleep(0.1)
            tokens.away = False
            assert (await call).first


async def test_signs_of_life_share_a_connection(own_redis: RedisServer) -> None:
    """However many turns renew at once, the store has one connection for short calls, one for long
    ones and one that waits.
    """
    async with open(own_redis.url) as durable:
        async with asyncio.TaskGroup() as group:
            for number in range(200):
                group.create_task(durable.arrive(f"w{number}", "input", 1))
        turns = list[Turn]()
        while len(turns) < 200:
            turns += await durable.begin(NOW, HOUR, limit=100)
        assert None not in await asyncio.gather(*map(durable.renew, turns))
        assert await durable.begin(timedelta(milliseconds=10), HOUR) == []
        assert int(own_redis.info("clients")["connected_clients"]) <= 4  # and the one that asks


async def test_a_partition_that_gives_errors_is_in_the_log(
    client: Redis, namespace: str, caplog: pytest.LogCaptureFixture
) -> None:
    """The workflows of the others run, and somebody is told why these do not."""
    async with RedisDurable(client, namespace=namespace, partitions=2) as durable:
        names = {
            place: next(
                f"w{n}" for n in range(99) if durable._layout.partition_of(f"w{n}") == place
            )
            for place in (0, 1)
        }
        # a right that is missing does the same
        await client.set(durable._layout.names(names[0])[8], "broken")
        await durable.arrive(names[1], "input", 1)
        with caplog.at_level(logging.WARNING):
            assert [turn.holder.workflow for turn in await durable.begin(HOUR, HOUR)] == [names[1]]
            assert await durable.begin(timedelta(milliseconds=50), HOUR) == []
    assert "no workflow of partition 0 of 2 can run: ResponseError: WRONGTYPE" in caplog.text
