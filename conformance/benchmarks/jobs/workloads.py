"""What is measured of each system."""

import statistics
import time

from conformance.benchmarks.jobs.client import Client
from conformance.benchmarks.jobs.cpu import cpu_seconds

_WARM_UP = 200  # jobs
_LAST_WRITES = 0.2  # seconds in which the worker records the jobs that have begun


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


def _count_single_jobs(jobs: int) -> int:
    return max(jobs // 150, 1)
