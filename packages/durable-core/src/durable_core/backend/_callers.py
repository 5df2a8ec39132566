"""Finds the open transactions of whoever calls a store, so that no call waits for its caller.

The transactions are kept in context variables, which a call takes along to a blocking client's
thread.
"""

import asyncio
import sys
import time
from asyncio.tasks import sleep
from collections.abc import Awaitable, Callable, Iterable
from contextlib import AbstractContextManager
from contextvars import ContextVar
from dataclasses import dataclass
from functools import cache
from importlib import import_module
from typing import Protocol, cast
from weakref import ref

_MOST = 16  # the most transactions that are remembered for one caller
# A task inherits the open transactions of its parent. The parent may be awaiting the task, which is
# a deadlock, or be about to commit. `_GRACE` is how many seconds the parent gets to commit, and
# `_PAUSE` is the time between two checks.
_GRACE, _PAUSE = 1.0, 0.02


@dataclass(frozen=True, slots=True)
class _Noted[T]:
    transaction: T
    task: ref[asyncio.Task[object]] | None

    def is_concurrent(self) -> bool:
        """Returns whether the transaction belongs to another task of the running event loop."""
        if self.task is None:
            return False
        owner = self.task()
        if owner is None:
            return True
        return owner is not _current_task() and owner.get_loop() is asyncio.get_running_loop()


class OpenTransactions[T]:
    """For each thread and task, the transactions open there. Make this a module global.

    Args:
        may_be_open: Returns false for a transaction that has ended, which is then forgotten.
    """

    def __init__(self, may_be_open: Callable[[T], bool]) -> None:
        self._may_be_open = may_be_open
        self._noted = ContextVar[tuple[_Noted[T], ...]]("durable_open_transactions", default=())

    def __bool__(self) -> bool:
        return bool(self._noted.get()) and bool(self._open())

    def add(self, transaction: T) -> None:
        """Notes a transaction of the calling thread or task."""
        task = _current_task()
        noted = _Noted(transaction, None if task is None else ref(task))
        if self._noted.get()[-1:] == (noted,):
            return
        others = [other for other in self._open() if other.transaction != transaction]
        self._noted.set((*others[1 - _MOST :], noted))

    def including(self, transactions: Iterable[T]) -> AbstractContextManager[object]:
        """Notes transactions from now until the end of a `with` block."""
        added = [_Noted(one, None) for one in transactions]
        return self._noted.set((*self._noted.get(), *added))

    async def any_blocks(self, blocks: Callable[[T], Awaitable[bool]]) -> bool:
        """Returns whether one of the caller's transactions has a lock that the call needs."""
        until = time.monotonic() + _GRACE
        for noted in self._open():
            while await blocks(noted.transaction):
                if not noted.is_concurrent() or time.monotonic() > until:
                    return True
                await sleep(_PAUSE)
        return False

    def _open(self) -> list[_Noted[T]]:
        return [noted for noted in self._noted.get() if self._may_be_open(noted.transaction)]


def _current_task() -> asyncio.Task[object] | None:
    try:
        return asyncio.current_task()
    except RuntimeError:
        return None


@dataclass(frozen=True, slots=True)
class OrmConnection:
    """A connection of Django, or a connection that SQLAlchemy's pool has handed out.

    The connection is held weakly: a connection that the application drops has to release its locks.
    """

    holder: ref[object]
    attribute: str

    @property
    def driver(self) -> object:
        """The driver's connection, or `None` once it is closed or back in the pool."""
        return getattr(self.holder(), self.attribute, None)


sqlite_connections: OpenTransactions[OrmConnection] = OpenTransactions(
    lambda connection: connection.driver is not None
)
"""The caller's connections to SQLite through an ORM. Any of them may have a write lock."""


def watch_sqlalchemy() -> None:
    """If SQLAlchemy is loaded, adds the connections that it uses to `sqlite_connections`.

    The connections are added at each statement, because a session may have got its connection in
    another thread, as in a dependency of FastAPI.
    """
    if "sqlalchemy" in sys.modules:
        listen_to_statements("sqlite", "SQLiteDialect", _note_statement)


@cache
def listen_to_statements(database: str, dialect: str, listener: Callable[..., None]) -> None:
    """Makes a dialect of SQLAlchemy call a listener at each statement. Safe to repeat."""
    target = getattr(import_module(f"sqlalchemy.dialects.{database}.base"), dialect)
    for name in ("do_execute", "do_executemany", "do_execute_no_params"):
        import_module("sqlalchemy.event").listen(target, name, listener)


def _note_statement(*args: object) -> None:
    # SQLAlchemy passes its execution context as the last argument.
    connection = getattr(args[-1], "root_connection", None)
    if connection is not None:
        note_pooled(connection.connection)


def note_pooled(pooled: object) -> None:
    """Adds a connection of SQLAlchemy's pool to `sqlite_connections`, if it is one to SQLite."""
    connection = OrmConnection(ref(pooled), "driver_connection")
    # Only the connections of sqlite3 and aiosqlite have `total_changes`.
    if hasattr(type(connection.driver), "total_changes"):
        sqlite_connections.add(connection)


class _AtomicBlock(Protocol):
    _from_testcase: bool


class DjangoConnection(Protocol):
    """The used part of Django's connection."""

    alias: str
    vendor: str
    connection: object
    in_atomic_block: bool
    atomic_blocks: list[_AtomicBlock]

    def on_commit(self, func: Callable[[], object], /) -> None: ...
    def validate_no_broken_transaction(self) -> None: ...


def _django_connections() -> list[DjangoConnection]:
    """Returns the calling thread's connections of Django, without importing it."""
    connections = getattr(sys.modules.get("django.db"), "connections", None)
    if connections is None or not sys.modules["django.conf"].settings.configured:
        return []
    # The cast is needed because Django has no type annotations.
    return cast("list[DjangoConnection]", connections.all(initialized_only=True))


def blocking_call() -> AbstractContextManager[object]:
    """Adds this thread's Django connections to `sqlite_connections`, for a `with` block.

    A blocking client needs this, because its store call runs in another thread.
    """
    watch_sqlalchemy()
    of_sqlite = [one for one in _django_connections() if one.vendor == "sqlite"]
    return sqlite_connections.including(OrmConnection(ref(one), "connection") for one in of_sqlite)


def django_transaction() -> DjangoConnection | None:
    """Returns a connection on which this thread is in an atomic block that can commit."""
    for connection in _django_connections():
        blocks = connection.atomic_blocks
        if blocks and not any(block._from_testcase for block in blocks):  # pyright: ignore[reportPrivateUsage]
            return connection
    return None
