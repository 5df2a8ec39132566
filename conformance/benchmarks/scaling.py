"""What one job costs each server, with and without shards.

Run it with `python -m conformance.benchmarks.scaling`, on Linux. All servers share this machine,
so it reports CPU time and counts, and no throughput.
"""

import argparse
import asyncio
import statistics
from collections import defaultdict
from collections.abc import Awaitable, Generator, Sequence
from contextlib import AsyncExitStack, closing
from typing import NamedTuple

import durable_core
from conformance.benchmarks.citus import STATEMENTS, nothing, number, print_table
from durable_conformance import servers
from durable_flow.runtime import Run, Worker, start, start_many
from durable_flow.runtime.events import PassEnded
from durable_postgres._schema import printed

Node = servers.PostgresServer | servers.RedisServer

PAUSE = 0.05  # seconds between two single jobs
SETTLING = 1.0  # seconds for the last polls of a burst
# In milliseconds: of the live sessions, and from the postmaster of those that have ended.
CPU = """
SELECT (
    SELECT sum(split_part(stat, ' ', 1)::bigint)::bigint / 1000000
    FROM pg_stat_activity, pg_read_file('/proc/' || pid || '/schedstat', 0, 99, true) AS stat
) + (
    SELECT 10 * (split_part(stat, ' ', 16)::bigint + split_part(stat, ' ', 17)::bigint)
    FROM split_part(pg_read_file('postmaster.pid'), chr(10), 1) AS pid,
        pg_read_file('/proc/' || pid || '/stat', 0, 999) AS stat
)
"""


class Place(NamedTuple):
    """A store, and its servers by name."""

    url: str
    options: dict[str, int]
    nodes: dict[str, Node]


class Usage(NamedTuple):
    requests: float
    milliseconds: float


def usage_of(node: Node) -> Usage:
    if isinstance(node, servers.PostgresServer):
        return Usage(number(node, STATEMENTS), number(node, CPU))
    requests = sum(
        int(line.split(",")[0].removeprefix("calls="))
        for name, line in node.info("commandstats").items()
        if name.startswith(("cmdstat_eval", "cmdstat_blpop"))
    )
    cpu = node.info("cpu")
    return Usage(requests, 1000 * (float(cpu["used_cpu_sys"]) + float(cpu["used_cpu_user"])))


async def job(run: Run) -> None:
    await run.step("work", nothing)


class Trial:
    """Runs jobs in one store, and keeps each round's cost of a job by server and case."""

    def __init__(self, place: Place, client: durable_core.Store) -> None:
        self.costs = defaultdict[tuple[str, str], list[Usage]](list)
        self._place, self._client = place, client
        self._ended = asyncio.Semaphore(0)

    def observe(self, event: object) -> None:
        if isinstance(event, PassEnded):
            self._ended.release()

    async def run_round(self, name: int, size: int) -> None:
        burst = [f"job/{name}-burst-{place}" for place in range(size)]
        singles = [f"job/{name}-single-{place}" for place in range(max(size // 20, 1))]
        await self._measure("burst", len(burst), self._run_together(burst))
        await self._measure("single", len(singles), self._run_singly(singles))

    async def _measure(self, case: str, jobs: int, work: Awaitable[None]) -> None:
        before = {name: usage_of(node) for name, node in self._place.nodes.items()}
        async with asyncio.timeout(600):
            await work
        for name, node in self._place.nodes.items():
            pairs = zip(before[name], usage_of(node), strict=True)
            self.costs[name, case].append(Usage(*((end - begin) / jobs for begin, end in pairs)))

    async def _run_together(self, ids: Sequence[str]) -> None:
        await start_many(self._client, dict.fromkeys(ids))
        for _ in ids:
            await self._ended.acquire()
        await asyncio.sleep(SETTLING)

    async def _run_singly(self, ids: Sequence[str]) -> None:
        for workflow in ids:
            await asyncio.sleep(PAUSE)
            await start(self._client, workflow)
            await self._ended.acquire()

    def row(self, node: str) -> list[str]:
        """Returns the medians, without the first round."""
        row = [node]
        for case in "burst", "single":
            columns = zip(*self.costs[node, case][1:], strict=True)
            row += [f"{statistics.median(column):.3g}" for column in columns]
        return row


async def rows_of(place: Place, workers: int, rounds: int, size: int) -> list[list[str]]:
    async with AsyncExitStack() as exits:
        client, *stores = [
            await exits.enter_async_context(durable_core.open(place.url, **place.options))
            for _ in range(1 + workers)
        ]
        trial = Trial(place, client)
        for store in stores:
            await exits.enter_async_context(Worker(store, observer=trial.observe).running([job]))
        for name in range(1 + rounds):
            await trial.run_round(name, size)
    return [trial.row(node) for node in place.nodes]


def numbered(name: str, nodes: Sequence[Node]) -> dict[str, Node]:
    return {f"{name} {place}": node for place, node in enumerate(nodes, 1)}


def places() -> Generator[Place]:
    """Starts the servers of one store at a time."""
    pool = {"connections": 4}
    settings = {"shared_preload_libraries": "pg_stat_statements", "fsync": "off"}
    with servers.postgres(settings=settings) as plain:
        plain.query("CREATE EXTENSION pg_stat_statements")
        yield Place(plain.url, pool, {f"Postgres {plain.version}": plain})
    settings |= {"shared_preload_libraries": "citus,pg_stat_statements", "citus.shard_count": "32"}
    with servers.citus(settings=settings) as citus:
        for script in "CREATE EXTENSION pg_stat_statements", printed(layout="citus"):
            citus.coordinator.query(script)
        nodes = {"Citus, coordinator": citus.coordinator, **numbered("Citus, node", citus.workers)}
        yield Place(citus.url, pool, nodes)
    with servers.redis() as redis:
        yield Place(redis.url, {}, {f"Redis {redis.version}": redis})
    with servers.redis_cluster(masters=3, replicas=0) as cluster:
        url = cluster.url.replace("redis://", "redis+cluster://")
        yield Place(url, {"partitions": 16}, numbered("Redis Cluster, master", cluster.masters))


def main(workers: int, rounds: int, size: int) -> None:
    rows = list[list[str]]()
    with closing(places()) as started:
        for place in started:
            rows += asyncio.run(rows_of(place, workers, rounds, size))
    print_table(["Server", "Burst: requests", "CPU, ms", "Single: requests", "CPU, ms"], rows)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--workers", type=int, default=8)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--size", type=int, default=600, help="jobs in a burst")
    options = parser.parse_args()
    main(options.workers, options.rounds, options.size)
