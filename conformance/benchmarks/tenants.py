"""One tenant behind the backlog of another: `python -m conformance.benchmarks.tenants STORE`.

One tenant enqueues many jobs, and then another tenant enqueues one. Only then does a worker start.
It counts how many of the backlog begin before the single job, with a limit for each tenant.
"""

import argparse
import asyncio
import time
from collections import Counter
from datetime import timedelta

import durable_core
import durable_flow.runtime
from conformance.benchmarks.datastores import KINDS, datastore
from durable_flow.blocking import BlockingClient
from durable_flow.limit import Limit


async def measure(url: str, backlog: int, at_once: int, seconds: float, ahead: timedelta) -> None:
    """Prints the count, and how long the single job waited for the worker to pass the backlog."""
    begun: Counter[str] = Counter()
    before_single: asyncio.Future[int] = asyncio.get_running_loop().create_future()

    def limit(tenant: str) -> Limit:
        return Limit(f"reports of {tenant}", at_once=at_once)

    @BlockingClient(url).job(name="report", limit=limit)
    async def report(tenant: str) -> None:
        if tenant == "small":
            before_single.set_result(begun["large"])
        begun[tenant] += 1
        await asyncio.wait([before_single], timeout=seconds)

    async with durable_core.open(url) as store:
        await report.workflow.start_many(
            store, {key: {"tenant": "large"} for key in range(backlog)}
        )
        await report.workflow.start(store, "single", {"tenant": "small"}, ahead=ahead)
    began = time.perf_counter()
    async with durable_flow.runtime.serve(url, report.workflow):
        count = await before_single
        waited = time.perf_counter() - began
    print(f"{count:,} of {backlog:,} jobs began before the other tenant's, after {waited:.1f} s")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("store", choices=KINDS)
    parser.add_argument("--backlog", type=int, default=10_000)
    parser.add_argument("--at-once", type=int, default=5, help="the limit of each tenant")
    parser.add_argument("--seconds", type=float, default=0.1, help="how long a job takes at most")
    parser.add_argument(
        "--ahead", type=float, default=0, help="the priority of the single job, in seconds"
    )
    options = parser.parse_args()
    priority = timedelta(seconds=options.ahead)
    with datastore(options.store) as address:
        asyncio.run(measure(address, options.backlog, options.at_once, options.seconds, priority))
