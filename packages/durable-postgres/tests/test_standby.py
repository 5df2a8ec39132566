"""A hot standby that follows: it is read, never written, and once it takes over the same pool goes
on there.
"""

import asyncio
from collections.abc import AsyncGenerator, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager, suppress
from datetime import timedelta

import psycopg
import pytest
from psycopg import AsyncConnection, AsyncCursor
from psycopg.rows import TupleRow
from psycopg_pool import AsyncConnectionPool, PoolTimeout

import durable_postgres
from durable_conformance import servers
from durable_conformance.proxy import Proxy
from durable_core.contract import Finished, Turn
from durable_core.errors import Fenced
from durable_flow.runtime.client import result, start
from durable_flow.runtime.run import Run
from durable_flow.runtime.worker import Worker
from durable_postgres import PostgresDurable, SqlEffect, _lost_server

NOW = timedelta(0)
LONG = timedelta(hours=1)
LOST = (psycopg.OperationalError, psycopg.InterfaceError, PoolTimeout)
LEASE = timedelta(seconds=2)

Open = Callable[[str], AbstractAsyncContextManager[PostgresDurable]]

# A paused server answers nothing, like a lost machine, so its clients wait for their timeouts.
killed_or_silent = pytest.mark.parametrize(
    "is_silent",
    [
        pytest.param(False, id="killed", marks=pytest.mark.slow),
        pytest.param(True, id="silent", marks=pytest.mark.slow),
    ],
)


@asynccontextmanager
async def opened(url: str) -> AsyncGenerator[PostgresDurable]:
    pool: AsyncConnectionPool[AsyncConnection[TupleRow]] = AsyncConnectionPool(
        url,
        min_size=1,
        max_size=4,
        open=False,
        timeout=20,
        reconnect_timeout=60,
        kwargs={"autocommit": True, "connect_timeout": 5},
    )
    async with pool, PostgresDurable.on(pool, lease=LEASE) as durable:
        yield durable


def opened_by_url(url: str) -> AbstractAsyncContextManager[PostgresDurable]:
    return durable_postgres.open(url, lease=LEASE)


def url_of(primary: servers.PostgresServer, standby: servers.PostgresServer) -> str:
    hosts = f"127.0.0.1:{primary.port},127.0.0.1:{standby.port}"
    return f"postgresql://postgres@{hosts}/postgres?target_session_attrs=read-write"


def inserting(workflow: str) -> SqlEffect:
    async def applied(cursor: AsyncCursor[TupleRow]) -> int:
        await cursor.execute("INSERT INTO mine VALUES (%s)", (workflow,))
        return 1

    return applied


async def body(run: Run[SqlEffect]) -> str:
    for number in range(3):
        await run.transact(f"effect {number}", inserting(run.workflow), int)
    return "done"


@pytest.mark.slow
@pytest.mark.parametrize(("open_store", "is_silent"), [(opened, False), (opened_by_url, True)])
async def test_a_standby_is_read_and_takes_over(open_store: Open, is_silent: bool) -> None:
    """Reads are answered on the standby and every write fails with the server's word; after a
    failover that lost nothing (the commits waited for the standby) a worker on the same pool ends
    its work, each effect once.
    """
    with servers.postgres() as primary:
        async with opened(primary.url) as durable:
            await durable.arrive("w", "input", 1)
            primary.query("CREATE TABLE mine (workflow text)")
        with servers.postgres_standby(primary) as standby:
            await read_only(standby.url)
            await fails_over(primary, standby, open_store, is_silent)


async def read_only(url: str) -> None:
    """What a standby is good for."""
    async with opened(url) as durable:
        assert await durable.checkpointer.load("w") == {"input": 1}
        assert list(await durable.checkpointer.history("w")) == ["input"]
        assert await durable.result("w") is None
        assert [listed.workflow for listed in await durable.workflows()] == ["w"]
        for call in (
            durable.arrive("w", "k", 1),
            durable.begin(NOW, LONG),
            durable.begin(LONG, LONG),
            durable.checkpointer.claim("w", LONG, LONG),
        ):
            with pytest.raises(psycopg.errors.ReadOnlySqlTransaction):
                await call


async def fails_over(
    primary: servers.PostgresServer,
    standby: servers.PostgresServer,
    open_store: Open,
    is_silent: bool,
) -> None:
    """The primary is lost in the middle of some work, and the standby promoted."""
    async with open_store(url_of(primary, standby)) as durable, asyncio.TaskGroup() as group:
        for number in range(60):
            await start(durable, f"job/{number}")
        working = group.create_task(Worker(durable, limit=8).run({"job": body}))
        async with asyncio.timeout(60):
            while len(effects(primary)) < 40:  # noqa: ASYNC110 - the server's word
                await asyncio.sleep(0.005)
        await asyncio.to_thread(primary.pause if is_silent else primary.kill)
        standby.query("SELECT pg_promote()")
        ended = list[object]()
        async with asyncio.timeout(90):
            while len(ended) < 60:
                try:
                    if (outcome := await durable.result(f"job/{len(ended)}")) is not None:
                        ended.append(outcome)
                        continue
                except LOST:
                    pass
                await asyncio.sleep(0.05)
        working.cancel()
    assert ended == [Finished("done")] * 60
    assert sorted(effects(standby)) == sorted(
        f"job/{number}" for number in range(60) for _ in range(3)
    )


@killed_or_silent
async def test_a_step_does_not_wait_for_a_lost_primary(is_silent: bool) -> None:
    """Its statement has no timeout, and the heartbeats go on at the new primary."""
    with servers.postgres() as primary, servers.postgres_standby(primary) as standby:
        primary.query("CREATE TABLE mine (workflow text)")

        async def effect(cursor: AsyncCursor[TupleRow]) -> object:
            if cursor.connection.info.port == primary.port:
                await asyncio.to_thread(primary.pause if is_silent else primary.kill)
                await asyncio.to_thread(standby.query, "SELECT pg_promote()")
            return await inserting("job/1")(cursor)

        async def job(run: Run[SqlEffect]) -> int:
            return await run.transact("effect", effect, int)

        async with durable_postgres.open(url_of(primary, standby)) as store:
            await start(store, "job/1")
            async with Worker(store).running({"job": job}), asyncio.timeout(120):
                while not effects(standby):  # noqa: ASYNC110 - the server's word
                    await asyncio.sleep(0.2)
        assert effects(standby) == ["job/1"]


async def test_a_slow_statement_outlasts_the_checks_for_a_failover(
    durable: PostgresDurable, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def effect(cursor: AsyncCursor[TupleRow]) -> int:
        await cursor.execute("SELECT pg_sleep(0.3)")
        return 1

    monkeypatch.setattr(_lost_server, "_INTERVAL", 0.02)
    await start(durable, "job/1")
    (turn,) = await durable.begin(NOW, LONG)
    assert await durable.checkpointer.transact(turn.holder, "slow", effect) == 1


@killed_or_silent
async def test_a_standby_takes_over_without_the_last_writes(is_silent: bool) -> None:
    """[CKP-CLAIM-RISING] [CKP-RECORD-FENCED] [CKP-TRANSACT-ONCE] A claim and an effect are lost.
    The lost token is not given out again, its worker is fenced, and the workflow goes on from what
    is left.
    """
    with (
        servers.postgres() as primary,
        servers.postgres_standby(primary) as standby,
        Proxy(primary.url) as address,
    ):
        primary.query("CREATE TABLE mine (workflow text)")
        async with opened(address.url) as durable:
            store = durable.checkpointer
            await start(durable, "job/1")
            (kept,) = await durable.begin(NOW, LONG)
            await store.transact(kept.holder, "effect 0", inserting("job/1"))
            replicated = await store.load("job/1")

            primary.query("ALTER SYSTEM RESET synchronous_standby_names")
            primary.query("SELECT pg_reload_conf()")
            standby.stop()
            await durable.hand_back(kept, NOW)
            (lost,) = await durable.begin(LONG, LONG)
            await store.transact(lost.holder, "effect 1", inserting("job/1"))
            await asyncio.to_thread(primary.pause if is_silent else primary.kill)
            standby.start()
            standby.query("SELECT pg_promote()")
            address.forward(standby.url, cut=not is_silent)
            with suppress(psycopg.OperationalError):  # a call may meet the silence first
                await durable.scheduler.now()

            assert await store.load("job/1") == replicated
            await is_fenced(durable, lost)  # its token is higher than any that this server knows
            (new,) = await durable.begin(LONG, LONG)
            assert new.holder.token > lost.holder.token
            for stale in (kept, lost):
                await is_fenced(durable, stale)
            await durable.hand_back(new, NOW)
            async with Worker(durable).running({"job": body}):
                assert await result(durable, "job/1", str, wait=LONG) == Finished("done")
        assert effects(standby) == ["job/1"] * 3


async def is_fenced(durable: PostgresDurable, turn: Turn) -> None:
    """Checks that the turn can neither write nor renew its claim."""
    with pytest.raises(Fenced):
        await durable.checkpointer.record(turn.holder, "stale", 1)
    with pytest.raises(Fenced):
        await durable.checkpointer.transact(turn.holder, "stale", inserting("stale"))
    with pytest.raises(Fenced):
        await durable.finish(turn, "stale")
    assert await durable.renew(turn) is None


def effects(server: servers.PostgresServer) -> list[str]:
    return [str(row[0]) for row in server.query("SELECT workflow FROM mine")]
