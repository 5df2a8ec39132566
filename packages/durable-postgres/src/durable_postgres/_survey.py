"""Reads what opening a store has to know of its schema, in two round trips."""

from typing import LiteralString, NamedTuple, cast

from psycopg import AsyncClientCursor
from psycopg.rows import tuple_row

from durable_core.errors import SchemaMismatch
from durable_postgres import _sql
from durable_postgres._coding import number
from durable_postgres._driver import Connection, Params, Rows, idle
from durable_postgres._format import OldSchema
from durable_postgres._layout import KIND, Fetch, Layout
from durable_postgres._migrations import EMPTIED, EMPTIED_REMEDY, made
from durable_postgres._risks import Risks
from durable_postgres._statements import quoted


class Installed(NamedTuple):
    """What the migrations have made in a schema."""

    version: int  # zero if no migration has been applied
    oldest: int  # code that knows at least this version can use the schema
    lacking: Rows  # the name and the problem of each object that this role cannot use


class Survey(NamedTuple):
    """What the catalogs say of a schema. To read it takes no privileges, and locks no table."""

    database: str
    encoding: str
    layout: Layout
    format1: OldSchema | None
    is_usable: bool
    has_versions: bool  # whether the table of applied migrations exists
    can_read_versions: bool
    risks: Risks

    @classmethod
    async def read(cls, connection: Connection, schema: str) -> Survey:
        """Reads the survey. Raises: `SchemaMismatch` on a worker node of Citus."""
        (access,), (kind,), format1, risks = await fetch_all(
            connection,
            (_sql.ACCESS, {"schema": schema}),
            (KIND, (schema,)),
            (_sql.FORMAT1, (schema,)),
            Risks.query(schema),
        )
        database, encoding, is_usable, is_readable = access
        return cls(
            database=_decoded(database),
            encoding=_decoded(encoding),
            layout=await Layout.of_kind(fetching_briefly(connection), schema, kind),
            format1=OldSchema.of(format1),
            is_usable=is_usable is not False,
            has_versions=is_readable is not None,
            can_read_versions=bool(is_readable),
            risks=Risks.of(risks),
        )

    async def read_installed(self, connection: Connection) -> Installed:
        """Reads the schema's version and what it lacks. Raises: `SchemaMismatch` if it cannot."""
        schema = self.layout.schema
        unusable = f"schema {schema!r} cannot be used"
        if not self.is_usable:
            raise SchemaMismatch(f"{unusable} by this role: grant USAGE on it")
        if not self.has_versions:
            return Installed(0, 0, [])
        if not self.can_read_versions:
            raise SchemaMismatch(
                f"{unusable} by this role: grant SELECT on its tables and EXECUTE on its functions"
            )
        names = {
            "schema": schema,
            "quoted": quoted(schema),
            "tables": made("table", "view"),
            "functions": made("function"),
        }
        ((version, oldest),), lacking = await fetch_all(
            connection,
            (_sql.VERSION.replace("{schema}", quoted(schema).replace("%", "%%") + "."), ()),
            (_sql.LACKING, names),
        )
        if version == 0:
            raise SchemaMismatch(
                f"{unusable}: the table workflow_schema, which lists the applied migrations, is "
                f"{EMPTIED}. {EMPTIED_REMEDY}"
            )
        expected = made("table", "view", "function", up_to=number(version))
        lacking = [(name, problem) for name, problem in lacking if name in expected]
        return Installed(number(version), number(oldest), lacking)


async def fetch_all(connection: Connection, *queries: tuple[str, Params]) -> list[Rows]:
    """Returns the rows of each query, in one round trip. They wait only briefly for locks.

    The statements of one message are a transaction, unless they are part of a migration's.
    """
    async with AsyncClientCursor(connection, row_factory=tuple_row) as cursor:
        statements = [cursor.mogrify(_as_sql(text), params) for text, params in queries]
        if idle(connection):
            statements.insert(0, _sql.BRIEF_LOCKS)
        await cursor.execute(_as_sql(";".join(statements)))
        return [await cursor.fetchall() async for _ in cursor.results() if cursor.description]


def fetching_briefly(connection: Connection) -> Fetch:
    """Returns a function that is `fetch_all` for one query."""

    async def fetch(text: str, params: Params) -> Rows:
        (rows,) = await fetch_all(connection, (text, params))
        return rows

    return fetch


def _as_sql(text: str) -> LiteralString:
    """Types SQL as a literal string: unlike bytes, text is sent in the connection's encoding."""
    return cast("LiteralString", text)  # type: ignore[redundant-cast]  # names and values are quoted


def _decoded(value: object) -> str:
    """Returns a text of the server's: psycopg decodes nothing in SQL_ASCII."""
    return value.decode(errors="replace") if isinstance(value, bytes) else str(value)
