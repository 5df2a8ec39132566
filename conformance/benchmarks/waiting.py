"""What a million waiting workflows cost: `python -m conformance.benchmarks.waiting STORE`.

One worker runs each workflow up to its wait. Then some of them get their answer, one at a time.
"""

import argparse
import asyncio
import random
import resource
import statistics
import sys
import time
from collections.abc import Awaitable, Callable
from pathlib import Path

import psycopg
import redis

import durable_core
from conformance.benchmarks.datastores import KINDS, datastore
from durable_core import Store
from durable_flow.runtime import Run, Worker, answer, start_many

_BATCH = 10_000
_ANSWERS = 200
_FILLING = 200  # passes at a time while the store is filled: more of them share a commit


def stored_bytes(url: str) -> int:
    """Returns the size of the file or the database, or the memory of the Redis server."""
    if url.startswith("sqlite"):
        folder = Path(url.removeprefix("sqlite:///")).parent
        return sum(file.stat().st_size for file in folder.iterdir())
    if url.startswith("redis"):
        with redis.Redis.from_url(url) as client:  # pyright: ignore[reportUnknownMemberType]
            return int(client.info("memory")["used_memory"])  # pyright: ignore[reportUnknownMemberType]
    with psycopg.connect(url) as connection:
        return int(
            connection.execute("SELECT pg_database_size(current_database())").fetchall()[0][0]
        )


def peak_memory() -> int:
    """Returns the most bytes that this process has held."""
    peak = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
    return peak if sys.platform == "darwin" else peak * 1024


async def fill(store: Store, order: Callable[[Run], Awaitable[None]], count: int) -> None:
    """Starts workflows, and runs each up to its wait. The progress goes to standard error."""
    worker = Worker(store, limit=_FILLING)
    for first in range(0, count, _BATCH):
        began = time.perf_counter()
        cpu_before = time.process_time()
        numbers = range(first, min(first + _BATCH, count))
        await start_many(store, {f"order/{number}": number for number in numbers})
        await worker.settle([order])
        seconds = time.perf_counter() - began
        cpu = time.process_time() - cpu_before
        print(
            f"{numbers.stop:>9,}: {seconds:.1f} s, {cpu:.1f} s of CPU, "
            f"{peak_memory() / 1e6:,.0f} MB",
            file=sys.stderr,
        )


async def measure(url: str, count: int) -> None:
    shipped = asyncio.Queue[float]()

    async def ship() -> None:
        shipped.put_nowait(time.perf_counter())

    async def order(run: Run) -> None:
        await run.awaiting("approved", bool)
        await run.step("ship", ship)

    async with durable_core.open(url) as store:
        await fill(store, order, count)
        print(f"waiting: {(await store.counts())['waiting']:,}")
        print(f"size of the store: {stored_bytes(url) / 1e6:,.0f} MB")
        took = list[float]()
        async with Worker(store).running([order]):
            for number in random.Random(0).sample(range(count), min(_ANSWERS, count)):
                await asyncio.sleep(0.02)
                began = time.perf_counter()
                await answer(store, f"order/{number}", "approved", True)
                took.append(1e3 * (await shipped.get() - began))
    print(f"peak memory of the worker: {peak_memory() / 1e6:,.0f} MB")
    median, slow = statistics.median(took), statistics.quantiles(took, n=20)[-1]
    print(f"from an answer to the next step: median {median:.1f} ms, 95th percentile {slow:.1f} ms")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("store", choices=KINDS)
    parser.add_argument("--workflows", type=int, default=1_000_000)
    options = parser.parse_args()
    with datastore(options.store) as address:
        asyncio.run(measure(address, options.workflows))
