"""One connection to the file, for one thread.

It is opened on first use, and again after a fork or an error that may have broken it.
"""

import os
import sqlite3
import time
from collections.abc import Callable
from contextlib import suppress
from types import TracebackType

from durable_core.errors import DurableError
from durable_sqlite import _access, _lost_log, _schema, _sql
from durable_sqlite._effect import GuardedConnection, codes
from durable_sqlite._file import Options, is_busy, open_file, unless_busy
from durable_sqlite._forks import Gate
from durable_sqlite._log_hold import LogHolds, may_still_be_held
from durable_sqlite._open_files import FileLost, OpenFiles, StoreFile
from durable_sqlite._process_lock import Alive
from durable_sqlite._transaction import Changes, Clock, Tx

# After an error with one of these codes, the connection is opened again.
_SUSPECT = codes("READONLY IOERR CORRUPT CANTOPEN PROTOCOL NOTADB NOMEM")
_LONG_LOG = 32 << 20  # bytes; above this size the log is truncated, which waits for readers
_COMMITS = 32  # commits between two checks of the log's size
# Truncating the log waits at most so many seconds for readers. After a timeout it does not wait
# again for ten times as long.
_FOR_READERS = 1.0
_FORKED_DURING_WRITE = (
    "database is locked, and stays so in this process, because it was forked during a write. Fork "
    "outside transactional steps and keep those short, or start processes with `spawn`"
)


class Database:
    """Runs reads directly, and writes in transactions.

    `with database as tx:` is one transaction.
    """

    def __init__(
        self, store_file: StoreFile, options: Options, clock: Clock, *, writes: bool = False
    ) -> None:
        self.path: str = store_file.path
        self._store_file = store_file
        self._options = options
        self._clock, self._alive, self._writes = clock, Alive(store_file.path), writes
        self._tx: Tx | None = None
        self._files: OpenFiles  # `_connect` sets these three for each connection.
        self._process: int
        self._is_writable: bool
        self._stamp: _access.Stamp | None = None  # set while the file is read without locks
        self._commits = 0
        self._no_waiting_before = 0.0
        # when the next transaction was requested, by the monotonic clock
        self.asked: float | None = None
        self._gate = Gate(self)

    def __repr__(self) -> str:
        return f"<Database {self.path!r}{'' if self._tx is None else ', open'}>"

    def _opened(self) -> Tx:
        if self._is_outdated():
            self._disconnect()
        return self._tx or self._connect()

    def _connect(self) -> Tx:
        self._store_file.check()
        connection, self._is_writable, self._stamp = open_file(self.path, self._options)
        self._files = self._store_file.add_connection(connection, is_writable=self._is_writable)
        self._process = os.getpid()
        tx = self._tx = Tx(connection, self._clock, self._alive)
        if self._is_writable:
            self._files.check_index_is_own()
            if self._writes:
                self._alive.open()
        _schema.adapt(tx)
        self._clock.resume_from(tx.execute(_sql.LAST_NUMBER_AT).fetchall()[0][0])
        return tx

    def _is_outdated(self) -> bool:
        """Returns whether the connection reads without locks, and the file has changed."""
        return self._stamp is not None and _access.at_rest(self.path) != self._stamp

    def until(self, due: int) -> float:
        """Returns the seconds until an instant of the store's clock. It is thread-safe."""
        return (due - self._clock.read()) / 1e6

    def read[*Ts, T](self, work: Callable[[Tx, *Ts], T], *args: *Ts) -> T:
        """Runs a read and returns its result.

        A read of several statements has to take its own snapshot.
        """
        with self._gate:
            tx = self._opened()
            self._files.check()
            tx.tick()
            if self._stamp is None:
                return unless_busy(self._options.patience, work, tx, *args)
            return self._read_without_locks(tx, work, *args)

    def _read_without_locks[*Ts, T](self, tx: Tx, work: Callable[[Tx, *Ts], T], *args: *Ts) -> T:
        """Reads, and reads again if a writer may have changed the file during that."""
        deadline = time.monotonic() + self._options.patience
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
        if self._tx is None:
            with self._gate:
                self._opened()  # opening has its own retries
        waited = 0.0 if self.asked is None else time.monotonic() - self.asked
        self.asked = None
        try:
            tx = unless_busy(self._options.patience - waited, self._begin)
        except sqlite3.OperationalError as error:
            if is_busy(error) and self._files.has_inherited_transaction:
                error.args = (_FORKED_DURING_WRITE,)
            raise
        tx.changes = Changes()
        return tx

    def _begin(self) -> Tx:
        """Tries once to begin a transaction. On success it holds `_gate` until `__exit__`.

        The gate is released between two tries, so that a fork can proceed: the forking thread may
        be the one that holds the write lock.
        """
        self._gate.__enter__()
        try:
            tx = self._opened()
            # Fail now, so that a step's function does not run when its commit must fail.
            if self._files.lost:
                raise FileLost(self._files.lost)
            tx.execute(_sql.BEGIN)
        except BaseException:
            self._gate.__exit__()
            raise
        return tx

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        tx = self._tx
        assert tx is not None  # `_gate` keeps a fork from closing the connection
        try:
            if kind is None:
                self._commit(tx)
        finally:
            if tx.connection.in_transaction:
                # If the rollback fails, SQLite has rolled back already, or will when the connection
                # is closed.
                with suppress(sqlite3.Error):
                    tx.execute(_sql.ROLLBACK)
            self._gate.__exit__()  # `_begin` entered it

    def _commit(self, tx: Tx) -> None:
        self._files.check()
        tx.execute(_sql.COMMIT)
        # Check again before the commit is acknowledged: the log may have been deleted meanwhile.
        self._files.check_log()
        self._commits += 1
        # SQLite never truncates the log by itself as long as there is always a reader.
        if not self._commits % _COMMITS and _access.size(self.path + "-wal") >= _LONG_LOG:
            self._empty_log(tx)

    def _empty_log(self, tx: Tx) -> None:
        """Copies the log into the database and truncates it, unless a reader prevents that."""
        begun = time.monotonic()
        with suppress(sqlite3.Error):  # the next call will report what is wrong
            while tx.execute(_sql.EMPTY_LOG).fetchall()[0][0]:  # true while a reader uses the log
                if begun < self._no_waiting_before or time.monotonic() > begun + _FOR_READERS:
                    self._no_waiting_before = max(
                        self._no_waiting_before, begun + 10 * _FOR_READERS
                    )
                    return
                time.sleep(0.001)

    def close_if_broken(self, error: BaseException) -> None:
        """Closes the connection after an error that may have broken it.

        The next call opens a new one, unless the log is lost.
        """
        if self._tx is None or not isinstance(error, sqlite3.Error):
            return
        is_suspect = getattr(error, "sqlite_errorcode", 0) & 0xFF in _SUSPECT
        if is_suspect or self._files.lost:
            with self._gate:
                self._disconnect()

    def close(self) -> None:
        """Closes the file permanently.

        Claims that are still held expire with their lease, and not immediately as those of a dead
        process, because this process keeps running.
        """
        with self._gate:
            # If this fails, the claims end immediately, like those of a dead process. That is safe,
            # because nobody can use them any more.
            with suppress(sqlite3.Error):
                self._leave_claims()
            self._disconnect(empties_log=self._is_last_writer and may_still_be_held(self.path))
        self._alive.close()

    @property
    def _is_last_writer(self) -> bool:
        """Whether it may write, and no store of this process has another connection to the file."""
        return self._tx is not None and self._is_writable and self._files.store_connections == 1

    def _leave_claims(self) -> None:
        name = self._alive.name
        if self._tx is not None and name and self._tx.execute(_sql.HOLDS, (name,)).fetchall():
            with self as tx:
                tx.execute(_sql.LEAVE_CLAIMS, (name,))

    def _disconnect(self, *, empties_log: bool = False) -> None:
        tx, self._tx = self._tx, None
        if tx is None:
            return
        self._store_file.remove_connection(tx.connection)
        if empties_log:
            with suppress(sqlite3.Error):  # if this fails, the commits stay in the log
                self._store_file.check()
                tx.execute(_sql.EMPTY_LOG).fetchall()
        with suppress(sqlite3.Error):  # an error while closing has no remedy
            if self._files.lost:
                _lost_log.close(tx.connection, self.path, self._files)
            else:
                tx.connection.close()

    # The following members implement `_forks.Connected`, which documents them.

    @property
    def is_in_step(self) -> bool:
        connection = None if (tx := self._tx) is None else tx.connection
        return isinstance(connection, GuardedConnection) and connection.guard.effect

    @property
    def can_pause(self) -> bool:
        if self._tx is None or self._process != os.getpid():
            return False
        # A process that has dropped its privileges could not connect again.
        return not self._is_writable or _access.may_write(self.path)

    def disconnect_for_fork(self, holds: LogHolds) -> None:
        held_for: Tx | None = None
        # A loop, because a signal handler may fork meanwhile. That leaves a new connection with
        # other descriptors, which must be held too.
        while self._is_last_writer and self._tx is not held_for:
            held_for = self._tx
            holds.add(self.path, self._files)
        self._disconnect()

    def reconnect(self) -> None:
        # Reconnect now, and not at the next call. A child process that has inherited one of the
        # application's connections has no locks, and relies on this connection to keep the log in
        # place.
        with suppress(sqlite3.Error, DurableError):  # the next call reports the error
            self._opened()
