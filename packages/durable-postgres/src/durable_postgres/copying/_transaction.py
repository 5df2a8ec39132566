"""A long transaction that reads or writes all rows of a store."""

from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass

from psycopg.errors import DataError, ProgramLimitExceeded

from durable_core.errors import Misconfigured, SchemaMismatch
from durable_postgres._connection import Connections
from durable_postgres._driver import Connection
from durable_postgres._migrations import OLDEST_USABLE, latest_version
from durable_postgres._statements import quoted
from durable_postgres.copying._tables import TABLES, Batch, Row, Table

_MOST_ROWS, _MOST_SIZE = 5_000, 4_000_000  # the rows and the characters of one batch
_BAD_ROW = DataError, ProgramLimitExceeded, OverflowError

# A role's timeouts are meant for its application, and the command has a time limit of its own.
# Without `row_security`, a policy raises instead of hiding rows.
_SETTINGS = b"""
SET LOCAL statement_timeout = 0;
SET LOCAL idle_in_transaction_session_timeout = 0;
SET LOCAL lock_timeout = '10s';
SET LOCAL row_security = off;
SELECT set_config(name, '0', true) FROM pg_settings WHERE name = 'transaction_timeout';
SELECT set_config('synchronous_commit', 'on', true)
WHERE current_setting('synchronous_commit') = 'off'
"""
# A schema that was migrated from format 1 also has the version 1000000.
_VERSION = "SELECT max(version) FROM {schema}.workflow_schema WHERE version < 1000000"


@dataclass(frozen=True, slots=True)
class Transaction:
    """An open transaction. In its statements, `{schema}` stands for the store's schema."""

    connection: Connection
    schema: str

    def _render(self, statement: str) -> bytes:
        return statement.replace("{schema}", quoted(self.schema)).encode()

    async def execute(self, statement: str) -> list[object]:
        """Runs a statement, and returns the first column of its result."""
        cursor = await self.connection.execute(self._render(statement), prepare=False)
        return [row[0] for row in await cursor.fetchall()] if cursor.description else []

    async def read(self) -> AsyncGenerator[Batch]:
        """Yields all rows. `COPY` streams them, however large each one is."""
        for kind, table in TABLES.items():
            columns = ", ".join(one.select.format(name) for name, one in table.columns.items())
            query = f"SELECT {columns} FROM {{schema}}.{table.name} WHERE {table.where}"
            statement = self._render(f"COPY ({query}) TO STDOUT")
            rows, size = list[Row](), 0
            async with self.connection.cursor() as cursor, cursor.copy(statement) as copy:
                copy.set_types([one.type for one in table.columns.values()])
                async for row in copy.rows():
                    rows.append(row)
                    size += sum([len(one) for one in row if isinstance(one, str)])
                    if len(rows) == _MOST_ROWS or size > _MOST_SIZE:
                        yield kind, rows, True
                        rows, size = list[Row](), 0
            if rows:
                yield kind, rows, True

    async def write(self, batches: AsyncIterator[Batch]) -> None:
        """Adds all rows. Raises: `Misconfigured` for a row that Postgres cannot store."""
        await self.execute("SAVEPOINT before_rows")
        async for kind, rows, _ in batches:
            try:
                await self._copy_in(TABLES[kind], rows)
            except _BAD_ROW:
                await self.execute("ROLLBACK TO before_rows")
                await self._name_bad_row(TABLES[kind], rows)
                raise

    async def _name_bad_row(self, table: Table, rows: list[Row]) -> None:
        for row in rows:
            try:
                await self._copy_in(table, [row])
            except _BAD_ROW as error:
                raise _not_storable(table, row, str(error).partition("\n")[0]) from error

    async def _copy_in(self, table: Table, rows: list[Row]) -> None:
        names = ", ".join([*table.columns, *table.derived])
        statement = self._render(f"COPY {{schema}}.{table.name} ({names}) FROM STDIN")
        async with self.connection.cursor() as cursor, cursor.copy(statement) as copy:
            for row in rows:
                if bytes in map(type, row):
                    why = "its codec has written bytes, and Postgres stores only text"
                    raise _not_storable(table, row, why)
                await copy.write_row(table.values_of(row))


def _not_storable(table: Table, row: Row, why: str) -> Misconfigured:
    named = [
        f"{name} {str(value)[:200]!r}"
        for name, value in zip(table.columns, row, strict=True)
        if name in ("workflow", "key", "step", "name", "queue")
    ]
    return Misconfigured(f"{', '.join(named)} cannot be copied: {why}")


@asynccontextmanager
async def begin(connections: Connections, *, is_snapshot: bool) -> AsyncGenerator[Transaction]:
    """Begins a transaction. Raises: `SchemaMismatch` for a later schema, which may hold more."""
    schema = await connections.located()
    isolation = b"REPEATABLE READ READ ONLY" if is_snapshot else b"READ COMMITTED"
    async with connections.connection() as connection, connection.transaction():
        await connection.execute(b"SET TRANSACTION ISOLATION LEVEL " + isolation, prepare=False)
        await connection.execute(_SETTINGS, prepare=False)
        transaction = Transaction(connection, schema)
        (version,) = await transaction.execute(_VERSION)
        if version not in range(OLDEST_USABLE, latest_version() + 1):
            raise SchemaMismatch(
                f"schema {schema!r} has version {version}, and this copy knows "
                f"{latest_version()}: upgrade durable-postgres"
            )
        yield transaction
