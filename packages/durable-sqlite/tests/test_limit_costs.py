"""What a rate limit costs, in instructions of SQLite, and what it leaves behind."""

import asyncio
import sqlite3
from contextlib import closing
from datetime import timedelta

import pytest

from durable_core.contract import Slot, Start
from durable_sqlite import SqliteDurable, _schema, _slots

NOW, HOUR = timedelta(0), timedelta(hours=1)
EXPIRED, LIVE = 1, 2**62  # the end of a slot
NUMBERS = """
WITH RECURSIVE numbers (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < ?1)
SELECT n FROM numbers
"""


async def instructions_of(durable, call):
    counted = []
    connection = durable.checkpointer.connection
    await connection.alone(
        lambda tx: tx.connection.set_progress_handler(lambda: counted.append(1), 1)
    )
    await call
    await connection.alone(lambda tx: tx.connection.set_progress_handler(None, 1))
    assert counted
    return len(counted)


def acquire(durable, holder, step, most):
    return durable.acquire(holder, [Slot("rate", str(step), most, HOUR)], HOUR)


def rows_of(path, table):
    with closing(sqlite3.connect(path)) as connection:
        return connection.execute(f"SELECT count(*) FROM {table}").fetchone()[0]


async def test_a_step_costs_the_same_after_many(durable):
    holder = await durable.checkpointer.claim("w", HOUR, HOUR)
    await acquire(durable, holder, "first", 1_000)
    early = await instructions_of(durable, acquire(durable, holder, "second", 1_000))
    await asyncio.gather(*(acquire(durable, holder, step, 1_000) for step in range(500)))
    late = await instructions_of(durable, acquire(durable, holder, "last", 1_000))
    assert late < 2 * early


async def test_a_step_costs_the_same_behind_many_waiters_who_have_a_slot(durable):
    await durable.start_many([Start(f"w/{number}") for number in range(1_001)])
    first, *others = [turn.holder for turn in await durable.begin(NOW, HOUR, limit=1_001)]
    await acquire(durable, first, "first", 1)
    await asyncio.gather(*(acquire(durable, holder, "s", 1) for holder in others))
    await acquire(durable, others[0], "s", 60_000)
    early = await instructions_of(durable, acquire(durable, others[1], "s", 60_000))
    late = await instructions_of(durable, acquire(durable, first, "again", 60_000))
    assert late < 2 * early


async def test_the_migration_counts_the_slots_that_are_taken(path):
    with closing(sqlite3.connect(path)) as connection:
        connection.executescript("".join(_schema.migrations()[:2]))
        with connection:
            connection.execute("INSERT INTO workflow_place VALUES ('rate', ?, 'a', 1, 's')", [LIVE])
    async with SqliteDurable.at(path) as store:
        holder = await store.checkpointer.claim("w", HOUR, HOUR)
        assert await acquire(store, holder, 2, 2) is None
        assert await acquire(store, holder, 3, 2) is not None


async def test_retention_removes_the_slots_of_a_name_that_is_not_used_again(path):
    moment = timedelta(milliseconds=20)
    async with SqliteDurable.at(path, retention=moment) as store:
        holder = await store.checkpointer.claim("w", HOUR, HOUR)
        await store.acquire(holder, [Slot("once", "s", 1, moment)], HOUR)
        await store.acquire(holder, [Slot("in use", "s", 1, HOUR)], HOUR)
        while rows_of(path, "workflow_place") > 1:
            await store.begin(moment, HOUR)
        assert rows_of(path, "workflow_place") == rows_of(path, "workflow_place_count") == 1


async def test_a_kept_slot_is_found_and_dropped_at_the_same_cost_among_many(durable):
    holder, other = [await durable.checkpointer.claim(name, HOUR, HOUR) for name in "ab"]

    async def take_and_drop():
        await acquire(durable, holder, "s", 1_000)
        (slot,) = await durable.checkpointer.connection.write(_slots.kept, "rate", "a")
        await durable.drop("rate", slot)

    await acquire(durable, other, "first", 1_000)
    early = await instructions_of(durable, take_and_drop())
    await asyncio.gather(*(acquire(durable, other, step, 1_000) for step in range(500)))
    assert await instructions_of(durable, take_and_drop()) < 2 * early


def execute(path, statement, *values):
    with closing(sqlite3.connect(path)) as connection, connection:
        connection.execute(statement, values)


def add_slots(path, count, until):
    statement = f"INSERT INTO workflow_place SELECT 'rate', ?2, 'other', 1, n FROM ({NUMBERS})"
    execute(path, statement, count, until)


async def test_a_step_removes_only_a_page_of_the_slots_that_have_expired(durable, path):
    holder = await durable.checkpointer.claim("w", HOUR, HOUR)
    add_slots(path, 5_000, EXPIRED)
    assert await acquire(durable, holder, "s", 5_000) is None
    assert 3_000 < rows_of(path, "workflow_place") < 5_000


async def test_expired_slots_do_not_fill_a_limit_that_was_lowered(durable, path):
    """PLC-MOST"""
    holder = await durable.checkpointer.claim("w", HOUR, HOUR)
    add_slots(path, 5_000, EXPIRED)
    assert await acquire(durable, holder, "first", 1) is None
    assert await acquire(durable, holder, "second", 1) is not None


@pytest.mark.slow
async def test_expired_slots_do_not_hold_up_a_step_behind_many_waiters(durable, path):
    """LIM-ORDER"""
    await durable.start_many([Start(f"w/{number}") for number in range(1_501)])
    last, *others = [turn.holder for turn in await durable.begin(NOW, HOUR, limit=1_501)]
    add_slots(path, 5_000, LIVE)
    await asyncio.gather(*(acquire(durable, holder, "s", 5_000) for holder in others))
    execute(path, "UPDATE workflow_place SET until = ?", EXPIRED)
    assert await acquire(durable, last, "s", 5_000) is None


async def test_an_expired_slot_that_is_still_stored_is_taken_anew(durable, path):
    """PLC-REPEAT"""
    holder = await durable.checkpointer.claim("w", HOUR, HOUR)
    await acquire(durable, holder, "s", 5_000)
    execute(path, "UPDATE workflow_place SET until = ?", EXPIRED + 1)
    add_slots(path, 3_000, EXPIRED)
    assert await acquire(durable, holder, "s", 5_000) is None
    assert len(await durable.kept("rate", "w")) == 1


@pytest.mark.slow
async def test_a_commit_of_a_sweep_costs_the_same_among_more_slots(durable, path):
    async def most_instructions_of_a_commit():
        counts = [0]

        def count():
            counts[-1] += 1

        def note(statement):
            if statement.startswith("COMMIT"):
                counts.append(0)

        def watch(tx):
            tx.connection.set_progress_handler(count, 100)
            tx.connection.set_trace_callback(note)

        await durable.checkpointer.connection.alone(watch)
        await durable.sweep(await durable.scheduler.now())
        return max(counts)

    add_slots(path, 2_000, EXPIRED)
    few = await most_instructions_of_a_commit()
    add_slots(path, 10_000, EXPIRED)
    add_slots(path, 3_000, LIVE)
    assert await most_instructions_of_a_commit() < 2 * few
    assert rows_of(path, "workflow_place") == 3_000


async def test_retention_reaches_the_expired_slots_behind_many_others(path):
    async with SqliteDurable.at(path, retention=timedelta(milliseconds=20)) as store:
        add_slots(path, 8_000, LIVE)
        execute(path, "INSERT INTO workflow_place VALUES ('the last', ?, 'w', 1, 's')", EXPIRED)
        async with asyncio.timeout(30):
            while rows_of(path, "workflow_place") > 8_000:
                await store.begin(timedelta(milliseconds=20), HOUR)
        assert rows_of(path, "workflow_place") == 8_000


async def test_a_deletion_costs_the_same_beside_many_wait_lists(durable, path):
    await durable.start_many([Start("a"), Start("b")])
    early = await instructions_of(durable, durable.delete("a"))
    statement = f"INSERT INTO workflow_waiter SELECT n, 0, n, 'default', 1, NULL FROM ({NUMBERS})"
    execute(path, statement, 1_000)
    assert await instructions_of(durable, durable.delete("b")) < 2 * early
