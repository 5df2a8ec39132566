"""What is measured of each system. Each workload returns its figures by the column's title."""

import statistics
import time
from collections.abc import Callable

import psycopg

from conformance.benchmarks.jobs.client import Client
from conformance.benchmarks.jobs.cpu import cpu_seconds
from conformance.benchmarks.jobs.job import server_url

_WARM_UP = 200  # jobs
_LAST_WRITES = 0.2  # seconds in which the worker records the jobs that have begun
_PAGES = """
SELECT sum(shared_blks_hit + shared_blks_read) FROM pg_stat_statements
WHERE query NOT LIKE '%pg_stat_statements%'
"""


def measure_cost(client: Client, server: int, jobs: int) -> dict[str, float]:
    """Enqueues a backlog while no worker runs, lets one drain it, and then feeds it single jobs."""
    client.enqueue(_WARM_UP)
    server_before = cpu_seconds(server)
    client_before = time.process_time()
    client.enqueue(jobs)
    enqueuing = time.process_time() - client_before
    enqueuing += cpu_seconds(server) - server_before

    with client.working() as worker:
        client.wait_for_starts(_WARM_UP // 2)
        server_before = cpu_seconds(server)
        worker_before = cpu_seconds(worker)
        first = min(client.started, client.enqueued - 1)  # a tiny backlog may be gone already
        client.wait_for_starts(client.enqueued)
        time.sleep(_LAST_WRITES)
        in_worker = cpu_seconds(worker) - worker_before
        in_server = cpu_seconds(server) - server_before
        drained = client.enqueued - first
        seconds = client.time_of_start(-1) - client.time_of_start(first - 1)
        waits = client.run_one_by_one(_count_single_jobs(jobs))
    return {
        "enqueue, ms of CPU": 1e3 * enqueuing / jobs,
        "run, ms of the worker's CPU": 1e3 * in_worker / drained,
        "run, ms of the server's CPU": 1e3 * in_server / drained,
        "a backlog, jobs per second": drained / seconds,
        "from enqueue to start, ms": 1e3 * statistics.median(waits),
    }


def measure_snapshot(client: Client, _server: int, jobs: int) -> dict[str, float]:
    """Counts the pages that Postgres touches for a single job, while a snapshot grows old."""
    figures = dict[str, float]()
    single_jobs = 4 * _count_single_jobs(jobs)
    client.enqueue(_WARM_UP)
    with (
        psycopg.connect(server_url(), autocommit=True) as operator,
        psycopg.connect(server_url()) as dump,
        client.working(),
    ):
        operator.execute("CREATE EXTENSION pg_stat_statements")
        client.wait_for_starts(client.enqueued)
        dump.execute("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ")
        dump.execute("SELECT 1")
        since_snapshot = 0
        for more in (0, jobs, jobs, 2 * jobs):
            client.enqueue(more)
            client.wait_for_starts(client.enqueued)
            since_snapshot += more
            operator.execute("ANALYZE")  # as autovacuum would within a minute
            client.run_one_by_one(2)  # which plan their statements anew
            operator.execute("SELECT pg_stat_statements_reset()")
            client.run_one_by_one(single_jobs)
            ((pages,),) = operator.execute(_PAGES).fetchall()
            figures[f"pages after {since_snapshot:,} jobs"] = float(pages) / single_jobs
    return figures


def _count_single_jobs(jobs: int) -> int:
    return max(jobs // 150, 1)


WORKLOADS: dict[str, Callable[[Client, int, int], dict[str, float]]] = {
    "cost": measure_cost,
    "snapshot": measure_snapshot,
}
