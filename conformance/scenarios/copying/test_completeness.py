"""A store cannot gain a table, a column or a kind of key that the copy does not know.

If a test here fails, copy the new state, or add it to a list with the reason why it may stay.
"""

import re
import sqlite3
from pathlib import Path

import pytest

import durable_redis
from conformance.scenarios.copying.support import fill, sql
from durable_postgres.copying._tables import TABLES
from durable_redis.copying import _keys
from durable_sqlite import copying

pytestmark = pytest.mark.slow


OF_STOPPED_WORKERS = {
    "worker": "worker at",
    "asked": "queue at",
}
POSTGRES_LEAVES = {
    **OF_STOPPED_WORKERS,
    "roster": "worker queue concurrency at keep names",
    "cached": "digest token until keeper",
    "keeper": "queue keeper room deadline",
    "schema": "version oldest",
    "guard": "id never",  # never committed
    # computed from the rows
    "waiting": "workflow",
    "place_count": "name places",
}
SQLITE_LEAVES = {
    **OF_STOPPED_WORKERS,
    "roster": "worker queue concurrency at until names",
    "cached": "token digest keeper until",
    "keeper": "keeper queue process room deadline",
    "schema": "version oldest",
    "counter": "one last at",  # Postgres takes its tokens from the clock
    "sent": "checked",  # the search for old ids begins anew
    # of a running pass
    "claim": "until alive seen wanted process listed",
    "queue": "newer",
    # computed from the rows
    "checkpoint": "id",
    "open": "workflow",
    "irregular": "workflow",
    "place_count": "name timed",
}


def columns_of(tables):
    return {(f"workflow_{table}", one) for table, names in tables.items() for one in names.split()}


async def test_each_column_of_postgres_is_written_or_known_not_to_matter(new):
    await fill(new)
    query = """
        SELECT c.relname, a.attname FROM pg_class c JOIN pg_attribute a ON a.attrelid = c.oid
        WHERE c.relnamespace = 'public'::regnamespace AND c.relkind IN ('r', 'p', 'S', 'm')
            AND a.attnum > 0 AND NOT a.attisdropped"""
    written = {(one.name, name) for one in TABLES.values() for name in (*one.columns, *one.derived)}
    assert set(sql(new, query)) - written == columns_of(POSTGRES_LEAVES)


async def test_each_column_of_sqlite_is_read_or_known_not_to_matter(old):
    await fill(old)
    query = """
        SELECT t.name, c.name FROM sqlite_schema t, pragma_table_xinfo(t.name) c
        WHERE t.type = 'table'"""
    read = set()

    def note(action, table, column, *_):
        if action == sqlite3.SQLITE_READ:
            read.add((table, column))
        return sqlite3.SQLITE_OK

    with copying._snapshot(old.removeprefix("sqlite:///")) as file:
        columns = set(file.execute(query))
        file.set_authorizer(note)
        for statement in copying._ROWS.values():
            file.execute(statement)
    assert columns - read == columns_of(SQLITE_LEAVES)


def test_each_key_that_the_code_of_redis_names_is_known():
    """`test_keys_come_through_keys` checks the same for each key that a script touches."""
    package = Path(durable_redis.__file__).parent
    scripts = "".join(file.read_text("utf-8") for file in (package / "lua").rglob("*.lua"))
    layout = (package / "_schema.py").read_text("utf-8")
    names = re.findall(r"of_partition\('([^']+)'", scripts)
    names += re.findall(r'(?:\{(?:tag|self\._tags\[\w+\])\}|base \+ b"):([\w:-]+)', layout)
    kinds = {_keys.parse(f"{{ns}}:{name}".encode()).kind for name in names if name != "q:"}
    assert {"watched", "swept:*", "r:*"} <= kinds <= _keys.KNOWN
