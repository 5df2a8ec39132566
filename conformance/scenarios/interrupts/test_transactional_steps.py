"""A cancelled transactional step commits its rows and its record, or neither."""

from datetime import timedelta
from functools import partial

import pytest

from conformance.scenarios.interrupts.checks import check_later_writes, new_key, trial, until_gone
from conformance.scenarios.interrupts.databases import insert
from conformance.scenarios.interrupts.interrupting import all_cancellations

pytestmark = pytest.mark.slow

HOUR = timedelta(hours=1)


def blocking(key, cursor):
    cursor.execute(insert(key))


async def execute(key, cursor):
    await cursor.execute(insert(key))


async def executemany(key, cursor):
    await cursor.executemany("INSERT INTO orders VALUES (%s)", [[key], [new_key()]])


async def savepoint(key, cursor):
    async with cursor.connection.transaction():
        await cursor.execute(insert(key))


async def pipeline(key, cursor):
    async with cursor.connection.pipeline():
        await cursor.execute(insert(key))


@pytest.mark.parametrize(
    ("kind", "effect"),
    [
        ("sqlite", blocking),
        ("postgres", execute),
        ("postgres", pipeline),
        ("postgres_shared_pool", savepoint),
        ("postgres_serializable", executemany),
    ],
)
async def test_a_repeat_leaves_the_row_exactly_once(effect, database, store, observer):
    """After a row without a record, the repeat would violate the primary key."""
    for cancellation in all_cancellations():
        async with trial(cancellation):
            key = new_key()
            holder = await store.checkpointer.claim(key, HOUR, HOUR)
            step = partial(store.checkpointer.transact, holder, "step", partial(effect, key))
            await cancellation.interrupt(step)
            await check_later_writes(store, observer)
            await until_gone(database.transactions)

            await step()
            assert database.has_row(key)
            assert "step" in await observer.checkpointer.load(key)
