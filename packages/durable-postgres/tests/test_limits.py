"""No call waits without a limit, and the error says for what; no pass loses its workflow to what
others do.

Clauses: [ANY-ENDS]
"""

import asyncio
import multiprocessing
import socket
import threading
from collections.abc import Awaitable, Callable
from contextlib import AbstractAsyncContextManager
from datetime import timedelta

import psycopg
import pytest
from psycopg import AsyncConnection, AsyncCursor
from psycopg.rows import TupleRow
from psycopg_pool import AsyncConnectionPool

from durable_conformance import servers
from durable_conformance.proxy import Proxy
from durable_core.errors import Misconfigured, SchemaMismatch
from durable_postgres import PostgresDurable, _catalog, _connection, _schema, _writer
from durable_postgres import _checkpointer as checkpointer

Pool = AsyncConnectionPool[AsyncConnection[TupleRow]]
MakePool = Callable[..., AbstractAsyncContextManager[Pool]]
NOW = timedelta(0)
LONG = timedelta(hours=1)


def shorten_replies(monkeypatch: pytest.MonkeyPatch) -> None:
    """The server gets so little time to reply that a test can see the limit."""
    monkeypatch.setattr(_connection, "ANSWER", 0.3)
    for module in (checkpointer, _catalog):
        monkeypatch.setattr(module, "READING", 0.3)


def shorten_retries(monkeypatch: pytest.MonkeyPatch) -> None:
    """A call soon gives up on a workflow that is locked."""
    for module in (_connection, _writer):
        monkeypatch.setattr(module, "PATIENCE", 0.3)


def every(durable: PostgresDurable) -> dict[str, Awaitable[object]]:
    """Calls of every kind."""
    return {
        "load": durable.checkpointer.load("w"),
        "supply": durable.checkpointer.supply("w", "k", 1),
        "claim": durable.checkpointer.claim("v", LONG, LONG),
        "arrive": durable.arrive("w", "a", 1),
        "begin": durable.begin(NOW, LONG),
        "result": durable.result("w"),
        "workflows": durable.workflows(),
        "describe": durable.describe(),
    }


@pytest.mark.slow
async def test_limits_a_frozen_server(own: servers.PostgresServer) -> None:
    """[ANY-ENDS] Where the server stands still every call ends with an error; and works again when
    the server does.
    """
    pool: Pool = AsyncConnectionPool(
        own.url,
        min_size=2,
        max_size=4,
        open=False,
        kwargs={"autocommit": True, "connect_timeout": 5},
    )
    async with pool, PostgresDurable.on(pool) as durable:
        await durable.arrive("w", "input", 1)
        with own.paused(), pytest.MonkeyPatch.context() as patch:
            shorten_replies(patch)
            shorten_retries(patch)
            patch.setattr(pool, "timeout", 0.5)
            async with asyncio.timeout(40):
                ends = await asyncio.gather(*every(durable).values(), return_exceptions=True)
            assert all(isinstance(end, psycopg.OperationalError) for end in ends), ends
            assert any("no answer for" in str(end) for end in ends)
        async with asyncio.timeout(40):
            assert (await durable.checkpointer.load("w"))["input"] == 1


@pytest.mark.usefixtures("migrated")
async def test_limits_connections_that_went_silent(
    server: servers.PostgresServer, url: str, make_pool: MakePool
) -> None:
    """[ANY-ENDS] A record and a sign of life go on by themselves on a new connection; other calls
    fail once.
    """
    with Proxy(server.url) as proxy:
        async with (
            make_pool(3, at=url.replace(f":{server.port}/", f":{proxy.port}/")) as pool,
            PostgresDurable.on(pool) as durable,
        ):
            await durable.arrive("w", "input", 1)
            (turn,) = await durable.begin(NOW, LONG)
            proxy.freeze()
            waiting = asyncio.gather(
                durable.checkpointer.record(turn.holder, "k", 1), durable.renew(turn)
            )
            await asyncio.sleep(0.1)
            proxy.cut()
            proxy.thaw()
            async with asyncio.timeout(15):
                recorded, renewed = await waiting
            assert recorded.first
            assert renewed


async def test_limits_a_workflow_that_somebody_holds(
    durable: PostgresDurable, url: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """[ANY-ENDS] Who waits for an open transaction is told so, and by name; nothing was written."""
    holder = await durable.checkpointer.claim("w", LONG, LONG)
    assert holder is not None
    async with await AsyncConnection.connect(url) as application:
        # in another task: a caller's own transaction is refused at once
        await asyncio.create_task(durable.joined(application).arrive("w", "input", 1))
        shorten_retries(monkeypatch)
        for call in (durable.checkpointer.record(holder, "k", 1), durable.deliver("w", "m")):
            with pytest.raises(
                psycopg.errors.LockNotAvailable, match=r"somebody else held the workflow .* of 'w'"
            ):
                await call
        await application.commit()
    assert await durable.checkpointer.load("w") == {"input": 1}


@pytest.mark.usefixtures("migrated")
async def test_limits_effects_that_hold_the_whole_pool(make_pool: MakePool) -> None:
    """[CKP-RENEW-LIVE] Signs of life, records and everything else go on while effects have every
    connection.
    """
    async with make_pool(1) as pool, PostgresDurable.on(pool) as durable:
        await durable.arrive("w", "input", 1)
        (turn,) = await durable.begin(NOW, LONG)

        async def effect(cursor: AsyncCursor[TupleRow]) -> object:
            await cursor.execute("SELECT 1")
            async with asyncio.timeout(10):
                assert await durable.renew(turn)
                await durable.checkpointer.record(turn.holder, "beside", 1)
                await durable.arrive("v", "input", 1)
                return len(await durable.begin(NOW, LONG))

        assert await durable.checkpointer.transact(turn.holder, "k", effect) == 1


async def test_limits_a_client_that_does_not_read_holds_no_lock(
    durable: PostgresDurable, url: str, operator: psycopg.Connection[TupleRow]
) -> None:
    """[DUR-BEGIN] Whatever `begin` gives, it is committed although the worker reads none of it."""
    for number in range(60):
        await durable.arrive(f"w{number}", "input", "x" * 10_000)
    frozen = psycopg.connect(url, autocommit=True)
    begin = b"SELECT * FROM workflow_begin_v1('default', '1 s', '1 h', 250, 16000, '', false)"
    frozen.pgconn.send_query(begin)  # and nothing is ever read
    query = b"SELECT count(*) FROM workflow_claim"
    async with asyncio.timeout(10):
        while operator.execute(query).fetchone() != (60,):  # noqa: ASYNC110 - the server's word
            await asyncio.sleep(0.01)
    async with asyncio.timeout(10):
        assert len(await durable.begin(timedelta(seconds=5), LONG, limit=60)) > 0
    frozen.close()


async def test_claim_back_a_dead_worker_after_the_clock_was_set_back(
    durable: PostgresDurable, operator: psycopg.Connection[TupleRow], make_pool: MakePool
) -> None:
    """[CKP-CLAIM-BACK] What a worker left that died before the server's clock went back by an hour
    is free after its lease.
    """
    async with (
        make_pool(2) as pool,
        PostgresDurable.on(pool, lease=timedelta(milliseconds=200)) as dead,
    ):
        await dead.arrive("w", "input", 1)
        assert await dead.begin(NOW, LONG)
        assert await dead.checkpointer.claim("v", LONG, timedelta(milliseconds=200))
    # To set the clock back is to move what is there into the future.
    operator.execute(
        "UPDATE workflow_claim SET seen = seen + interval '1 h', until = until + interval '1 h'"
    )
    operator.execute(
        "UPDATE workflow_queue SET seen = seen + interval '1 h', look = look + interval '1 h', "
        "due = due + interval '1 h'"
    )
    assert await durable.checkpointer.claim("v", LONG, LONG) is None  # met for the first time
    async with asyncio.timeout(10):
        (turn,) = await durable.begin(LONG, LONG)
        assert turn.holder.workflow == "w"
        while await durable.checkpointer.claim("v", LONG, LONG) is None:  # noqa: ASYNC110 - the store's clock
            await asyncio.sleep(0.05)


@pytest.mark.filterwarnings("ignore:.*multi-threaded:DeprecationWarning")
async def test_home_another_thread_and_a_fork(durable: PostgresDurable) -> None:
    """[ANY-HOME] From another event loop, thread or process every call is refused at once, and the
    store goes on here.
    """
    said: list[object] = []

    def elsewhere() -> None:
        async def main() -> None:
            for call in every(durable).values():
                try:
                    await call
                except Misconfigured as error:
                    said.append(error)

        asyncio.run(main())

    thread = threading.Thread(target=elsewhere)
    thread.start()
    await asyncio.to_thread(thread.join, 10)
    assert len(said) == len(every_name())
    mine, theirs = socket.socketpair()

    def forked() -> None:
        said.clear()
        elsewhere()
        theirs.send(bytes([len(said)]))

    child = multiprocessing.get_context("fork").Process(target=forked)
    child.start()
    assert await asyncio.to_thread(mine.recv, 1) == bytes([len(every_name())])
    await asyncio.to_thread(child.join, 10)
    mine.close()
    theirs.close()
    assert (await durable.arrive("w", "input", 1)).first


def every_name() -> tuple[str, ...]:
    return ("load", "supply", "claim", "arrive", "begin", "result", "workflows", "describe")


async def test_limits_opening_without_an_answer(
    url: str, make_pool: MakePool, monkeypatch: pytest.MonkeyPatch
) -> None:
    """[ANY-ENDS] The connection goes silent while the store checks its schema."""
    monkeypatch.setattr(_schema, "READING", 0.3)
    with Proxy(url) as proxy:
        proxy.lose_reply(b"has_table_privilege", cut=False)
        async with asyncio.timeout(20), make_pool(at=proxy.url) as pool:
            with pytest.raises(
                psycopg.OperationalError, match=r"no answer .*the check of the schema"
            ):
                await PostgresDurable.on(pool).__aenter__()


@pytest.mark.slow
async def test_limits_opening_a_locked_schema(
    durable: PostgresDurable,
    operator: psycopg.Connection[TupleRow],
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """[ANY-ENDS] The error names the open transaction."""
    monkeypatch.setattr(_schema, "PATIENCE", 0.3)
    with operator.transaction():
        operator.execute("LOCK workflow_schema")
        with pytest.raises(SchemaMismatch, match="a transaction that is open"):
            await asyncio.wait_for(durable.prepare(), 20)
