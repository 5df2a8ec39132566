"""The numbered schema files, and how they are applied: in one immediate transaction, once, by whoever comes first."""

from __future__ import annotations

import os
import sqlite3
from collections.abc import Iterator
from contextlib import closing
from functools import cache

from durable_core.errors import SchemaMismatch
from durable_sqlite import sql

VERSION = 1


@cache
def migrations() -> tuple[str, ...]:
    """Returns the text of each schema file, in order."""
    from importlib.resources import files  # only whoever opens a file pays for its import

    folder = files("durable_sqlite") / "migrations"
    names = sorted(entry.name for entry in folder.iterdir() if entry.name.endswith(".sql"))
    return tuple((folder / name).read_text(encoding="utf-8") for name in names)


def verify(connection: sqlite3.Connection, path: str) -> bool:
    """Says whether this code can work with the schema; `False` where it is missing or older.

    A newer schema is fine while it says so: then two releases can be at work at once. Raises: `SchemaMismatch` when it does not.
    """
    version, oldest = _found(connection, path)
    if oldest > VERSION:
        raise SchemaMismatch(
            f"{path!r} has schema version {version}, which needs a durable-sqlite that knows version {oldest}, and this one "
            f"knows {VERSION}: upgrade it"
        )
    return version >= VERSION


def create(connection: sqlite3.Connection, path: str) -> None:
    """Applies what is missing. Safe when several processes do it at once. Raises: `SchemaMismatch`."""
    if verify(connection, path):
        return
    connection.execute(sql.BEGIN)
    try:
        for script in migrations()[_found(connection, path)[0] :]:
            for statement in _statements(script):
                connection.execute(statement)
        connection.execute(sql.COMMIT)
    except sqlite3.OperationalError as error:
        raise _foreign(path, error) from error
    finally:
        if connection.in_transaction:
            connection.execute(sql.ROLLBACK)


def missing(path: str | None) -> str:
    """Returns the SQL that a file lacks, to be applied by hand: the whole schema without a file. Raises: `SchemaMismatch`."""
    version = 0
    if path is not None and os.path.exists(path):  # to connect would make the file
        with closing(sqlite3.connect(path)) as connection:
            version = _found(connection, path)[0]
    scripts = migrations()[version:]
    return "\n".join(["BEGIN IMMEDIATE;", *scripts, "COMMIT;"]) if scripts else ""


def _found(connection: sqlite3.Connection, path: str) -> tuple[int, int]:
    """Returns the last version that was applied, and the oldest that can work with it."""
    if not connection.execute(sql.SCHEMA_EXISTS).fetchall():
        return 0, 0
    try:
        rows: list[tuple[int, int]] = connection.execute(sql.SCHEMA_VERSION).fetchall()
    except sqlite3.OperationalError as error:
        raise _foreign(path, error) from error
    return rows[0] if rows else (0, 0)


def _foreign(path: str, error: sqlite3.OperationalError) -> Exception:
    """Returns the error to raise: `SchemaMismatch` if another application uses one of our table names."""
    if error.sqlite_errorcode != sqlite3.SQLITE_ERROR:
        return error
    return SchemaMismatch(
        f"{path!r} has a table of another application where the store needs its own ({error}): use another file"
    )


def _statements(script: str) -> Iterator[str]:
    pending = ""
    for line in script.splitlines(keepends=True):
        pending += line
        if sqlite3.complete_statement(pending):
            yield pending
            pending = ""
