"""One connection to the file, for one thread.

It is opened on first use, and again after an error that may have broken it.
"""

from __future__ import annotations

import os
import sqlite3
import time
from collections.abc import Callable
from types import TracebackType
from typing import TypeVar, TypeVarTuple

from durable_sqlite import _access, _schema, _sql
from durable_sqlite._file import open_file, unless_busy
from durable_sqlite._process_lock import Alive
from durable_sqlite._transaction import Changes, Clock, Tx
from durable_sqlite.effect import codes

T = TypeVar("T")
Ts = TypeVarTuple("Ts")

# after these the connection is opened again
_SUSPECT = codes("READONLY IOERR CORRUPT CANTOPEN PROTOCOL NOTADB NOMEM")
_LONG_LOG = 32 << 20  # bytes; above this size the log is truncated, which waits for readers
_COMMITS = 32  # between two checks of the size of the log
_FOR_READERS = 1.0  # seconds to wait for them at most, and a tenth of the time

# A forked process must not close its parent's connections. This set keeps them from the garbage
# collector until `close`.
_open: set[sqlite3.Connection] = set()


class StoreFile:
    """The path of a store, and the file that it had when the store was opened."""

    def __init__(self, path: str) -> None:
        self.path = path
        self._file: tuple[int, int] | None = None

    def __repr__(self) -> str:
        return f"<StoreFile {self.path!r}>"

    def opened(self) -> None:
        """Notes which file it is."""
        self._file = self._found()

    def check(self) -> None:
        """Raises if the open file was removed or replaced: writes to it would be lost."""
        if self._file is not None and self._found() != self._file:
            raise sqlite3.OperationalError(
                f"{self.path!r} was removed or replaced while it was open: open the store again"
            )

    def _found(self) -> tuple[int, int] | None:
        try:
            found = os.stat(self.path)
        except OSError:
            return None
        return found.st_dev, found.st_ino


class Database:
    """Runs reads directly, and writes in transactions.

    `with database as tx:` is one transaction.
    """

    def __init__(
        self,
        store_file: StoreFile,
        synchronous: str,
        patience: float,
        create: bool,
        clock: Clock,
        *,
        writes: bool = False,
    ) -> None:
        self.path: str = store_file.path
        self._store_file = store_file
        self._synchronous, self._patience, self._create = synchronous, patience, create
        self._clock, self._alive, self._writes = clock, Alive(store_file.path), writes
        self._tx: Tx | None = None
        self._stamp: _access.Stamp | None = None  # see `OpenFile`
        self._commits = 0
        self._no_waiting_before = 0.0
        # when the next transaction was requested, by the monotonic clock
        self.asked: float | None = None

    def __repr__(self) -> str:
        return f"<Database {self.path!r}{'' if self._tx is None else ', open'}>"

    def _opened(self) -> Tx:
        if self._is_outdated():
            self._close()
        if self._tx is None:
            self._store_file.check()
            connection, writable, self._stamp = open_file(
                self.path, self._synchronous, self._patience, self._create
            )
            self._store_file.opened()
            _open.add(connection)
            if self._writes and writable:
                self._alive.open()
            self._tx = Tx(connection, self._clock, self._alive)
            _schema.adapt(self._tx)
            self._clock.resume_from(self._tx.execute(_sql.LAST_NUMBER_AT).fetchall()[0][0])
        return self._tx

    def _is_outdated(self) -> bool:
        """Returns whether it reads without locks, and a writer has come since it was opened."""
        return self._stamp is not None and _access.at_rest(self.path) != self._stamp

    def until(self, due: int) -> float:
        """Returns the seconds until an instant of the store's clock. It is thread-safe."""
        return (due - self._clock.read()) / 1e6

    def read(self, work: Callable[[Tx, *Ts], T], *args: *Ts) -> T:
        """Runs a read and returns its result.

        A read of several statements has to take its own snapshot.
        """
        tx = self._opened()
        self._store_file.check()
        tx.tick()
        if self._stamp is None:
            return unless_busy(self._patience, work, tx, *args)
        return self._read_without_locks(tx, work, *args)

    def _read_without_locks(self, tx: Tx, work: Callable[[Tx, *Ts], T], *args: *Ts) -> T:
        """Reads, and reads again if a writer may have changed the file during that."""
        deadline = time.monotonic() + self._patience
        while time.monotonic() < deadline:
            try:
                found = work(tx, *args)
            except sqlite3.DatabaseError:
                if not self._is_outdated():
                    raise
            else:
                if not self._is_outdated():
                    return found
            tx = self._opened()
            tx.tick()
        raise sqlite3.OperationalError(f"{self.path!r} changed during every read: try again")

    def __enter__(self) -> Tx:
        """Begins a transaction.

        It is committed at the end of the block, or rolled back if the block raises.
        """
        tx = self._opened()
        waited = 0.0 if self.asked is None else time.monotonic() - self.asked
        self.asked = None
        unless_busy(self._patience - waited, tx.execute, _sql.BEGIN)
        tx.changes = Changes()
        return tx

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        tx = self._tx
        assert tx is not None  # only this thread closes the file, and between transactions
        try:
            if kind is None:
                tx.execute(_sql.COMMIT)
                self._store_file.check()  # before the commit is acknowledged
        finally:
            if tx.connection.in_transaction:
                try:
                    tx.execute(_sql.ROLLBACK)
                except sqlite3.Error:
                    pass  # SQLite has rolled back by itself, or will when the connection is closed
        self._commits += 1
        if kind is None and not self._commits % _COMMITS:
            self._empty_long_log(tx)

    def _empty_long_log(self, tx: Tx) -> None:
        """Truncates the log when it is large.

        SQLite never does that by itself as long as there is always a reader.
        """
        try:
            if os.path.getsize(self.path + "-wal") < _LONG_LOG:
                return
            begun = time.monotonic()
            while tx.execute(_sql.EMPTY_LOG).fetchall()[0][0]:  # a reader still uses it
                if begun < self._no_waiting_before or time.monotonic() > begun + _FOR_READERS:
                    self._no_waiting_before = max(
                        self._no_waiting_before, begun + 10 * _FOR_READERS
                    )
                    return
                time.sleep(0.001)
        except (OSError, sqlite3.Error):
            pass  # the commit has succeeded, and the next one will report what is wrong

    def close_if_broken(self, error: BaseException) -> None:
        """Closes the connection after an error that may have broken it.

        The next call opens a new one.
        """
        if (
            isinstance(error, sqlite3.Error)
            and getattr(error, "sqlite_errorcode", 0) & 0xFF in _SUSPECT
        ):
            self._close()

    def close(self) -> None:
        """Closes the file permanently.

        Claims that are still held are left to their lease: this process lives on.
        """
        if self._tx is not None and self._alive.name:
            try:
                if self._tx.execute(_sql.HOLDS, (self._alive.name,)).fetchall():
                    with self as tx:
                        tx.execute(_sql.LEAVE_CLAIMS, (self._alive.name,))
            except sqlite3.Error:
                pass  # then they end now, as those of a dead process: nobody can use them any more
        self._close()
        self._alive.close()

    def _close(self) -> None:
        tx, self._tx = self._tx, None
        if tx is not None:
            try:
                tx.connection.close()
            except sqlite3.Error:
                pass  # nothing more can be done with it
            _open.discard(tx.connection)
