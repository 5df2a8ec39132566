"""A cancellation can leave psycopg in pipeline mode, where statements return and never commit."""

import asyncio
from datetime import timedelta

import psycopg
import pytest
from psycopg import AsyncConnection
from psycopg_pool import AsyncConnectionPool

from durable_core.contract import Start
from durable_core.errors import Misconfigured
from durable_postgres import PostgresDurable

HOUR = timedelta(hours=1)

needs_yields = pytest.mark.skipif(
    not hasattr(psycopg.waiting, "MAX_BUSY_TIME"),
    reason="before 3.3.9, psycopg cannot be cancelled as it enters a pipeline",
)


@pytest.fixture(autouse=True)
def yielding_driver(monkeypatch):
    monkeypatch.setattr(psycopg.waiting, "MAX_BUSY_TIME", 0, raising=False)


async def leave_in_pipeline(connection):
    async def enter():
        asyncio.current_task().cancel()
        async with connection.pipeline():
            pass

    await asyncio.wait([asyncio.create_task(enter())])
    assert connection.pgconn.pipeline_status


@needs_yields
@pytest.mark.parametrize("autocommit", [True, False])
async def test_a_pipeline_of_the_application_loses_no_message(durable, make_pool, autocommit):
    async with make_pool(1, autocommit=autocommit) as pool, PostgresDurable.on(pool) as store:
        async with pool.connection() as connection:
            await leave_in_pipeline(connection)
        await store.deliver_or_start(Start("w"), "message")
        assert "input" in await durable.checkpointer.load("w")


@pytest.mark.slow
async def test_a_write_inside_a_forgotten_transaction_is_not_acknowledged(durable, url):
    begins = False

    async def check(connection):
        if begins:
            await connection.execute("BEGIN")

    pool = AsyncConnectionPool(url, open=False, check=check, kwargs={"autocommit": True})
    async with pool, PostgresDurable.on(pool) as store:
        await pool.wait()
        begins = True
        with pytest.raises(psycopg.OperationalError, match="was not committed"):
            await store.deliver_or_start(Start("w"), "message")
    assert await durable.checkpointer.load("w") == {}


@needs_yields
@pytest.mark.parametrize("autocommit", [True, False])
async def test_a_joined_call_in_a_pipeline_commits_with_its_transaction(durable, url, autocommit):
    async with await AsyncConnection.connect(url, autocommit=autocommit) as connection:
        await leave_in_pipeline(connection)
        async with connection.transaction():
            await durable.joined(connection).deliver_or_start(Start("w"), "message")
        assert "input" in await durable.checkpointer.load("w")


@needs_yields
async def test_a_step_that_leaves_a_pipeline_fails_and_harms_no_later_call(durable, make_pool):
    async with make_pool(1) as pool, PostgresDurable.on(pool) as store:
        holder = await store.checkpointer.claim("w", HOUR, HOUR)
        with pytest.raises(psycopg.OperationalError, match="pipeline"):
            await store.checkpointer.transact(
                holder, "step", lambda cursor: leave_in_pipeline(cursor.connection)
            )
        await store.deliver_or_start(Start("later"), "message")
        assert await durable.checkpointer.load("w") == {}
        assert "input" in await durable.checkpointer.load("later")


async def test_a_step_cannot_write_after_its_rollback_in_a_pipeline(durable, operator):
    async def effect(cursor):
        async with cursor.connection.pipeline():
            await cursor.connection.rollback()
            await cursor.execute("INSERT INTO own VALUES (1)")

    operator.execute("CREATE TABLE own (id int)")
    holder = await durable.checkpointer.claim("w", HOUR, HOUR)
    with pytest.raises((Misconfigured, psycopg.Error)):
        await durable.checkpointer.transact(holder, "step", effect)
    assert operator.execute("SELECT * FROM own").fetchall() == []


async def test_a_step_that_is_cancelled_as_executemany_begins_is_cancelled(durable):
    async def effect(cursor):
        asyncio.current_task().cancel()
        await cursor.executemany("SELECT %s", [(1,), (2,)])

    holder = await durable.checkpointer.claim("w", HOUR, HOUR)
    step = asyncio.create_task(durable.checkpointer.transact(holder, "step", effect))
    await asyncio.wait([step])
    assert step.cancelled()


async def test_a_step_whose_own_timeout_ends_executemany_fails(durable):
    async def effect(cursor):
        async with asyncio.timeout(0):
            await cursor.executemany("SELECT %s", [(1,), (2,)])

    holder = await durable.checkpointer.claim("w", HOUR, HOUR)
    with pytest.raises((AssertionError, TimeoutError)):  # it depends on the driver's version
        await durable.checkpointer.transact(holder, "step", effect)
