"""Transactional steps on tables with foreign keys, and on virtual tables."""

import sqlite3
from contextlib import closing
from datetime import timedelta

import pytest

import durable_sqlite
from durable_core.errors import Misconfigured

LONG = timedelta(hours=1)

SHOP = """
CREATE TABLE customer (id INTEGER PRIMARY KEY);
CREATE TABLE card (customer REFERENCES customer ON DELETE CASCADE);
CREATE TABLE invoice (customer REFERENCES customer DEFERRABLE INITIALLY DEFERRED);
INSERT INTO customer VALUES (1);
INSERT INTO card VALUES (1);
"""

NOTES = """
CREATE TABLE note (id INTEGER PRIMARY KEY, body TEXT);
CREATE VIRTUAL TABLE words USING fts5(body, content=note, content_rowid=id);
CREATE TRIGGER note_added AFTER INSERT ON note
BEGIN INSERT INTO words (rowid, body) VALUES (new.id, new.body); END;
"""


def create(path, script):
    with closing(sqlite3.connect(path)) as connection:
        connection.executescript(script)


def rows(path, query):
    with closing(sqlite3.connect(path)) as connection:
        return connection.execute(query).fetchall()


async def step(store, workflow, *statements):
    """Runs statements in one step, and returns the rows of the last."""

    def execute(cursor):
        for statement in statements:
            cursor.execute(statement)
        return [list(row) for row in cursor]

    holder = await store.checkpointer.claim(workflow, LONG, LONG)
    return await store.checkpointer.transact(holder, "step", execute)


@pytest.mark.parametrize(("options", "cards"), [({"foreign_keys": True}, []), ({}, [(1,)])])
async def test_a_delete_cascades_only_with_the_option(path, options, cards):
    create(path, SHOP)
    async with durable_sqlite.open(path, **options) as store:
        await step(store, "w", "DELETE FROM customer")
    assert rows(path, "SELECT * FROM card") == cards


async def test_a_step_keeps_a_full_text_index_up(path, durable):
    create(path, NOTES)
    search = "SELECT rowid FROM words WHERE words MATCH 'piano'"
    assert await step(durable, "1", "INSERT INTO note VALUES (1, 'a piano')", search) == [[1]]
    await step(durable, "2", "INSERT INTO note VALUES (2, 'piano stool')")
    await step(durable, "3", "INSERT INTO words (words) VALUES ('optimize')")
    assert rows(path, search) == [(1,), (2,)]


async def test_a_failed_step_leaves_nothing_in_a_full_text_index(path, durable):
    create(path, NOTES)
    with pytest.raises(sqlite3.IntegrityError):
        await step(durable, "1", *["INSERT INTO note VALUES (1, 'a piano')"] * 2)
    assert await step(durable, "2", "SELECT rowid FROM words WHERE words MATCH 'piano'") == []


@pytest.mark.parametrize(
    ("module", "row"),
    [("fts5(body)", "'piano'"), ("fts4(body)", "'piano'"), ("rtree(id, low, high)", "1, 2, 3")],
)
async def test_a_step_creates_and_fills_a_virtual_table(path, durable, module, row):
    statements = f"CREATE VIRTUAL TABLE one USING {module}", f"INSERT INTO one VALUES ({row})"
    await step(durable, "w", *statements)
    assert rows(path, "SELECT count(*) FROM one") == [(1,)]


@pytest.mark.parametrize("table", ["card", "invoice"], ids=["immediate", "deferred"])
async def test_a_violation_fails_the_step_and_records_nothing(path, table):
    create(path, SHOP)
    async with durable_sqlite.open(path, foreign_keys=True) as store:
        for workflow in "first", "second":
            with pytest.raises(sqlite3.IntegrityError, match="FOREIGN KEY"):
                await step(store, workflow, f"INSERT INTO {table} VALUES (2)")
            assert await store.checkpointer.load(workflow) == {}
        assert await step(store, "third", f"SELECT * FROM {table} WHERE customer = 2") == []


async def test_foreign_keys_stay_on_when_the_connection_is_opened_again(path):
    async with durable_sqlite.open(path, foreign_keys=True) as store:
        connection = store.checkpointer.connection
        await connection.alone(lambda tx: tx.execute("PRAGMA query_only = ON"))
        with pytest.raises(sqlite3.OperationalError, match="readonly"):
            await store.arrive("w", "key", 1)
        assert await connection.alone(lambda tx: tx.execute("PRAGMA foreign_keys").fetchone()[0])


@pytest.mark.parametrize("value", ["False", "off", "", None])
def test_foreign_keys_takes_only_a_bool(path, value):
    with pytest.raises(Misconfigured, match="foreign_keys must be True or False"):
        durable_sqlite.open(path, foreign_keys=value)
