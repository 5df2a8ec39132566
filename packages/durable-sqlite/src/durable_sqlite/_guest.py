"""Writes in the application's transactions: joined calls, and transactional steps of an ORM."""

import os
import sqlite3
import sys
import time
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from datetime import timedelta
from functools import partial

from durable_core.backend.drivers import abandon, is_of_orm
from durable_core.contract import Client, Guest, Pass, Recorded, Starter
from durable_core.errors import Fenced, Misconfigured
from durable_core.keys import check_key, check_workflow
from durable_sqlite import _claims, _records, _schema, _sql, _streams
from durable_sqlite._borrowed import Borrowed
from durable_sqlite._client import ClientHalf
from durable_sqlite._coding import SqliteCoding, Stored
from durable_sqlite._connection import SqliteConnection
from durable_sqlite._effect import codes
from durable_sqlite._process_lock import Alive
from durable_sqlite._transaction import Tx

_WRITES = codes("INSERT UPDATE DELETE")


class SqliteGuest:
    """Implements `Guest`: runs the store's statements on the application's connections.

    It uses no connection of the store, and no event loop.
    """

    def __init__(self, connection: SqliteConnection, queue: str, coding: SqliteCoding) -> None:
        self.path: str = connection.path
        self._clock = connection.clock
        self._store_file = connection._store_file  # pyright: ignore[reportPrivateUsage]
        self._queue = queue
        self._coding = coding

    def __repr__(self) -> str:
        return f"<SqliteGuest in {self.path!r}>"

    def joined(self, connection: object, /) -> Client:
        """Returns a client that writes in the connection's transaction. [DUR-JOINED]"""
        if not is_of_orm(connection):
            borrowed = Borrowed(connection)
            # A plain sqlite3 connection can be checked right here. One of aiosqlite needs its own
            # thread.
            if borrowed.connection is connection:
                borrowed.with_plain_text(partial(self._check, borrowed))
        return JoinedClient(connection, self, self._queue, self._coding)

    async def apply(
        self, connection: object, holder: Pass, key: str, work: Callable[[], Awaitable[object]], /
    ) -> Recorded:
        """Awaits `work`, and records its result in the connection's transaction.

        It holds SQLite's only writer meanwhile, so nobody else can take the workflow or the key.

        Clauses: [GST-ATOMIC] [GST-ONCE] [GST-FENCED] [GST-OWN]
        """
        workflow = holder.workflow
        check_key(workflow, key)
        borrowed = await Borrowed.of(connection)
        earlier = await self.write(borrowed, _find_record, holder, key)
        if earlier is not None:
            return Recorded(self._coding.decode(workflow, key, earlier), False)
        began = time.monotonic_ns()
        result = await _without_commit(borrowed, work, f"step {key!r} of workflow {workflow!r}")
        took = (time.monotonic_ns() - began) // 1_000
        stored, value = self._coding.encode(workflow, key, result)
        self.check_files()
        await self.write(borrowed, _record, holder, key, stored, took)
        return Recorded(value, True)

    async def publish_in(
        self, connection: object, holder: Pass, step: str, values: Sequence[object], keep: int, /
    ) -> None:
        """Adds entries to the stream in the connection's transaction."""
        workflow = holder.workflow
        stored = [self._coding.encode(workflow, step, value)[0] for value in values]
        borrowed = await Borrowed.of(connection)
        await self.write(borrowed, _streams.publish, workflow, holder.token, step, stored, keep)

    def check_files(self) -> None:
        """Raises `FileLost` if the write-ahead log was deleted while this process had it open.

        The application's connections then write to the deleted log too.
        """
        self._store_file.check_current_database()

    async def write[*Ts, T](
        self, borrowed: Borrowed, work: Callable[[Tx, *Ts], T], *args: *Ts
    ) -> T:
        """Writes atomically under the write lock, and leaves the caller's transaction open."""
        return await borrowed.run(lambda: self._write(borrowed, lambda tx: work(tx, *args)))

    def _write[T](self, borrowed: Borrowed, work: Callable[[Tx], T]) -> T:
        tx = self._check(borrowed)
        tx.execute(_sql.JOINED)
        try:
            # Take the write lock first. After a read, SQLite would fail immediately instead of
            # waiting for it.
            tx.execute(_sql.LOCK)
            self._verify_schema(tx)
            _schema.adapt(tx)
            tx.tick()
            value = work(tx)
        except BaseException:
            # Otherwise SQLite has rolled back the whole transaction.
            if tx.connection.in_transaction:
                tx.execute(_sql.JOINED_UNDONE)
                tx.execute(_sql.JOINED_KEPT)
            raise
        tx.execute(_sql.JOINED_KEPT)
        return value

    def _check(self, borrowed: Borrowed) -> Tx:
        """Returns the open transaction. It reads no table, unless it raises `Misconfigured`."""
        borrowed.need_transaction()
        tx = Tx(borrowed.connection, self._clock, Alive(self.path))
        files = {name: path for _, name, path in tx.execute(_sql.DATABASES).fetchall()}
        if not _is_same_file(files["main"], self.path):
            raise Misconfigured(
                "joined() and transactional steps take a connection whose main database is "
                f"{self.path!r}, not {files['main'] or ':memory:'!r}: no commit can hold both"
            )
        try:
            tx.execute(f"EXPLAIN {_sql.LOCK}").fetchall()
        except sqlite3.OperationalError:
            self._verify_schema(tx)
            raise
        return tx

    def _verify_schema(self, tx: Tx) -> None:
        if not _schema.verify(tx.connection, self.path):
            raise Misconfigured(f"{self.path!r} has no schema yet: prepare the store first")


def _is_same_file(one: str, other: str) -> bool:
    try:
        return os.path.samefile(one, other)
    except OSError:
        return False


def _find_record(tx: Tx, holder: Pass, key: str) -> Stored | None:
    claim = _claims.unless_fenced(tx, holder.workflow, holder.token)
    if claim is None:
        raise Fenced(holder.workflow, holder.token, key)
    _claims.count_as_heartbeat(tx, holder.workflow, claim)
    return _records.recorded(tx, holder.workflow, key)


def _record(tx: Tx, holder: Pass, key: str, stored: Stored, took: int) -> None:
    if _records.record(tx, holder, key, stored, took) is not None:
        raise Misconfigured(
            f"step {key!r} of workflow {holder.workflow!r} wrote a record under its own key"
        )


class _CommitGuard:
    """An authorizer that refuses a commit, and after a rollback every write."""

    def __init__(self) -> None:
        self.was_ended = False
        self.has_refused = False

    def __call__(self, action: int, first: str | None, *_: str | None) -> int:
        if action == sqlite3.SQLITE_TRANSACTION and first != "BEGIN":
            self.was_ended = True
        is_commit = action == sqlite3.SQLITE_TRANSACTION and first == "COMMIT"
        if is_commit or (self.was_ended and action in _WRITES):
            self.has_refused = True
            return sqlite3.SQLITE_DENY
        return sqlite3.SQLITE_OK


async def _without_commit(
    borrowed: Borrowed, work: Callable[[], Awaitable[object]], step: str
) -> object:
    """Awaits `work`. Raises: `Misconfigured` if it tries to end the transaction. [GST-OWN]"""
    connection = borrowed.connection
    guard = _CommitGuard()
    ended = Misconfigured(
        f"{step} tried to end its transaction, and was rolled back: remove the commit or "
        "rollback, because the step commits when the function returns"
    )
    try:
        await borrowed.run(partial(connection.set_authorizer, guard))
        result = await work()
    except Exception as error:
        if guard.has_refused:
            raise ended from error
        raise
    finally:
        with suppress(sqlite3.ProgrammingError, ValueError):  # the ORM has closed the connection
            await borrowed.run(partial(connection.set_authorizer, None))
    if guard.was_ended or not connection.in_transaction:
        raise ended
    return result


class JoinedClient(ClientHalf):
    """A `Client` bound to an open transaction.

    Each call is atomic within it, and takes effect when the transaction commits.
    """

    _most_starts = sys.maxsize

    def __init__(
        self, connection: object, guest: SqliteGuest, queue: str, coding: SqliteCoding
    ) -> None:
        super().__init__(queue, coding)
        self._connection = connection
        self._guest = guest

    def __repr__(self) -> str:
        return f"JoinedClient({self._guest.path!r}, queue={self._queue!r})"

    @property
    def coding(self) -> SqliteCoding:
        """Implements `Coded.coding`."""
        return self._coding

    def roundtrip(self, value: object, /) -> object:
        """Returns a value as it would come back from the store."""
        return self._coding.roundtrip(value)

    async def last_records(self, workflow: str, count: int, /) -> dict[str, object]:
        """Returns the last `count` records in order, as the transaction sees them."""
        check_workflow(workflow)
        stored = await self._write(_records.load_last, workflow, count)
        return self._coding.decode_all(workflow, stored)

    async def age_of(self, workflow: str, /) -> timedelta:
        """For `cancel`: returns the age of a workflow's first record, or zero."""
        check_workflow(workflow)
        return timedelta(microseconds=await self._write(_records.age, workflow))

    async def _write[*Ts, T](self, work: Callable[[Tx, *Ts], T], *args: *Ts) -> T:
        borrowed = await Borrowed.of(self._connection)
        await borrowed.run(borrowed.need_transaction)
        self._guest.check_files()
        try:
            return await self._guest.write(borrowed, work, *args)
        except sqlite3.Error as error:
            if not borrowed.connection.in_transaction:
                error.add_note("SQLite has rolled back your whole transaction.")
                await self._disconnect_orm(borrowed)
            raise

    async def _disconnect_orm(self, borrowed: Borrowed) -> None:
        """Closes an ORM's connection after a rollback, so that the ORM's commit fails."""
        if is_of_orm(self._connection):
            await borrowed.close()
            await abandon(self._connection)


_: type[Client] = JoinedClient
_starter: type[Starter] = JoinedClient
_guest: type[Guest] = SqliteGuest
