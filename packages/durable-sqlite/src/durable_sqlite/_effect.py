"""Transactional steps: `transact` runs a function that gets a cursor in the transaction."""

import inspect
import sqlite3
from collections.abc import Callable, Iterable
from types import FunctionType
from typing import TYPE_CHECKING, Never

from durable_core.errors import Misconfigured

if TYPE_CHECKING:
    from sqlite3 import _Parameters  # pyright: ignore[reportPrivateUsage] - of a cursor's own methods
else:  # only the stubs have that name, and `inspect.signature` evaluates annotations
    _Parameters = object


def codes(names: str) -> frozenset[int]:
    """Returns the numbers that SQLite has for some names, without their `SQLITE_`."""
    return frozenset(getattr(sqlite3, f"SQLITE_{name}") for name in names.split())


_DENIED = codes("TRANSACTION SAVEPOINT ATTACH DETACH")
# Which of the authorizer's two texts names the table. The other may name a column or an index. A
# temporary table or view would hide the store's table of that name, and `temp.name` makes one too.
_TABLE_IS_FIRST = codes(
    "INSERT UPDATE DELETE DROP_TABLE CREATE_TABLE CREATE_VIEW CREATE_VTABLE CREATE_TEMP_TABLE "
    "CREATE_TEMP_VIEW"
)
_TABLE_IS_SECOND = codes(
    "ALTER_TABLE CREATE_INDEX DROP_INDEX CREATE_TRIGGER CREATE_TEMP_TRIGGER DROP_TRIGGER"
)
# The PRAGMAs whose argument says what to read. That of any other is a new setting.
_INSPECTIONS = (
    "foreign_key_check",
    "foreign_key_list",
    "index_info",
    "index_list",
    "index_xinfo",
    "integrity_check",
    "quick_check",  # which `ALTER TABLE … ADD COLUMN` runs for a new constraint
    "table_info",
    "table_list",
    "table_xinfo",
)
_TABLES = (
    "asked",
    "cached",
    "checkpoint",
    "claim",
    "counter",
    "irregular",
    "keeper",
    "roster",
    "open",
    "paused",
    "place",
    "place_count",
    "priority",
    "queue",
    "schema",
    "sent",
    "stream",
    "tag",
    "waiter",
    "worker",
)
_OURS = frozenset(f"workflow_{name}" for name in _TABLES)


class EffectCursor(sqlite3.Cursor):
    """A cursor in the transaction that will also hold the record. It is valid during the step.

    It is a `sqlite3.Cursor` that cannot end the transaction: statements that begin, commit, roll
    back, savepoint, attach, detach, set a PRAGMA or write to the store's own tables raise
    `sqlite3.DatabaseError`; `connection` and `executescript` are refused. Once a statement has
    raised, the step fails with that error (`failed`) even if it catches it. [CKP-TRANSACT-OWN]

    Attributes:
        failed: The error that the step will fail with, or `None`.
    """

    def __init__(self, connection: sqlite3.Connection) -> None:
        super().__init__(connection)
        self.__connection = connection
        self.failed: sqlite3.Error | None = None

    def __repr__(self) -> str:
        return "<EffectCursor>"

    @property
    def connection(self) -> Never:
        """Refuses: the connection is the store's."""
        raise Misconfigured(
            "a transactional step has a cursor and no connection: the store owns the transaction"
        )

    def execute(self, sql: str, parameters: _Parameters = (), /) -> EffectCursor:
        """Runs one statement."""
        try:
            self.__open()
            super().execute(sql, parameters)
        except sqlite3.Error as error:
            self.__note(error)
            raise
        return self

    def executemany(self, sql: str, parameters: Iterable[_Parameters], /) -> EffectCursor:
        """Runs one statement once per row of parameters."""
        try:
            self.__open()
            super().executemany(sql, parameters)
        except sqlite3.Error as error:
            self.__note(error)
            raise
        return self

    def executescript(self, sql_script: str, /) -> Never:
        """Refuses: it would commit first."""
        raise Misconfigured(
            "a transactional step cannot use executescript, which commits: execute one statement "
            "at a time"
        )

    if not TYPE_CHECKING:  # so that rows keep the type which sqlite3 gives them

        def __next__(self):
            return self.__noted(super().__next__)

        def fetchone(self):
            """Returns the next row, or `None`."""
            return self.__noted(super().fetchone)

        def fetchmany(self, size=None):
            """Returns the next rows."""
            return self.__noted(super().fetchmany, self.arraysize if size is None else size)

        def fetchall(self):
            """Returns the rows that are left."""
            return self.__noted(super().fetchall)

        def __noted(self, call, *args):
            try:
                return call(*args)
            except sqlite3.Error as error:
                self.__note(error)
                raise

    def __open(self) -> None:
        if not self.__connection.in_transaction:
            raise sqlite3.ProgrammingError(
                "the transaction of this step is over: a statement rolled it back"
            )

    def __note(self, error: sqlite3.Error) -> None:
        if self.failed is None:
            self.failed = error


SqliteEffect = Callable[[EffectCursor], object]
"""`def effect(cursor): …`: the function of a transactional step.

It runs in the store's thread, and its result is recorded in the same transaction.
"""


def check(effect: SqliteEffect) -> None:
    """Refuses what is not an ordinary function."""
    if type(effect) is FunctionType and not effect.__code__.co_flags & inspect.CO_COROUTINE:
        return  # fast path for a plain function
    if not callable(effect):
        raise Misconfigured(
            "on SQLite a transactional step is a function that takes a cursor, not "
            f"{type(effect).__name__}"
        )
    if inspect.iscoroutinefunction(effect):
        raise Misconfigured(
            "on SQLite a transactional step is an ordinary function and not `async def`: it runs "
            "while the transaction is open"
        )


class Guard:
    """The authorizer that SQLite asks about each statement it prepares.

    It restricts only the statements of transactional steps.

    Attributes:
        may_rename_temp: Whether a step has ever altered a temporary table. SQLite does not tell
            the authorizer a table's new name.
    """

    __slots__ = ("effect", "may_rename_temp")

    def __init__(self) -> None:
        self.effect: bool = False
        self.may_rename_temp: bool = False

    def __repr__(self) -> str:
        return f"<Guard{' of an effect' if self.effect else ''}>"

    def __call__(
        self,
        action: int,
        first: str | None,
        second: str | None,
        _database: str | None,
        _trigger: str | None,
    ) -> int:
        """Returns whether SQLite may prepare the statement."""
        if self.effect and _is_denied(action, first or "", second):
            return sqlite3.SQLITE_DENY
        if self.effect and action == sqlite3.SQLITE_ALTER_TABLE and first == "temp":
            self.may_rename_temp = True
        return sqlite3.SQLITE_OK


def _is_denied(action: int, first: str, second: str | None) -> bool:
    """Returns whether a step may not do this. See "Authorizer Action Codes" in SQLite's manual."""
    if action == sqlite3.SQLITE_PRAGMA:
        return second is not None and first.lower() not in _INSPECTIONS
    if action in _TABLE_IS_FIRST:
        return first.lower() in _OURS
    if action in _TABLE_IS_SECOND:
        return second in _OURS
    return action in _DENIED


class GuardedConnection(sqlite3.Connection):
    """The store's connection, with a `Guard` as its authorizer.

    The guard is installed from the start, so that turning it on for a step costs nothing.
    """

    def guarded(self) -> None:
        """Installs the `Guard` as the authorizer."""
        self.guard: Guard = Guard()
        self.set_authorizer(self.guard)


def apply(connection: sqlite3.Connection, effect: SqliteEffect) -> object:
    """Runs the step function and returns its result.

    Raises: what it raises, or the database error that it swallowed.
    """
    assert isinstance(connection, GuardedConnection)
    cursor = EffectCursor(connection)
    connection.guard.effect = True
    try:
        result = effect(cursor)
    finally:
        connection.guard.effect = False
        cursor.close()
    if cursor.failed is not None:
        raise cursor.failed
    if not connection.in_transaction:
        raise sqlite3.ProgrammingError(
            "the transactional step ended the transaction that it was given"
        )
    if connection.guard.may_rename_temp:
        _refuse_hidden_tables(connection)
    return result


def _refuse_hidden_tables(connection: sqlite3.Connection) -> None:
    rows = connection.execute("SELECT lower(name) FROM temp.sqlite_master WHERE type = 'table'")
    if hidden := _OURS.intersection(name for (name,) in rows):
        raise sqlite3.DatabaseError(
            f"the temporary table {min(hidden)} would hide a table of the store: use another name"
        )
