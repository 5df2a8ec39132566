"""The shapes of the growth benchmark in which Postgres has made its plans for empty tables."""

import asyncio
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager
from datetime import timedelta

from psycopg import AsyncConnection
from psycopg.sql import SQL, Identifier

import durable_core
from conformance.benchmarks.growth.bench import Bench
from conformance.benchmarks.growth.shapes import quick, same, shape
from durable_core import Store
from durable_flow.limit import Limit
from durable_flow.runtime import Run, Worker, result, start_many

_UNTIL_KEPT = 12  # executions after which the driver has prepared a plan, and the server keeps it
_SESSIONS = "SELECT pid FROM pg_stat_activity WHERE backend_type = 'client backend'"
_ROWS = """
SELECT sum(seq_tup_read + coalesce(idx_tup_fetch, 0)) FROM pg_stat_user_tables WHERE schemaname = %s
"""


@asynccontextmanager
async def analyzed_while_empty(bench: Bench) -> AsyncGenerator[Store]:
    """Opens a store on new tables, and counts the rows that Postgres reads in them."""
    if not bench.url.startswith("postgres"):
        yield bench.store
        return
    schema = bench.tag.replace("-", "_")
    async with await AsyncConnection.connect(bench.url, autocommit=True) as operator:

        async def sessions() -> set[object]:
            return {pid for (pid,) in await (await operator.execute(_SESSIONS)).fetchall()}

        before = await sessions()
        await operator.execute(SQL("CREATE SCHEMA {}").format(Identifier(schema)))
        try:
            async with durable_core.open(bench.url, schema=schema, connections=2) as store:
                await operator.execute("VACUUM ANALYZE")
                yield store
                opened = await sessions() - before
            while await sessions() & opened:  # noqa: ASYNC110 - each reports its reads as it ends
                await asyncio.sleep(0.05)
            ((rows,),) = await (await operator.execute(_ROWS, [schema])).fetchall()
            bench.cost["rows"] = float(rows)
        finally:
            await operator.execute(SQL("DROP SCHEMA {} CASCADE").format(Identifier(schema)))


@shape(200)
async def burst_counts(bench: Bench, n: int) -> None:
    """`counts` of an empty store, and again after N starts."""
    async with analyzed_while_empty(bench) as store:
        for _ in range(_UNTIL_KEPT):
            await store.counts()
        await start_many(store, {bench.id(quick, number): number for number in range(n)})
        await store.counts()


@shape(30)
async def burst_limit(bench: Bench, n: int) -> None:
    """N workflows that come to an empty store, and wait for one limit."""

    async def body(run: Run) -> object:
        bench.count_calls()
        return await run.step("step", same, 1, limit=Limit(bench.tag, at_once=2))

    workflows = [bench.id(body, number) for number in range(n)]
    async with analyzed_while_empty(bench) as store:
        await start_many(store, dict.fromkeys(workflows))
        async with Worker(store).running([body]):
            for workflow in workflows:
                await result(store, workflow, wait=timedelta(hours=1))
