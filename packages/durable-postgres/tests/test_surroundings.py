"""What applications, operators and senders do around the store, and what must not come of it."""

import asyncio
from collections.abc import Callable
from contextlib import AbstractAsyncContextManager
from datetime import timedelta

import psycopg
import pytest
from psycopg import AsyncConnection, AsyncCursor
from psycopg.rows import TupleRow
from psycopg_pool import AsyncConnectionPool

from durable_core.contract import Pass
from durable_core.errors import Fenced
from durable_postgres import PostgresDurable

Pool = AsyncConnectionPool[AsyncConnection[TupleRow]]
Operator = psycopg.Connection[TupleRow]
Cursor = AsyncCursor[TupleRow]
NOW = timedelta(0)
LONG = timedelta(hours=1)


async def claimed(durable: PostgresDurable, alive: timedelta = LONG) -> Pass:
    holder = await durable.checkpointer.claim("w", LONG, alive)
    assert holder is not None
    return holder


def stocked(operator: Operator) -> int:
    """How many rows effects have written."""
    return len(operator.execute("SELECT FROM stock").fetchall())


async def test_transact_fenced_where_no_trigger_fires(
    durable: PostgresDurable, operator: Operator
) -> None:
    """[CKP-TRANSACT-FENCED] As after `pg_restore --disable-triggers`: an effect whose pass was
    superseded is undone.
    """
    operator.execute("CREATE TABLE stock (free int)")
    operator.execute("ALTER TABLE workflow_guard DISABLE TRIGGER ALL")
    old = await claimed(durable, timedelta(milliseconds=1))

    async def effect(cursor: Cursor) -> None:
        await cursor.execute("INSERT INTO stock VALUES (1)")
        await claimed(durable)  # the claim of the first pass has lapsed

    with pytest.raises(Fenced):
        await durable.checkpointer.transact(old, "k", effect)
    assert stocked(operator) == 0


@pytest.mark.parametrize("setting", ["search_path TO tenant", "ROLE {}"])
async def test_transact_an_effect_may_set_what_is_local(
    durable: PostgresDurable, operator: Operator, setting: str
) -> None:
    """The store's own statement at the end of the transaction finds its functions, and may call
    them.
    """
    role = f"tenant_{operator.info.dbname}"
    operator.execute("CREATE SCHEMA tenant")
    operator.execute(f"CREATE ROLE {role}".encode())
    try:

        async def effect(cursor: Cursor) -> int:
            await cursor.execute(f"SET LOCAL {setting.format(role)}".encode())
            return 1

        assert await durable.checkpointer.transact(await claimed(durable), "k", effect) == 1
    finally:
        operator.execute(f"DROP ROLE {role}".encode())


async def test_transact_own_a_task_that_is_left_behind_writes_nothing(
    durable: PostgresDurable, operator: Operator
) -> None:
    """[CKP-TRANSACT-OWN] The connection of an effect ends with it, also for a task that the effect
    has started.
    """
    operator.execute("CREATE TABLE stock (free int)")
    over, tasks = asyncio.Event(), list[asyncio.Task[None]]()

    async def late(connection: AsyncConnection[TupleRow]) -> None:
        await over.wait()
        await connection.execute("INSERT INTO stock VALUES (1)")

    async def effect(cursor: Cursor) -> None:
        tasks.append(asyncio.create_task(late(cursor.connection)))
        raise ZeroDivisionError

    with pytest.raises(ZeroDivisionError):
        await durable.checkpointer.transact(await claimed(durable), "k", effect)
    over.set()
    with pytest.raises(psycopg.OperationalError, match="the effect has returned"):
        await tasks[0]
    assert stocked(operator) == 0


@pytest.mark.slow
async def test_load_shared_whatever_the_search_path_becomes(
    make_pool: Callable[..., AbstractAsyncContextManager[Pool]], durable: PostgresDurable
) -> None:
    """[CKP-LOAD-SHARED] A store stays in the schema where it found its tables, whatever a
    connection of the pool is set to.
    """
    async with make_pool(1) as pool:
        async with PostgresDurable.on(pool, schema="tenant"):
            pass  # a tenant who has such tables too
        async with PostgresDurable.on(pool) as store:
            async with pool.connection() as connection:
                await connection.execute("SET search_path TO tenant, public")
            await store.arrive("w", "input", "piano")
    assert await durable.checkpointer.load("w") == {"input": "piano"}


async def test_claim_rising_needs_no_sequence(durable: PostgresDurable, operator: Operator) -> None:
    """[CKP-CLAIM-RISING] A move by logical replication copies no sequences, so the store has
    none.
    """
    assert operator.execute("SELECT sequencename FROM pg_sequences").fetchall() == []


async def test_begin_all_behind_messages_to_finished_workflows(
    durable: PostgresDurable, operator: Operator
) -> None:
    """[DUR-BEGIN-ALL] More of them than one look takes do not hide a workflow that can run."""
    operator.execute(
        "INSERT INTO workflow_checkpoint (workflow, key, value, position, at) "
        "SELECT 'old/' || n, 'outcome:', '1', 1, now() FROM generate_series(1, 250) AS n"
    )
    operator.execute(
        "INSERT INTO workflow_queue (workflow, queue, due, attempt, lapses, newer) "
        "SELECT 'old/' || n, 'default', now(), 1, 0, false FROM generate_series(1, 250) AS n"
    )
    await durable.arrive("new", "input", 1)
    assert [turn.holder.workflow for turn in await durable.begin(NOW, LONG)] == ["new"]


async def test_record_beside_many_senders(durable: PostgresDurable, other: PostgresDurable) -> None:
    """A pass gets its turn at the lock of its workflow, although messages come all the time."""
    holder = await claimed(durable)

    async def send() -> None:
        while True:
            await other.deliver("w", "hello")

    senders = [asyncio.create_task(send()) for _ in range(8)]
    # one record took longer than five seconds where the pass only tried the lock
    async with asyncio.timeout(20):
        for number in range(3):
            await durable.checkpointer.record(holder, f"k{number}", 1)
    for sender in senders:
        sender.cancel()
    await asyncio.wait(senders)
