"""The client half, in a transaction of the store's or of the application's. [DUR-JOINED]"""

from __future__ import annotations

import os
import sqlite3
from collections.abc import Callable, Sequence
from datetime import timedelta
from typing import TypeVar, TypeVarTuple

from durable_core.contract import Client, Entry, Recorded, Start
from durable_core.deprecation import accepts_former_name
from durable_core.errors import Misconfigured, ReservedKey
from durable_core.keys import INBOX, INPUT, check_ahead, check_once, check_open_key, check_workflow
from durable_sqlite import _starts, _turns, schema, sql
from durable_sqlite._coding import SqliteCoding, Stored
from durable_sqlite._process_lock import Alive
from durable_sqlite._transaction import Clock, Tx, micros

T = TypeVar("T")
Ts = TypeVarTuple("Ts")

_STARTS = 1_000  # in one commit at most, so that other writers get their turn


class ClientHalf:
    """What a handler needs; `_write` says in which transaction."""

    def __init__(self, queue: str, coding: SqliteCoding) -> None:
        self._queue, self._coding = queue, coding

    async def _write(self, work: Callable[[Tx, *Ts], T], *args: *Ts) -> T:
        raise NotImplementedError

    async def arrive(
        self,
        workflow: str,
        key: str,
        value: object,
        /,
        *,
        asked: bool = False,
        ahead: timedelta = timedelta(0),
    ) -> Recorded:
        """Records a value and lets the workflow run.

        Clauses: [DUR-ARRIVE] [DUR-ARRIVE-ASKED] [DUR-ARRIVE-AHEAD]

        Raises: `ReservedKey`, `NotEncodable`, `NotAsked`.
        """
        try:
            check_open_key(workflow, key, allow_input=True)
        except ReservedKey:
            if not await accepts_former_name(self, workflow, key):
                raise
        check_ahead(ahead)
        stored, loaded = self._coding.encode(workflow, key, value)
        other = await self._write(
            _turns.arrive, self._queue, workflow, key, stored, asked, micros(ahead)
        )
        return self._coding.recorded(workflow, key, loaded, other)

    async def deliver(
        self, workflow: str, value: object, /, *, once: str | None = None, asked: bool = False
    ) -> Entry[object]:
        """Adds a message to the inbox and lets the workflow run. [DUR-DELIVER] [DUR-DELIVER-ASKED]

        Raises: `NotEncodable`, `NotAsked`.
        """
        check_workflow(workflow)
        check_once(once)
        stored, _ = self._coding.encode(workflow, INBOX, value)
        return self._coding.entry(
            workflow, await self._write(_turns.deliver, self._queue, workflow, stored, once, asked)
        )

    async def start_many(self, starts: Sequence[Start], /) -> Sequence[Recorded]:
        """Starts workflows, and returns the stored input of each.

        Clauses: [STA-ATOMIC] [STA-ONCE] [STA-QUEUE] [STA-DELAY] [STA-AHEAD]

        Raises: `NotEncodable`.
        """
        encoded = [_starts.encode(start, self._queue, self._coding) for start in starts]
        others: list[Stored | None] = []
        for first in range(0, len(encoded), _STARTS):
            others += await self._write(_starts.start_many, encoded[first : first + _STARTS])
        return [
            self._coding.recorded(start.workflow, INPUT, start.loaded, other)
            for start, other in zip(encoded, others, strict=True)
        ]

    async def deliver_or_start(
        self, start: Start, message: object, /, *, once: str | None = None
    ) -> Entry[object]:
        """Adds a message to the inbox, and starts the workflow unless it is running.

        Clauses: [STA-DELIVER] [STA-AGAIN] [STA-REPEAT]

        Raises: `NotEncodable`, `NotAsked`.
        """
        encoded = _starts.encode(start, self._queue, self._coding)
        check_once(once)
        stored, _ = self._coding.encode(start.workflow, INBOX, message)
        entry = await self._write(_starts.deliver_or_start, encoded, stored, once, self._coding)
        return self._coding.entry(start.workflow, entry)

    async def delete(self, workflow: str, /) -> int:
        """Forgets the workflow, whatever it is doing, and says how many records it had.

        Clauses: [DUR-DELETE]
        """
        check_workflow(workflow)
        return await self._write(_turns.delete, self._queue, workflow)

    async def revive(self, workflow: str, /) -> bool:
        """Makes a failed workflow due in its own queue, and returns whether it had failed.

        Clauses: [DUR-REVIVE]
        """
        check_workflow(workflow)
        return await self._write(_turns.revive, workflow)


class JoinedClient(ClientHalf):
    """A `Client` bound to an open transaction.

    Each call is all or nothing within it; its commit decides about all of them.
    """

    def __init__(
        self, connection: object, path: str, clock: Clock, queue: str, coding: SqliteCoding
    ) -> None:
        super().__init__(queue, coding)
        if not isinstance(connection, sqlite3.Connection):
            name = f"{type(connection).__module__}.{type(connection).__qualname__}"
            raise Misconfigured(
                f"joined() takes a sqlite3.Connection, not {name}: with SQLAlchemy, take a "
                "session that is not async, and its `driver_connection`"
            )
        self._connection, self._path = connection, path
        self._tx = Tx(connection, clock, Alive(path))
        self._refuse_without_transaction()
        with _plain_text(connection):
            self._refuse_other_file()
            schema.adapt(self._tx)

    def __repr__(self) -> str:
        return f"JoinedClient({self._path!r}, queue={self._queue!r})"

    async def _write(self, work: Callable[[Tx, *Ts], T], *args: *Ts) -> T:
        """Writes atomically under the write lock, and leaves the caller's transaction open."""
        self._refuse_without_transaction()
        with _plain_text(self._connection):
            tx = self._tx
            tx.execute(sql.JOINED)
            try:
                tx.execute(sql.LOCK)
                tx.tick()
                value = work(tx, *args)
            except BaseException:
                if self._connection.in_transaction:  # else SQLite has rolled back all of it
                    tx.execute(sql.JOINED_UNDONE)
                    tx.execute(sql.JOINED_KEPT)
                raise
            tx.execute(sql.JOINED_KEPT)
            return value

    def _refuse_without_transaction(self) -> None:
        if not self._connection.in_transaction:
            raise Misconfigured(
                "joined() takes a connection with a transaction open: execute BEGIN IMMEDIATE first"
            )

    def _refuse_other_file(self) -> None:
        for _, name, path in self._tx.execute(sql.DATABASES).fetchall():
            if (
                name == "main"
                and path
                and os.path.exists(path)
                and os.path.samefile(path, self._path)
            ):
                if not schema.verify(self._connection, self._path):
                    raise Misconfigured(
                        f"{self._path!r} has no schema yet: prepare the store first"
                    )
                return
        raise Misconfigured(f"joined() takes a connection whose main database is {self._path!r}")


class _plain_text:
    """Makes the application's connection return text as `str` inside the block."""

    def __init__(self, connection: sqlite3.Connection) -> None:
        self._connection = connection

    def __enter__(self) -> None:
        self._factory = self._connection.text_factory
        self._connection.text_factory = str

    def __exit__(self, *_: object) -> None:
        self._connection.text_factory = self._factory


_: type[Client] = JoinedClient
