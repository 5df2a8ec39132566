"""What a restart pays for the ids of earlier messages."""

import asyncio
import sqlite3
from contextlib import closing
from datetime import timedelta

import pytest

from durable_core.contract import Start
from durable_core.keys import ENTITY_TURN
from durable_sqlite import SqliteDurable, _schema

HOUR = timedelta(hours=1)
MANY = 1_000
WEEK = 7 * 24  # hours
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


async def test_a_restart_does_not_read_the_ids_of_the_last_week(durable):
    await restart(durable)
    early = await instructions_of_restart(durable)
    await remember_ids(durable)
    late = [await instructions_of_restart(durable) for _ in range(2)]  # an hour may begin
    assert 0 < min(late) < 2 * early


@pytest.mark.parametrize(("hours", "kept"), [(WEEK - 1, MANY), (WEEK + 1, 0)])
async def test_the_first_restart_of_an_hour_forgets_older_ids(durable, path, hours, kept):
    """DUR-RESTART-ONCE"""
    await remember_ids(durable)
    execute(path, "UPDATE workflow_sent SET at = at - ? WHERE once <> ''", hours * MICROSECONDS)
    execute(path, "UPDATE workflow_checkpoint SET at = at - ?", MICROSECONDS)
    await restart(durable)
    assert execute(path, "SELECT count(*) FROM workflow_sent WHERE once <> ''") == [(kept,)]


def add_ids(path, prefix, count, hours, workflow="w"):
    """Adds ids that are so many hours old, and lets a new hour begin."""
    statement = """
        WITH RECURSIVE numbers (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < ?2)
        INSERT INTO workflow_sent (workflow, once, key, at)
        SELECT ?4, ?1 || n, 'inbox:1', (SELECT max(at) FROM workflow_checkpoint) - ?3 FROM numbers
    """
    execute(path, statement, prefix, count, hours * MICROSECONDS, workflow)
    execute(path, "UPDATE workflow_checkpoint SET at = at - ?", MICROSECONDS)


def count_ids(path, prefix):
    return execute(path, "SELECT count(*) FROM workflow_sent WHERE once LIKE ?", f"{prefix}%")[0][0]


async def restart_after(durable, onces):
    checkpointer = durable.checkpointer
    entries = await asyncio.gather(*(checkpointer.append("w", 1, once=once) for once in onces))
    holder = await checkpointer.claim("w", HOUR, HOUR)
    await checkpointer.restart(holder, 1, after=max(one.key for one in entries))


@pytest.mark.parametrize("hours", [1, WEEK + 1])
async def test_the_first_restart_of_an_hour_costs_the_same_with_more_ids(durable, path, hours):
    await restart_after(durable, ["first"])
    add_ids(path, "few ", 2 * MANY, hours)
    few = await instructions_of_restart(durable)
    add_ids(path, "many ", 10 * MANY, hours)
    assert await instructions_of_restart(durable) < 2 * few


async def test_further_restarts_forget_all_old_ids_and_no_others(durable, path):
    """DUR-RESTART-ONCE"""
    await restart_after(durable, ["first"])
    add_ids(path, "a recent ", 3 * MANY, WEEK - 1)
    add_ids(path, "old ", 3 * MANY, WEEK + 1)
    for number in range(7):
        await restart_after(durable, [f"new {number}"])
    assert [count_ids(path, one) for one in ("a recent ", "new ", "old ")] == [3 * MANY, 7, 0]


async def test_a_workflow_that_restarts_rarely_forgets_all_ids_too(durable, path):
    await restart_after(durable, ["first"])
    add_ids(path, "a recent ", 2 * MANY, 1)
    add_ids(path, "old ", 10, WEEK + 1)
    for _ in range(3):
        await restart(durable)
        execute(path, "UPDATE workflow_checkpoint SET at = at - ?", MICROSECONDS)
    assert count_ids(path, "old ") == 0


async def test_a_restart_after_many_messages_forgets_more_ids_than_it_adds(durable, path):
    await restart_after(durable, ["first"])
    add_ids(path, "a stale ", 10 * MANY, WEEK + 1)
    await restart_after(durable, [f"new {number}" for number in range(MANY)])
    assert count_ids(path, "a stale ") < 8 * MANY


async def test_a_file_that_may_not_be_migrated_forgets_all_old_ids(path):
    with closing(sqlite3.connect(path)) as connection:
        connection.executescript("".join(_schema.migrations()[:4]))
    async with SqliteDurable.at(path, create=False) as store:
        await restart_after(store, ["first"])
        add_ids(path, "old ", 3 * MANY, WEEK + 1)
        await restart(store)
    assert [count_ids(path, one) for one in ("first", "old ")] == [1, 0]


async def restart_line(store, turn):
    await store.checkpointer.record(turn.holder, f"{ENTITY_TURN}1", None)
    await store.restart(turn, 1)


async def file_and_restart(store, turn):
    assert await store.file_and_restart(turn, 1, {}, {}, None)


async def begin_line_anew(store, turn):
    await store.checkpointer.record(turn.holder, f"{ENTITY_TURN}1", None)
    await store.finish(turn, None)
    await store.deliver_or_start(Start("w"), 1)


@pytest.mark.parametrize("end", [restart_line, file_and_restart, begin_line_anew])
async def test_an_entity_keeps_ids_for_a_day(durable, path, end):
    """DUR-RESTART-ONCE"""
    await restart_after(durable, ["first"])
    await durable.scheduler.make_due("w")
    (turn,) = await durable.begin(timedelta(0), HOUR)
    add_ids(path, "recent ", 5, 23)
    add_ids(path, "old ", 5, 25)
    add_ids(path, "of another ", 5, 25, workflow="w2")
    await end(durable, turn)
    assert [count_ids(path, one) for one in ("recent ", "old ", "of another ")] == [5, 0, 5]


async def test_a_workflow_beside_an_entity_keeps_ids_for_a_week(durable, path):
    """DUR-RESTART-ONCE"""
    await restart_after(durable, ["first"])
    await durable.checkpointer.supply("w2", f"{ENTITY_TURN}1", None)
    add_ids(path, "old ", 5, 25)
    await restart(durable)
    assert count_ids(path, "old ") == 5
