"""The file's only write lock, which the store shares with the application's connections."""

import asyncio
import os
import sqlite3
import time
from asyncio.tasks import sleep
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import asynccontextmanager, closing, suppress
from functools import partial

from durable_core.backend.drivers import OrmConnection, sqlite_connections
from durable_core.errors import Misconfigured
from durable_sqlite import _sql
from durable_sqlite._borrowed import Borrowed

# After steps have followed each other for `_BUSY` seconds, they pause for `_GAP`. SQLite's busy
# handler sleeps for up to 0.1 s, so a writer that uses it would miss the short gaps between steps.
_BUSY, _GAP = 1.0, 0.11


class StepTurns:
    """Lets the ORM steps of one event loop have the write lock one after the other.

    Args:
        flush: Waits for the store's own pending writes.
    """

    def __init__(self, flush: Callable[[], Awaitable[None]]) -> None:
        self._flush = flush
        self._lock = asyncio.Lock()
        self._busy_since = self._released = time.monotonic() - _GAP

    @asynccontextmanager
    async def take(self) -> AsyncGenerator[None]:
        """Waits for the steps that came earlier, and lets other writers in between."""
        async with self._lock:
            await self._let_others_write()
            try:
                yield
            finally:
                self._released = time.monotonic()

    async def _let_others_write(self) -> None:
        now = time.monotonic()
        if now - self._released >= _GAP:
            self._busy_since = now
            return
        if now - self._busy_since > _BUSY:
            await sleep(_GAP)
            self._busy_since = time.monotonic()
        # The step will meet the same error, and count it as its failure.
        with suppress(sqlite3.Error):
            await self._flush()  # lets the store's pending writes, such as heartbeats, go first


async def is_locked_by_caller(path: str) -> bool:
    """Returns whether an ORM's transaction in the calling thread or task has the write lock."""
    return await sqlite_connections.any_blocks(partial(_has_lock, path))


async def refuse_callers_lock(path: str) -> None:
    """Raises `Misconfigured` if a write of the store would wait for its own caller."""
    if sqlite_connections and await is_locked_by_caller(path):
        raise Misconfigured(
            f"this call would wait for the write lock of {path!r}, which your own open transaction "
            "holds: make it after the commit, in Django with transaction.on_commit(). start, "
            "answer, signal, send and cancel can be part of the transaction, through joined()"
        )


async def _has_lock(path: str, connection: OrmConnection) -> bool:
    try:
        borrowed = Borrowed(connection.driver)
        if not borrowed.connection.in_transaction:
            return False
        return await borrowed.run(partial(_is_writing, borrowed.connection, path))
    # The connection is closed, of another driver, or bound to another thread. aiosqlite raises
    # `ValueError`.
    except Misconfigured, sqlite3.Error, ValueError:
        return False


class _Status(Exception):
    """Ends a backup after its first step."""


def _is_writing(connection: sqlite3.Connection, path: str) -> bool:
    """Returns whether a connection's transaction has written to the file, or began IMMEDIATE.

    sqlite3 does not have `sqlite3_txn_state`. But SQLite refuses a backup from a connection with a
    write transaction, and from no other one in WAL mode.
    """
    with closing(connection.cursor()) as cursor:
        cursor.row_factory = None
        files = {name: file for _, name, file in cursor.execute(_sql.DATABASES)}
    if not os.path.exists(files["main"]) or not os.path.samefile(files["main"], path):
        return False
    statuses: list[int] = []

    def stop(status: int, _remaining: int, _total: int) -> None:
        statuses.append(status)
        raise _Status

    with closing(sqlite3.connect(":memory:")) as target, suppress(_Status):
        connection.backup(target, pages=1, progress=stop)
    return statuses[0] in (sqlite3.SQLITE_BUSY, sqlite3.SQLITE_LOCKED)
