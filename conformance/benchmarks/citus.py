"""Two-phase commits, the load of each node, and the overhead of the Citus layout.

Run it with `python -m conformance.benchmarks.citus`. All nodes share this machine, so the times
show what Citus costs, and not how it scales.
"""

import argparse
import asyncio
import itertools
import statistics
import time
from collections import Counter, defaultdict
from collections.abc import Awaitable, Iterable, Sequence
from datetime import timedelta

import psycopg
from psycopg.rows import TupleRow

import durable_postgres
from durable_conformance import servers
from durable_core import Finished
from durable_core.contract import Pass, Start
from durable_flow.runtime import Run, Worker, joined, result, send, start
from durable_postgres import PostgresDurable, SqlEffect
from durable_postgres._schema import printed

Connection = psycopg.AsyncConnection[TupleRow]

MINUTE = timedelta(minutes=1)
STEPS = 5  # of a workflow; one of them is transactional
AT_ONCE = 50
BATCH = 10
ORDERS = 'CREATE TABLE orders (id text COLLATE "C"); CREATE INDEX ON orders (id);'
TABLES = """
SELECT create_distributed_table('orders', 'id', colocate_with => 'workflow_checkpoint');
CREATE TABLE prices (id text);
SELECT create_reference_table('prices');
CREATE TABLE notes (id text)
"""
INSERT = "INSERT INTO orders VALUES (%s)"
ESCALATING = {
    "writes a reference table": "INSERT INTO prices VALUES (%s)",
    "writes a table of the coordinator": "INSERT INTO notes VALUES (%s)",
    "writes without the distribution column": "DELETE FROM orders WHERE upper(id) = %s",
}
# A transaction has one row for each node that it has prepared.
TWO_PHASE = r"SELECT count(DISTINCT regexp_replace(gid, '_\d+$', '')) FROM pg_dist_transaction"
STATEMENTS = "SELECT coalesce(sum(calls), 0) FROM pg_stat_statements"
ROWS = """
SELECT coalesce(sum(result::bigint), 0)
FROM run_command_on_placements('{table}', 'SELECT count(*) FROM %s') WHERE nodeport = {port}
"""


def number(server: servers.PostgresServer, query: str) -> int:
    ((value,),) = server.query(query)
    return int(str(value))


def effect(statement: str, row: str) -> SqlEffect:
    async def execute(cursor: psycopg.AsyncCursor[TupleRow]) -> None:
        await cursor.execute(statement.encode(), (row,))

    return execute


def print_table(head: Sequence[str], rows: Iterable[Sequence[object]]) -> None:
    for row in (head, ["---"] * len(head), *rows):
        print("| " + " | ".join(str(cell) for cell in row) + " |")
    print()


# -------------------------------------------------------------------------------- two-phase commits


class Commits:
    """Makes each kind of call, and counts the two-phase commits that any node coordinates."""

    def __init__(
        self, cluster: servers.CitusCluster, store: PostgresDurable, connection: Connection
    ) -> None:
        self.counts = Counter[str]()
        self._cluster, self._store, self._connection = cluster, store, connection
        self._total = self._read_total()

    def _read_total(self) -> int:
        return sum(number(node, TWO_PHASE) for node in self._cluster.nodes)

    async def count[T](self, kind: str, calls: Iterable[Awaitable[T]]) -> list[T]:
        """Awaits the calls in turn, and returns their results."""
        results = [await call for call in calls]
        before, self._total = self._total, self._read_total()
        self.counts[kind] = self._total - before
        return results

    async def make_calls(self, workflows: Sequence[str]) -> None:
        store, count = self._store, self.count
        await count("`start`", (start(store, one, 1) for one in workflows))
        taken = await count("take a workflow", (store.begin(MINUTE, MINUTE) for _ in workflows))
        turns = [turn for (turn,) in taken]
        holders = [turn.holder for turn in turns]
        await count("step", (store.checkpointer.record(one, "step", 1) for one in holders))
        await count("heartbeat", (store.renew(turn) for turn in turns))
        await count("`send`", (send(store, one, 1) for one in workflows))
        await count("ORM step, co-located row", (self._orm_step(one) for one in holders))
        await self._transact(holders)
        await count("finish", (store.finish(turn, 1) for turn in turns))
        await count("`delete`", (store.delete(one) for one in workflows))
        await count("joined start, co-located row", (self._join([one]) for one in workflows))
        batches = [[f"{one}/{place}" for place in range(BATCH)] for one in workflows]
        await count(f"joined start of {BATCH} workflows", (self._join(ids) for ids in batches))
        starts = [[Start(f"{one}/many", 1) for one in ids] for ids in batches]
        await count(f"batch start of {BATCH} workflows", (store.start_many(one) for one in starts))
        await count("`pause_queue`", (store.pause_queue(one) for one in workflows))

    async def _transact(self, holders: Sequence[Pass]) -> None:
        async def count(kind: str, statement: str, rows: Sequence[str]) -> None:
            calls = (
                self._store.checkpointer.transact(holder, kind, effect(statement, row))
                for holder, row in zip(holders, rows, strict=True)
            )
            await self.count(f"`transact` that {kind}", calls)

        own = [holder.workflow for holder in holders]
        far = [self._on_other_node(workflow) for workflow in own]
        await count("writes a co-located row", INSERT, own)
        await count("reads another node", "SELECT FROM orders WHERE id = %s", far)
        await count("writes another node", INSERT, far)
        for kind, statement in ESCALATING.items():
            await count(kind, statement, own)

    async def _orm_step(self, holder: Pass) -> None:
        guest = await self._store.guest()

        async def work() -> None:
            await self._connection.execute(INSERT, (holder.workflow,))

        async with self._connection.transaction():
            await guest.apply(self._connection, holder, "ORM step", work)

    async def _join(self, workflows: Sequence[str]) -> None:
        async with self._connection.transaction():
            for workflow in workflows:
                await self._connection.execute(INSERT, (workflow,))
                await start(joined(self._store, self._connection), workflow, 1)

    def _on_other_node(self, workflow: str) -> str:
        own = self._port_of(workflow)
        others = (f"{workflow}/{suffix}" for suffix in itertools.count())
        return next(other for other in others if self._port_of(other) != own)

    def _port_of(self, row: str) -> int:
        shard = f"get_shard_id_for_distribution_column('orders', '{row}')"
        query = f"SELECT nodeport FROM pg_dist_shard_placement WHERE shardid = {shard}"
        return number(self._cluster.coordinator, query)


async def print_commits(cluster: servers.CitusCluster, calls: int) -> None:
    async with (
        durable_postgres.open(cluster.url, queue="commits") as store,
        await psycopg.AsyncConnection.connect(cluster.url, autocommit=True) as connection,
    ):
        commits = Commits(cluster, store, connection)
        await commits.make_calls([f"counted/{place}" for place in range(calls)])
    rows = sorted(commits.counts.items(), key=lambda row: row[1])
    print_table(["Call", f"Two-phase commits in {calls} calls"], rows)


# ----------------------------------------------------------------------------------- time and load


async def nothing() -> None:
    pass


async def order(run: Run[SqlEffect]) -> None:
    for place in range(STEPS - 1):
        await run.step(f"step {place}", nothing)
    await run.transact("insert", effect(INSERT, run.workflow), object)


async def run_workflows(store: PostgresDurable, name: str, size: int) -> float:
    """Returns the seconds that so many workflows take."""
    waiting = iter(range(size))

    async def customer() -> None:
        for place in waiting:
            workflow = f"order/{name}/{place}"
            await start(store, workflow)
            assert await result(store, workflow, wait=MINUTE) == Finished(None)

    async with Worker(store, limit=AT_ONCE).running({"order": order}):
        return await seconds([asyncio.gather(*(customer() for _ in range(AT_ONCE)))])


async def measure(store: PostgresDurable, name: str, size: int) -> dict[str, float]:
    """Returns the figures of one round, which makes `size` calls of each kind."""
    records = store.checkpointer
    holder = await records.claim(f"timed/{name}", MINUTE, MINUTE)
    assert holder is not None
    insert = effect(INSERT, holder.workflow)
    recording = await seconds(records.record(holder, f"step {key}", 1) for key in range(size))
    transacting = await seconds(records.transact(holder, str(key), insert) for key in range(size))
    await store.delete(holder.workflow)
    working = await run_workflows(store, name, size)
    return {
        "a record, ms": recording / size * 1000,
        "a `transact`, ms": transacting / size * 1000,
        f"workflows of {STEPS} steps, {AT_ONCE} at once, per second": size / working,
    }


async def seconds(calls: Iterable[Awaitable[object]]) -> float:
    began = time.perf_counter()
    for call in calls:
        await call
    return time.perf_counter() - began


async def print_times(plain_url: str, citus_url: str, rounds: int, size: int) -> None:
    """Measures the two stores in turn. A ratio is the median of the ratios of each round."""
    figures = defaultdict[str, list[tuple[float, float]]](list)
    async with durable_postgres.open(plain_url) as plain, durable_postgres.open(citus_url) as citus:
        for store in (plain, citus):
            await measure(store, "warm-up", min(size, AT_ONCE))
        for round_ in range(rounds):
            of_plain = await measure(plain, str(round_), size)
            of_citus = await measure(citus, str(round_), size)
            for name, figure in of_plain.items():
                figures[name].append((figure, of_citus[name]))
    rows = [
        [
            name,
            f"{statistics.median(first for first, _ in pairs):.3g}",
            f"{statistics.median(second for _, second in pairs):.3g}",
            with_range([second / first for first, second in pairs]),
        ]
        for name, pairs in figures.items()
    ]
    print_table(["", "Postgres", "Citus", "ratio"], rows)


def with_range(ratios: Sequence[float]) -> str:
    return f"{statistics.median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})"


async def print_load(cluster: servers.CitusCluster, size: int) -> None:
    """Runs workflows on the empty store, and prints each node's rows and statements."""
    async with durable_postgres.open(cluster.url) as store:
        for node in cluster.nodes:
            node.query("SELECT pg_stat_statements_reset()")
        await run_workflows(store, "spread", size)
    statements = [number(node, STATEMENTS) for node in cluster.nodes]
    names = ["coordinator", *(f"worker {place + 1}" for place in range(len(cluster.workers)))]

    def rows_of(table: str, node: servers.PostgresServer) -> int:
        return number(cluster.coordinator, ROWS.format(table=table, port=node.port))

    rows = [
        [name, rows_of("workflow_checkpoint", node), rows_of("orders", node), received]
        for name, node, received in zip(names, cluster.nodes, statements, strict=True)
    ]
    print_table(
        [f"After {size} workflows", "Records", "Application's rows", "Statements received"], rows
    )


async def main(rounds: int, size: int, calls: int) -> None:
    plain_settings = {"shared_preload_libraries": "pg_stat_statements"}
    citus_settings = {
        "shared_preload_libraries": "citus,pg_stat_statements",
        "citus.recover_2pc_interval": "-1",  # it would empty pg_dist_transaction
        "citus.shard_count": "32",  # as Citus has it by default
    }
    with (
        servers.postgres(settings=plain_settings) as plain,
        servers.citus(settings=citus_settings) as cluster,
    ):
        coordinator = cluster.coordinator
        plain.query(ORDERS)
        for script in ("CREATE EXTENSION pg_stat_statements", printed(layout="citus")):
            coordinator.query(script)
        coordinator.query(ORDERS + TABLES)
        ((version,),) = coordinator.query("SHOW citus.version")
        print(f"Postgres {plain.version}, and Citus {version} on Postgres {coordinator.version}\n")
        await print_load(cluster, size)
        await print_times(plain.url, cluster.url, rounds, size)
        await print_commits(cluster, calls)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--size", type=int, default=200, help="calls and workflows in a round")
    parser.add_argument("--calls", type=int, default=20, help="of each kind, to count commits")
    options = parser.parse_args()
    asyncio.run(main(options.rounds, options.size, options.calls))
