"""The application's connections, of any driver, behind one interface.

Only psycopg 3 is imported. The other drivers are loaded already if the application has a
connection of theirs.
"""

import itertools
import json
import re
import sys
from collections.abc import Callable, Iterable, Sequence
from contextlib import closing
from typing import ClassVar, NamedTuple, Protocol, cast

import psycopg
from psycopg.pq import TransactionStatus
from psycopg.rows import tuple_row

from durable_core.backend.drivers import driver_connection, is_of_orm, name_of_type, package_of
from durable_core.errors import Misconfigured
from durable_postgres._driver import Connection, Rows, close, fetched

_JSONB = 3802  # the oid of that type
_DRIVERS = ("psycopg", "psycopg2", "asyncpg")


class Borrowed(Protocol):
    """A driver's connection, whatever row factories and adapters the application gave it."""

    is_async: ClassVar[bool]  # whether running a statement yields to the event loop

    @property
    def driver(self) -> object:
        """The connection itself."""
        ...

    @property
    def autocommits(self) -> bool:
        """Whether the next statement would be a transaction of its own."""
        ...

    async def fetch(self, statement: bytes, params: Sequence[object]) -> Rows:
        """Runs a statement with `%s` placeholders, and returns its rows."""
        ...

    async def execute(self, statement: str) -> None:
        """Runs a statement without parameters and rows."""
        ...

    def close(self) -> None:
        """Closes the connection."""
        ...


def check_kind(connection: object) -> None:
    """Refuses anything but a Postgres connection, as far as its class tells."""
    if not is_of_orm(connection):
        _adapt(connection)


async def borrow(connection: object) -> Borrowed:
    """Returns the connection on which the application has its transaction.

    Raises: `Misconfigured` if there is no such transaction.
    """
    borrowed = _adapt(await driver_connection(connection))
    if borrowed.autocommits:
        raise Misconfigured(
            "joined() and transactional steps take a connection with a transaction open, and this "
            "one is in autocommit: use `connection.transaction()`, or turn autocommit off"
        )
    return borrowed


def sqlstate_of(error: BaseException) -> str | None:
    """Returns the SQLSTATE of any driver's error."""
    return getattr(error, "sqlstate", None) or getattr(error, "pgcode", None)


def table_of(error: BaseException) -> str | None:
    """Returns the table whose constraint any driver's error is about."""
    return getattr(getattr(error, "diag", error), "table_name", None)


def _adapt(connection: object) -> Borrowed:
    # each cast follows from the check before it
    if isinstance(connection, psycopg.AsyncConnection):
        return _AsyncPsycopg(cast("Connection", connection))
    if isinstance(connection, psycopg.Connection):
        return _Psycopg(cast("psycopg.Connection[object]", connection))
    if package_of(connection) == "psycopg2" and hasattr(connection, "get_transaction_status"):
        return _Psycopg2(cast("_Psycopg2Connection", connection))
    if package_of(connection) == "asyncpg" and hasattr(connection, "is_in_transaction"):
        return _Asyncpg(cast("_AsyncpgConnection", connection))
    raise Misconfigured(
        f"a Postgres store takes a connection of {', '.join(_DRIVERS)}, or of Django or "
        f"SQLAlchemy on one of these, not {name_of_type(connection)}"
    )


class _AsyncPsycopg:
    is_async: ClassVar[bool] = True

    def __init__(self, driver: Connection) -> None:
        self.driver = driver

    @property
    def autocommits(self) -> bool:
        status = self.driver.info.transaction_status
        return self.driver.autocommit and status is TransactionStatus.IDLE

    async def fetch(self, statement: bytes, params: Sequence[object]) -> Rows:
        return await fetched(self.driver, statement, params)

    async def execute(self, statement: str) -> None:
        async with psycopg.AsyncCursor(self.driver) as cursor:
            await cursor.execute(statement.encode(), prepare=False)

    def close(self) -> None:
        close(self.driver)


class _Psycopg:
    is_async: ClassVar[bool] = False

    def __init__(self, driver: psycopg.Connection[object]) -> None:
        self.driver = driver

    @property
    def autocommits(self) -> bool:
        status = self.driver.info.transaction_status
        return self.driver.autocommit and status is TransactionStatus.IDLE

    async def fetch(self, statement: bytes, params: Sequence[object]) -> Rows:
        with psycopg.Cursor(self.driver, row_factory=tuple_row) as cursor:
            return cursor.execute(statement, params, binary=True).fetchall()

    async def execute(self, statement: str) -> None:
        with psycopg.Cursor(self.driver) as cursor:
            cursor.execute(statement.encode(), prepare=False)

    def close(self) -> None:
        self.driver.pgconn.finish()  # the connection's `close` may only return it to a pool


class _Psycopg2Column(Protocol):
    type_code: int


class _Psycopg2Cursor(Protocol):
    description: Sequence[_Psycopg2Column]

    def execute(self, statement: str, params: Sequence[object], /) -> None: ...
    def fetchall(self) -> Rows: ...
    def close(self) -> None: ...


class _Psycopg2Connection(Protocol):
    autocommit: bool

    def get_transaction_status(self) -> int: ...
    def close(self) -> None: ...


class _Psycopg2:
    is_async: ClassVar[bool] = False

    def __init__(self, driver: _Psycopg2Connection) -> None:
        self.driver = driver

    @property
    def autocommits(self) -> bool:
        status = self.driver.get_transaction_status()  # libpq's, as in psycopg 3
        return self.driver.autocommit and status == TransactionStatus.IDLE

    async def fetch(self, statement: bytes, params: Sequence[object]) -> Rows:
        with closing(self._cursor()) as cursor:
            cursor.execute(statement.decode(), params)
            is_json = [column.type_code == _JSONB for column in cursor.description]
            return _with_json_parsed(cursor.fetchall(), is_json)

    async def execute(self, statement: str) -> None:
        with closing(self._cursor()) as cursor:
            cursor.execute(statement, ())

    def close(self) -> None:
        self.driver.close()

    def _cursor(self) -> _Psycopg2Cursor:
        # Not `driver.cursor()`: the application may have set a cursor class that returns dicts.
        extensions = sys.modules["psycopg2.extensions"]
        plain_cursor: Callable[[object], _Psycopg2Cursor] = extensions.cursor
        return plain_cursor(self.driver)


class _AsyncpgType(Protocol):
    oid: int
    name: str


class _AsyncpgColumn(Protocol):
    type: _AsyncpgType


class _AsyncpgStatement(Protocol):
    def get_parameters(self) -> Sequence[_AsyncpgType]: ...
    def get_attributes(self) -> Sequence[_AsyncpgColumn]: ...
    async def fetch(self, *params: object) -> Sequence[Iterable[object]]: ...


class _AsyncpgConnection(Protocol):
    def is_in_transaction(self) -> bool: ...
    async def prepare(self, statement: str, /, *, name: str) -> _AsyncpgStatement: ...
    async def execute(self, statement: str, /) -> object: ...
    def terminate(self) -> None: ...


class _Translation(NamedTuple):
    """A statement as asyncpg takes it, and which of its columns are JSON."""

    text: str
    is_json: Sequence[bool]


class _Asyncpg:
    is_async: ClassVar[bool] = True
    _translations: ClassVar[dict[bytes, _Translation]] = {}

    def __init__(self, driver: _AsyncpgConnection) -> None:
        self.driver = driver

    @property
    def autocommits(self) -> bool:
        return not self.driver.is_in_transaction()

    async def fetch(self, statement: bytes, params: Sequence[object]) -> Rows:
        translation = self._translations.get(statement)
        if translation is None:
            translation = self._translations[statement] = await self._translate(statement.decode())
        # The statement is prepared without a name. The names in asyncpg's statement cache would
        # collide behind a pooler, and an ORM's settings against that do not affect this cache.
        prepared = await self.driver.prepare(translation.text, name="")
        return _with_json_parsed(await prepared.fetch(*params), translation.is_json)

    async def execute(self, statement: str) -> None:
        await self.driver.execute(statement)

    def close(self) -> None:
        self.driver.terminate()

    async def _translate(self, statement: str) -> _Translation:
        """Numbers the placeholders, and casts those that the store gives as text.

        asyncpg would want a `timedelta` for an interval, and may have a codec for JSON.
        """
        numbered = _with_placeholders(statement, (f"${number}" for number in itertools.count(1)))
        prepared = await self.driver.prepare(numbered, name="")
        placeholders = (
            f"${number}::text::{kind.name}" if kind.name in ("interval", "jsonb") else f"${number}"
            for number, kind in enumerate(prepared.get_parameters(), 1)
        )
        is_json = [column.type.oid == _JSONB for column in prepared.get_attributes()]
        return _Translation(_with_placeholders(statement, placeholders), is_json)


def _with_placeholders(statement: str, placeholders: Iterable[str]) -> str:
    remaining = iter(placeholders)
    return re.sub("%[s%]", lambda mark: "%" if mark[0] == "%%" else next(remaining), statement)


def _with_json_parsed(rows: Iterable[Iterable[object]], is_json: Sequence[bool]) -> Rows:
    """Parses JSON that the driver left as text. The store's own is never a JSON string."""
    return [
        tuple(
            json.loads(value) if parse and isinstance(value, str) else value
            for value, parse in zip(row, is_json, strict=True)
        )
        for row in rows
    ]
