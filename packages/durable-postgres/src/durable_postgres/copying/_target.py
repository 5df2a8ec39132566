"""Checks that a schema can take a copy, and fills it in one transaction."""

from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable
from contextlib import AbstractAsyncContextManager, AsyncExitStack, aclosing, asynccontextmanager
from datetime import UTC, datetime
from typing import cast

from psycopg.errors import LockNotAvailable

from durable_core.errors import Misconfigured
from durable_postgres import _open, _schema
from durable_postgres._coding import number, text
from durable_postgres._connection import READING, Connections
from durable_postgres._durable import PostgresDurable
from durable_postgres._layout import check_layout
from durable_postgres._schema_name import check_schema
from durable_postgres._urls import for_libpq, take_parameter
from durable_postgres.copying._tables import TABLES, Batch
from durable_postgres.copying._transaction import Transaction, begin

_WRITTEN = [*(table.name for table in TABLES.values()), "workflow_waiting", "workflow_place_count"]
# An empty store may have rows here: the tokens of deleted workflows, and the note of a codec.
_REPLACED = ("workflow_claim", "workflow_codec")

_TWO_STEPS = (
    "a store in the Citus layout cannot take a copy: copy into a plain store, and then distribute "
    "that with `python -m durable_postgres schema NAME --layout=citus`"
)

_NOW = "SELECT (extract(epoch FROM clock_timestamp()) * 1000)::bigint"
_READ_ONLY = "SELECT current_setting('transaction_read_only')::boolean"
# For each of these tables that exists: its owner, and whether this role may fill it.
_EXISTING = """
SELECT pg_get_userbyid(c.relowner)::text, has_table_privilege(c.oid, 'INSERT')
    AND has_table_privilege(c.oid, 'UPDATE') AND has_table_privilege(c.oid, 'DELETE')
FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
WHERE n.nspname = %s AND c.relname = ANY (%s)
"""
_WAITING = """
INSERT INTO {schema}.workflow_waiting (workflow)
SELECT p.workflow FROM {schema}.workflow_checkpoint p WHERE p.position = 1
    AND NOT EXISTS (SELECT FROM {schema}.workflow_queue q WHERE q.workflow = p.workflow)
    AND NOT EXISTS (SELECT FROM {schema}.workflow_checkpoint o
        WHERE o.workflow = p.workflow AND o.key = 'outcome:')
"""
# Finds a workflow that has started and has neither a wakeup nor a wait. Workflows from data format
# 1 are left out, because that format stored no waits.
_STRANDED = """
SELECT x.workflow FROM {schema}.workflow_waiting x
JOIN {schema}.workflow_checkpoint p ON p.workflow = x.workflow AND p.key = 'input'
WHERE NOT EXISTS (SELECT FROM {schema}.workflow_claim c
        WHERE c.workflow = x.workflow AND c.waiting IS NOT NULL)
    AND NOT EXISTS (SELECT FROM {schema}.workflow_checkpoint f
        WHERE f.workflow = x.workflow AND f.key = 'life:format')
LIMIT 1
"""
# A workflow that waits for a signal has no wakeup: its claim says where it will be woken.
_OPEN_QUEUES = """
SELECT DISTINCT x.queue FROM (
    SELECT workflow, queue FROM {schema}.workflow_queue
    UNION ALL
    SELECT c.workflow, c.queue FROM {schema}.workflow_claim c
    JOIN {schema}.workflow_checkpoint p ON p.workflow = c.workflow AND p.position = 1
) x
WHERE x.queue IS NOT NULL AND NOT EXISTS (SELECT FROM {schema}.workflow_checkpoint o
    WHERE o.workflow = x.workflow AND o.key = 'outcome:')
"""


class _NotEmpty(Misconfigured):
    """The target is not empty.

    `durable copy` imports no store, so it recognizes this error by its attribute.
    """

    may_hold_copy = True


class Target:
    """The target of a copy. `store` is `None` if the schema has no store yet."""

    def __init__(self, connections: Connections, store: PostgresDurable | None) -> None:
        self._connections = connections
        self.store = store

    async def now(self) -> datetime:
        """Returns the server's time."""
        ((millis,),) = await self._connections.read(_NOW, (), READING)
        return datetime.fromtimestamp(number(millis) / 1000, UTC)

    async def fill(
        self,
        batches: AsyncIterator[Batch],
        verify: Callable[[AsyncIterator[Batch]], Awaitable[None]],
    ) -> list[str]:
        """Commits the rows if `verify` accepts them. Returns the queues of unfinished workflows.

        Raises: `Misconfigured`, `SchemaMismatch`.
        """
        if self.store is None:
            await _schema.prepare(self._connections, create=True)
        tables = ", ".join(f"{{schema}}.{name}" for name in _WRITTEN)
        async with begin(self._connections, is_snapshot=False) as transaction:
            try:
                await transaction.execute(f"LOCK TABLE {tables} IN EXCLUSIVE MODE")
            except LockNotAvailable:
                raise Misconfigured(
                    "another transaction writes to the target, perhaps another copy: let it end"
                ) from None
            await _check_is_empty(transaction)
            for name in _REPLACED:
                await transaction.execute(f"DELETE FROM {{schema}}.{name}")

            await transaction.write(batches)
            await transaction.execute(f"ANALYZE {tables}")
            await transaction.execute(_WAITING)
            await transaction.execute("ANALYZE {schema}.workflow_waiting")
            queues = await transaction.execute(_OPEN_QUEUES)
            stranded = await transaction.execute(_STRANDED)

            async with aclosing(transaction.read()) as written:
                await verify(written)
            # Checked after `verify`, because a source that changed during the copy can look the
            # same.
            if stranded:
                raise Misconfigured(
                    f"workflow {stranded[0]!r} has neither a wakeup nor a wait, so the source may "
                    "be half of a split store, which cannot be copied. If it is not, wake that "
                    "workflow with `durable wake`, or delete it"
                )
        return [text(queue) for queue in queues]


@asynccontextmanager
async def open_target(url: str, **options: object) -> AsyncGenerator[Target]:
    """Checks the target, and neither creates nor migrates a schema.

    Raises: `Misconfigured`, `SchemaMismatch`.
    """
    address, layout = take_parameter(for_libpq(url), "layout")
    address, _ = take_parameter(address, "single_node")
    for wanted in layout, options.get("layout"):
        check_layout(wanted)
        if wanted == "citus":
            raise Misconfigured(_TWO_STEPS)
    may_create = options.pop("create", True)
    schema = _checked_schema(options.get("schema"))
    # The options come from the command line, and the store checks them.
    open_store = cast("Callable[..., AbstractAsyncContextManager[PostgresDurable]]", _open.open)
    opening = open_store(url, create=False, **options)  # refuses an unknown option
    async with AsyncExitStack() as exits:
        pool = await exits.enter_async_context(await _open.make_pool(address, 2))
        connections = Connections(pool, schema, None)
        exits.push_async_callback(connections.aclose)
        await connections.connect()
        has_tables = await _check_is_writable(connections)
        store = None
        if has_tables or not may_create:
            store = await exits.enter_async_context(opening)
            async with begin(connections, is_snapshot=True) as transaction:
                await _check_is_empty(transaction)
        yield Target(connections, store)


def _checked_schema(name: object) -> str | None:
    check_schema(name)
    return None if name is None else str(name)


async def _check_is_writable(connections: Connections) -> bool:
    """Returns whether the schema has tables of a store."""
    schema = await connections.located()
    if (await connections.read_layout()).is_distributed:
        raise Misconfigured(_TWO_STEPS)
    if await connections.read(_READ_ONLY, (), READING) == [(True,)]:
        raise Misconfigured("the connection is read-only, as on a standby")
    existing = await connections.read(_EXISTING, (schema, _WRITTEN), READING)
    for owner, may_fill in existing:
        if not may_fill:
            raise Misconfigured(
                f"this role may not write the tables of schema {schema!r}: copy as their owner, "
                f"the role {owner!r}"
            )
    return bool(existing)


async def _check_is_empty(transaction: Transaction) -> None:
    for table in TABLES.values():
        if table.name in _REPLACED:
            continue
        column = next(iter(table.columns))
        query = f"SELECT {column} FROM {{schema}}.{table.name} LIMIT 1"
        if found := await transaction.execute(query):
            raise _NotEmpty(
                f"schema {transaction.schema!r} is not empty: {table.name} has the {column} "
                f"{found[0]!r}. The target is the second argument: choose another database, or "
                "another schema with --to-option schema=NAME. If an earlier copy has filled it, "
                "that copy is complete: check that the source's queues are paused"
            )
