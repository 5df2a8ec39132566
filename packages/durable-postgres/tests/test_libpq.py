"""What is sent without a cursor: a record that comes alone, and the commit of an effect."""

import asyncio
import os
import select
import signal
from collections.abc import AsyncIterator, Iterator
from datetime import timedelta

import psycopg
import pytest
from psycopg import AsyncConnection, AsyncCursor
from psycopg.rows import TupleRow
from psycopg_pool import AsyncConnectionPool

import durable_postgres
from durable_conformance.proxy import Proxy
from durable_conformance.servers import PostgresServer
from durable_core.contract import Recorded
from durable_postgres import PostgresCheckpointer, PostgresDurable, _connection

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("migrated")]

Pool = AsyncConnectionPool[AsyncConnection[TupleRow]]
Operator = psycopg.Connection[TupleRow]
LONG = timedelta(hours=1)
KILL = (
    "SELECT pg_terminate_backend(pid, 5000) FROM pg_stat_activity WHERE datname = "
    "current_database() AND pid <> pg_backend_pid()"
)


@pytest.fixture
def proxy(url: str) -> Iterator[Proxy]:
    with Proxy(url) as given:
        yield given


@pytest.fixture
async def store(proxy: Proxy) -> AsyncIterator[PostgresCheckpointer]:
    """A store behind the proxy, whose next record is its first without a cursor."""
    pool: Pool = AsyncConnectionPool(proxy.url, min_size=1, open=False)
    async with pool, PostgresDurable.on(pool) as durable:
        await durable.checkpointer.supply("first", "k", 1)
        assert durable.checkpointer.connections.can_record
        yield durable.checkpointer


def own_of(store: PostgresCheckpointer) -> AsyncConnection[TupleRow]:
    own = store.connections._own  # pyright: ignore[reportPrivateUsage]
    assert own is not None
    return own.connection


def hold_loop_until_answered(store: PostgresCheckpointer) -> None:
    assert select.select([own_of(store)], [], [], 20)[0]


async def trips_of_a_record(store: PostgresCheckpointer, proxy: Proxy) -> int:
    """Once the store has recovered."""
    for key in "ab":
        await store.supply("later", key, 1)
    before = proxy.round_trips
    await store.supply("later", "c", 1)
    return proxy.round_trips - before


async def test_a_record_that_is_larger_than_the_buffers(store: PostgresCheckpointer) -> None:
    """It goes out in parts, and comes back in parts."""
    large = "é'\\😀" * 1_000_000
    assert (await store.supply("w", "k", large)).first
    assert await store.supply("w", "k", 1) == Recorded(large, False)


@pytest.mark.parametrize("cut", [True, False], ids=["cut", "silent"])
@pytest.mark.parametrize("part", [b"durable_record", b"piano"], ids=["prepare", "execute"])
async def test_a_record_whose_answer_is_lost(
    store: PostgresCheckpointer,
    proxy: Proxy,
    monkeypatch: pytest.MonkeyPatch,
    part: bytes,
    cut: bool,
) -> None:
    """[ANY-ENDS] [ANY-REPEAT] The store repeats it on a new connection."""
    monkeypatch.setattr(_connection, "ANSWER", 1.0)
    fault = proxy.lose_reply(part, cut=cut)
    assert await store.supply("w", "k", "piano") == Recorded("piano", True)
    assert fault.struck


async def test_a_record_after_its_connection_was_killed(
    store: PostgresCheckpointer, operator: Operator
) -> None:
    """The event loop has had no turn in which to notice it."""
    await store.supply("w", "a", 1)
    operator.execute(KILL)
    assert (await store.supply("w", "b", 2)).first
    assert await store.load("w") == {"a": 1, "b": 2}


async def test_a_record_after_all_statements_were_dropped(
    store: PostgresCheckpointer, proxy: Proxy
) -> None:
    """Its statement is prepared again."""
    await store.supply("w", "a", 1)
    await store.connections.connect()  # it listens no more
    await own_of(store).execute("DEALLOCATE ALL")
    assert await trips_of_a_record(store, proxy) == 1


async def test_the_answer_to_a_cancelled_record_goes_to_nobody_else(
    store: PostgresCheckpointer,
) -> None:
    """Although it is the next thing to be read."""
    await store.supply("w", "a", 1)
    task = asyncio.create_task(store.supply("w", "a", 2))
    await asyncio.sleep(0)
    hold_loop_until_answered(store)
    task.cancel()
    await asyncio.wait((task,))
    assert task.cancelled()
    assert await store.supply("w", "b", 3) == Recorded(3, True)


async def test_a_commit_that_is_cancelled_does_not_land_later(
    store: PostgresCheckpointer, operator: Operator
) -> None:
    """[CKP-TRANSACT-ATOMIC] It waits for a lock when its caller leaves."""
    operator.execute("CREATE TABLE stock (free int UNIQUE DEFERRABLE INITIALLY DEFERRED)")
    holder = await store.claim("w", LONG, LONG)
    assert holder is not None
    waiting = (
        "SELECT 1 FROM pg_locks WHERE NOT granted AND pg_backend_pid() = ANY "
        "(pg_blocking_pids(pid))"
    )

    async def effect(cursor: AsyncCursor[TupleRow]) -> None:
        await cursor.execute("INSERT INTO stock VALUES (1)")

    with operator.transaction(force_rollback=True):
        operator.execute("INSERT INTO stock VALUES (1)")
        task = asyncio.create_task(store.transact(holder, "k", effect))
        while not (await asyncio.to_thread(operator.execute, waiting)).rowcount:
            assert not task.done()
        task.cancel()
        await asyncio.wait((task,))
        assert task.cancelled()
        assert not operator.execute(waiting).rowcount
    assert operator.execute("SELECT free FROM stock").fetchall() == []
    assert await store.load("w") == {}


@pytest.mark.parametrize("loop", ["asyncio", "uvloop"])
def test_a_record_whose_connection_is_reset(
    server: PostgresServer, url: str, operator: Operator, loop: str
) -> None:
    """[ANY-ENDS] The server's process ends with the record unread, so its last words and a reset
    arrive together.
    """

    async def main() -> None:
        async with durable_postgres.open(url) as durable:
            store = durable.checkpointer
            for key in "ab":
                await store.supply("w", key, 1)
            process = own_of(store).info.backend_pid
            if process not in server.pids:
                pytest.skip("the server runs in a container")
            os.kill(process, signal.SIGSTOP)
            task = asyncio.create_task(store.supply("w", "c", "x" * 50_000))
            await asyncio.sleep(0)
            os.kill(process, signal.SIGTERM)
            os.kill(process, signal.SIGCONT)
            operator.execute(KILL)  # which holds the event loop until the process is gone
            assert (await asyncio.wait_for(task, _connection.ANSWER / 2)).first

    pytest.importorskip(loop).run(main())


async def test_a_commit_says_why_the_server_hung_up(
    durable: PostgresDurable, operator: Operator
) -> None:
    """The error has the server's own class."""
    holder = await durable.checkpointer.claim("w", LONG, LONG)
    assert holder is not None

    async def effect(_: object) -> None:
        operator.execute(KILL)

    with pytest.raises(psycopg.errors.AdminShutdown):
        await durable.checkpointer.transact(holder, "k", effect)


@pytest.mark.parametrize("turns", range(4))
async def test_a_record_that_is_cancelled_while_it_prepares(
    store: PostgresCheckpointer, proxy: Proxy, turns: int
) -> None:
    """Later ones take one round trip, whether or not it had heard that its statement is
    prepared.
    """
    task = asyncio.create_task(store.supply("w", "a", 1))
    await asyncio.sleep(0)
    hold_loop_until_answered(store)
    for _ in range(turns):
        await asyncio.sleep(0)
    task.cancel()
    await asyncio.wait((task,))
    assert await trips_of_a_record(store, proxy) == 1
