"""The store causes no error on the server when the driver drops all prepared statements."""

from contextlib import suppress
from datetime import timedelta

import psycopg
import pytest

import durable_postgres
from durable_postgres._libpq import Answers

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("migrated")]

LONG = timedelta(hours=1)


@pytest.fixture
def errors(monkeypatch):
    """The server's errors for statements without a cursor. It logs each of them."""
    found = []
    result = Answers.result

    async def noting(answers):
        try:
            return await result(answers)
        except psycopg.Error as error:
            found.append(str(error))
            raise

    monkeypatch.setattr(Answers, "result", noting)
    return found


async def fail(cursor):
    raise LookupError("sold out")


async def roll_back_a_savepoint(cursor):
    async with cursor.connection.transaction():
        raise psycopg.Rollback


async def drop_a_table(cursor):
    await cursor.execute("CREATE TEMP TABLE scratch ()")
    await cursor.execute("DROP TABLE scratch")


@pytest.mark.parametrize("has_prepared", [True, False])
@pytest.mark.parametrize("then", [fail, roll_back_a_savepoint, drop_a_table])
async def test_no_statement_is_missed_or_prepared_twice(url, errors, then, has_prepared):
    async def effect(cursor):
        await cursor.execute("SELECT 1", prepare=has_prepared)
        await then(cursor)

    async with durable_postgres.open(url, connections=1) as store:
        holder = await store.checkpointer.claim("order/1", LONG, LONG)
        for number in range(3):
            with suppress(LookupError):
                await store.checkpointer.transact(holder, f"reserve {number}", effect)
            assert await store.result("order/1") is None
    assert errors == []
