"""SQLite as the source of `durable copy`."""

import json
import os
import sqlite3
from asyncio.tasks import sleep
from collections.abc import AsyncGenerator, Callable, Generator
from contextlib import (
    AbstractAsyncContextManager,
    asynccontextmanager,
    closing,
    contextmanager,
    suppress,
)
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import cast

from durable_core.backend.microseconds import micros_at
from durable_core.errors import SchemaMismatch
from durable_sqlite import _access, _open, _sql
from durable_sqlite._durable import SqliteDurable
from durable_sqlite._schema import VERSION

ROWS_VERSION = 1
"""The version of the rows, which `durable copy` compares with its own."""

type _Row = tuple[object, ...]
type _Batch = tuple[str, list[_Row], bool]

_MOST_ROWS, _MOST_SIZE = 5_000, 4_000_000  # the rows and the characters of one batch

_LATEST = micros_at(datetime.max.replace(tzinfo=UTC))  # the store reads a later time as this one

_ROWS = {
    "record": """
        SELECT workflow, position + 1, key, value, at, took, token, nullif(worker, ''), once
        FROM workflow_checkpoint""",
    "sent": "SELECT workflow, once, key, iif(once = '', NULL, at) FROM workflow_sent",
    "claim": """
        SELECT workflow, token, iif(held, began, ifnull(ended, began)), nullif(worker, ''),
            plain_waits(waiting), queue, reason, ifnull(trace, ''), failed
        FROM workflow_claim""",
    # In the order of insertion, which decides between equal times.
    "wakeup": f"""
        SELECT workflow, wakeup.queue,
            CASE WHEN wakeup.reason IS NOT NULL THEN ifnull(failed, due)
                WHEN receipt IS NOT NULL THEN due ELSE min(due, look, {_LATEST}) END,
            attempt, lapses, receipt IS NOT NULL, wakeup.reason
        FROM workflow_queue AS wakeup LEFT JOIN workflow_claim USING (workflow)
        ORDER BY wakeup.rowid""",
    "priority": f"""
        SELECT priority.workflow, ahead, wakeup.queue, min(wakeup.due, {_LATEST})
        FROM workflow_priority AS priority LEFT JOIN workflow_queue AS wakeup
            ON wakeup.workflow = priority.workflow AND wakeup.queue = priority.queue
            AND reason IS NULL AND receipt IS NULL
            AND (look > wakeup.due OR look = wakeup.due AND priority.due IS NOT NULL)""",
    "tag": "SELECT workflow, name, value FROM workflow_tag",
    "entry": "SELECT workflow, number, at, step, token, value FROM workflow_stream",
    "slot": f"""
        SELECT name, workflow, token, step, min(until, {_LATEST})
        FROM workflow_place WHERE until > 0""",
    "waiter": "SELECT name, ticket, workflow, queue, since, asks FROM workflow_waiter",
    "rank": """
        SELECT name, ticket, workflow, waiter.queue, queued - ifnull(ahead, 0)
        FROM workflow_waiter AS waiter JOIN workflow_queue USING (workflow, queue)
        LEFT JOIN workflow_priority USING (workflow) WHERE keeps_position""",
    "paused": "SELECT queue FROM workflow_paused",
}


@dataclass(frozen=True, slots=True)
class _Source:
    """The source of a copy. It reads on the event loop, which has nothing else to do."""

    store: SqliteDurable
    path: str

    async def estimate_rows(self) -> int:
        """Counts the rows, or returns zero if the store has no records and no stream entries."""
        with _snapshot(self.path) as connection:
            counts: dict[str, int] = {
                kind: connection.execute(f"SELECT count(*) FROM ({query})").fetchone()[0]
                for kind, query in _ROWS.items()
            }
        return sum(counts.values()) if counts["record"] or counts["entry"] else 0

    async def read(self) -> AsyncGenerator[_Batch]:
        """Yields the rows."""
        with _snapshot(self.path) as connection:
            for kind, query in _ROWS.items():
                cursor = connection.execute(query)
                while rows := _next_rows(cursor):
                    yield kind, rows, True
                    await sleep(0)  # lets Ctrl+C through


@asynccontextmanager
async def open_source(url: str, **options: object) -> AsyncGenerator[_Source]:
    """Opens a file without creating or migrating it."""
    path = _open.path_of(url)
    _check_has_store(path)
    options["create"] = False
    # The options come from the command line, and the store checks them.
    open_store = cast("Callable[..., AbstractAsyncContextManager[SqliteDurable]]", _open.open)
    async with open_store(url, **options) as store:
        yield _Source(store, path)


def _check_has_store(path: str) -> None:
    """Refuses a file without the store's tables, before opening it changes its journal mode."""
    # A missing or unreadable file is left to the store, which has clearer errors for that.
    with suppress(sqlite3.Error, OSError), closing(_connect_read_only(path)) as connection:
        if not connection.execute(_sql.SCHEMA_EXISTS).fetchall():
            raise SchemaMismatch(f"{path!r} has no durable tables: check the path")


def _connect_read_only(path: str) -> sqlite3.Connection:
    path = os.path.realpath(path)
    stamp = None if _access.may_write(path) else _access.at_rest(path)
    uri = _access.uri(path, _access.read_only_options(path, stamp) if stamp else "mode=ro")
    return sqlite3.connect(uri, uri=True, isolation_level=None)


@contextmanager
def _snapshot(path: str) -> Generator[sqlite3.Connection]:
    """Yields a connection that cannot write, in a transaction. Raises: `SchemaMismatch`."""
    with closing(_connect_read_only(path)) as connection:
        connection.create_function("plain_waits", 1, _plain_waits)
        connection.execute(_sql.SNAPSHOT)
        _check_version(connection, path)
        yield connection


def _check_version(connection: sqlite3.Connection, path: str) -> None:
    """Refuses a newer schema, which may hold data that this code would not copy."""
    version = connection.execute(_sql.SCHEMA_VERSION).fetchone()[0]
    if version > VERSION:
        raise SchemaMismatch(
            f"{path!r} has schema version {version}, and a copy knows only {VERSION}: upgrade "
            "durable-sqlite"
        )


def _next_rows(cursor: sqlite3.Cursor) -> list[_Row]:
    rows, size = list[_Row](), 0
    for row in cursor:
        rows.append(row)
        size += sum([len(one) for one in row if isinstance(one, str | bytes)])
        if len(rows) == _MOST_ROWS or size > _MOST_SIZE:
            break
    return rows


def _plain_waits(stored: str | None) -> str | None:
    """Returns the JSON as Postgres prints it, so that the checksums agree."""
    waits = json.loads(stored or "[]")
    return json.dumps(waits, ensure_ascii=False) if waits else None
