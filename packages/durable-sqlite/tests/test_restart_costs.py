"""What a restart pays for the ids of earlier messages."""

import asyncio
import sqlite3
from contextlib import closing
from datetime import timedelta

import pytest

HOUR = timedelta(hours=1)
MANY = 1_000
MICROSECONDS = 3_600_000_000  # of an hour


async def restart(durable):
    await durable.checkpointer.restart(await durable.checkpointer.claim("w", HOUR, HOUR), 1)


async def remember_ids(durable):
    entries = await asyncio.gather(
        *(durable.checkpointer.append("w", 1, once=str(once)) for once in range(MANY))
    )
    holder = await durable.checkpointer.claim("w", HOUR, HOUR)
    await durable.checkpointer.restart(holder, 1, after=max(one.key for one in entries))


def execute(path, statement, *values):
    with closing(sqlite3.connect(path)) as connection, connection:
        return connection.execute(statement, values).fetchall()


async def instructions_of_restart(durable):
    counted = []
    connection = durable.checkpointer.connection
    await connection.alone(
        lambda tx: tx.connection.set_progress_handler(lambda: counted.append(1), 1)
    )
    await restart(durable)
    await connection.alone(lambda tx: tx.connection.set_progress_handler(None, 1))
    return len(counted)


async def test_a_restart_does_not_read_the_ids_of_the_last_day(durable):
    await restart(durable)
    early = await instructions_of_restart(durable)
    await remember_ids(durable)
    late = [await instructions_of_restart(durable) for _ in range(2)]  # an hour may begin
    assert 0 < min(late) < 2 * early


@pytest.mark.parametrize(("hours", "kept"), [(23, MANY), (25, 0)])
async def test_the_first_restart_of_an_hour_forgets_older_ids(durable, path, hours, kept):
    """DUR-RESTART-ONCE"""
    await remember_ids(durable)
    execute(path, "UPDATE workflow_sent SET at = at - ? WHERE once <> ''", hours * MICROSECONDS)
    execute(path, "UPDATE workflow_checkpoint SET at = at - ?", MICROSECONDS)
    await restart(durable)
    assert execute(path, "SELECT count(*) FROM workflow_sent WHERE once <> ''") == [(kept,)]
