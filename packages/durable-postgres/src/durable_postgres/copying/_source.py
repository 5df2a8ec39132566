"""Reads a whole store, in one snapshot."""

from collections.abc import AsyncGenerator, Callable
from contextlib import AbstractAsyncContextManager, aclosing, asynccontextmanager
from dataclasses import dataclass
from typing import cast

from durable_postgres import _open
from durable_postgres._coding import number
from durable_postgres._durable import PostgresDurable
from durable_postgres.copying._tables import TABLES, Batch
from durable_postgres.copying._transaction import begin

# Citus fetches the whole result of each subquery, which therefore needs a column and a limit.
_HAS_DATA = """
SELECT EXISTS (SELECT 1 FROM {schema}.workflow_checkpoint LIMIT 1)
    OR EXISTS (SELECT 1 FROM {schema}.workflow_stream LIMIT 1)
"""


@dataclass(frozen=True, slots=True)
class Source:
    """The source of a copy."""

    store: PostgresDurable

    async def estimate_rows(self) -> int:
        """Counts the rows, or returns zero if the store has no records and no stream entries."""
        counts = [f"(SELECT count(*) FROM {{schema}}.{table.name})" for table in TABLES.values()]
        async with begin(self.store.checkpointer.connections, is_snapshot=True) as transaction:
            (has_data,) = await transaction.execute(_HAS_DATA)
            (total,) = await transaction.execute(f"SELECT {' + '.join(counts)}")
        return number(total) if has_data else 0

    async def read(self) -> AsyncGenerator[Batch]:
        """Yields the rows."""
        async with (
            begin(self.store.checkpointer.connections, is_snapshot=True) as transaction,
            aclosing(transaction.read()) as batches,
        ):
            async for batch in batches:
                yield batch


@asynccontextmanager
async def open_source(url: str, **options: object) -> AsyncGenerator[Source]:
    """Opens a store without migrating it."""
    options["create"] = False
    # The options come from the command line, and the store checks them.
    open_store = cast("Callable[..., AbstractAsyncContextManager[PostgresDurable]]", _open.open)
    async with open_store(url, **options) as store:
        yield Source(store)
