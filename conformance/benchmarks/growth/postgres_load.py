"""The shapes of the growth benchmark in which Postgres does the same work beside N other rows."""

import asyncio
from collections.abc import AsyncGenerator
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass
from datetime import timedelta
from typing import LiteralString

from psycopg import AsyncConnection
from psycopg.rows import TupleRow
from psycopg.sql import SQL, Identifier

import durable_core
from conformance.benchmarks.growth.bench import Bench, Body
from conformance.benchmarks.growth.shapes import quick, same, shape
from durable_core import Store
from durable_flow.limit import Limit
from durable_flow.runtime import Run, Worker, result, start

_WORKFLOWS = 30  # that are measured
_SESSIONS = "SELECT pid FROM pg_stat_activity WHERE backend_type = 'client backend'"
_ROWS = """
SELECT sum(pg_stat_get_tuples_returned(oid)) FROM pg_class WHERE relnamespace = %s::regnamespace
"""


@dataclass(frozen=True, slots=True)
class Tables:
    """The new tables of one run, and an operator's connection to them."""

    bench: Bench
    schema: str
    operator: AsyncConnection[TupleRow]

    async def fill(self, statement: LiteralString, n: int) -> None:
        """Runs a statement that adds N rows."""
        await self.operator.execute(statement, [n])

    async def _sessions(self) -> set[object]:
        return {pid for (pid,) in await (await self.operator.execute(_SESSIONS)).fetchall()}

    async def _rows_read(self) -> float:
        await self.operator.execute("SELECT pg_stat_force_next_flush()")
        ((rows,),) = await (await self.operator.execute(_ROWS, [self.schema])).fetchall()
        return float(rows)

    @asynccontextmanager
    async def measuring(self) -> AsyncGenerator[Store]:
        """Opens a store, and counts the rows and index entries that Postgres reads for it."""
        await self.operator.execute("VACUUM ANALYZE")
        others, before = await self._sessions(), await self._rows_read()
        async with durable_core.open(self.bench.url, schema=self.schema) as store:
            yield store
            opened = await self._sessions() - others
        while await self._sessions() & opened:  # noqa: ASYNC110 - each reports its reads as it ends
            await asyncio.sleep(0.05)
        self.bench.measured["rows"] = await self._rows_read() - before

    async def run_one_by_one(self, body: Body, count: int = _WORKFLOWS) -> None:
        """Measures some workflows, each of which starts when the last has ended."""
        async with self.measuring() as store, Worker(store).running({body.__name__: body}):
            for number in range(count):
                await start(store, self.bench.id(body, number), number)
                await result(store, self.bench.id(body, number), wait=timedelta(minutes=1))


@asynccontextmanager
async def new_tables(bench: Bench) -> AsyncGenerator[Tables]:
    name = bench.tag.replace("-", "_")
    async with AsyncExitStack() as exits:
        operator = await AsyncConnection.connect(bench.url, autocommit=True)
        await exits.enter_async_context(operator)
        async with durable_core.open(bench.url, schema=name):
            drop = SQL("DROP SCHEMA {} CASCADE").format(Identifier(name))
            exits.push_async_callback(operator.execute, drop)
        await operator.execute(SQL("SET search_path = {}").format(Identifier(name)))
        yield Tables(bench, name, operator)


@shape(1000, is_beside=True)
async def beside_slots(bench: Bench, n: int) -> None:
    """On Postgres, steps under a rate limit that N others have used in the last minute."""

    async def body(run: Run) -> object:
        return await run.step("step", same, 1, limit=Limit("mail", per_minute=2 * n + _WORKFLOWS))

    if not bench.url.startswith("postgres"):
        return
    async with new_tables(bench) as tables:
        await tables.fill(
            "INSERT INTO workflow_place SELECT 'mail, a minute', 'earlier', 1, n, now() + '1 hour' "
            "FROM generate_series(1, %s) AS n",
            n,
        )
        await tables.run_one_by_one(body)


@shape(300)
async def open_snapshot(bench: Bench, n: int) -> None:
    """On Postgres, N workflows one by one, while another session holds a snapshot."""
    if not bench.url.startswith("postgres"):
        return
    async with new_tables(bench) as tables, await AsyncConnection.connect(bench.url) as dump:
        await dump.execute("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ")
        await dump.execute("SELECT 1")
        await tables.run_one_by_one(quick, n)
        bench.cost["rows"] = bench.measured["rows"]


@shape(5000, is_beside=True)
async def beside_due(bench: Bench, n: int) -> None:
    """On Postgres, the first page of the workflows that are due, of N."""
    if not bench.url.startswith("postgres"):
        return
    async with new_tables(bench) as tables:
        await tables.fill(
            "INSERT INTO workflow_queue (workflow, queue, due, attempt, lapses, newer) "
            "SELECT n, 'default', clock_timestamp(), 1, 0, false FROM generate_series(1, %s) AS n",
            n,
        )
        async with tables.measuring() as store:
            await store.due(await store.scheduler.now())
