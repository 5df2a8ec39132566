"""The cost of the search for runs that keep failing.

`python -m conformance.benchmarks.long_retries STORE [RUNS]`, with `sqlite`, `postgres` or `redis`.

All runs are old enough to be suspects, and none has failed for long, so no find ends it early.
"""

import asyncio
import sys
import tempfile
import time
from contextlib import ExitStack
from datetime import timedelta
from unittest.mock import patch

import durable_core
import durable_flow.runtime
from durable_conformance import servers
from durable_console._service.reading import long_retries
from durable_core import Store

NAMES = 10
BATCH = 1_000
DAY = timedelta(days=1)


async def fill(store: Store, runs: int) -> None:
    """Leaves so many runs retrying."""
    for first in range(0, runs, BATCH):
        ids = (f"name{number % NAMES}/{number}" for number in range(first, first + BATCH))
        await durable_flow.runtime.start_many(store, dict.fromkeys(ids))
        while turns := await store.begin(timedelta(0), DAY, limit=100):
            await asyncio.gather(*(store.fail(turn, "OSError: refused", DAY) for turn in turns))


async def measure(url: str, runs: int) -> None:
    """Prints the best of five searches."""
    async with durable_core.open(url) as store:
        await fill(store, runs)
        elapsed, cpu = list[float](), list[float]()
        with patch.object(long_retries, "LONG", timedelta(microseconds=1)):
            for _ in range(5):
                began, cpu_before = time.perf_counter(), time.process_time()
                await long_retries.find_long_retries(store)
                elapsed.append(time.perf_counter() - began)
                cpu.append(time.process_time() - cpu_before)
        retrying = (await store.counts())["retrying"]
    print(f"{retrying:,} retrying: {min(elapsed):.3f} s, with {min(cpu):.3f} s of the caller's CPU")


def main(kind: str, runs: str = "100000") -> None:
    """Measures on a new store."""
    with ExitStack() as stack:
        if kind == "sqlite":
            url = f"sqlite:///{stack.enter_context(tempfile.TemporaryDirectory())}/store.db"
        elif kind == "postgres":
            url = stack.enter_context(servers.postgres()).url
        else:
            url = stack.enter_context(servers.redis()).url
        asyncio.run(measure(url, int(runs)))


if __name__ == "__main__":
    main(*sys.argv[1:])
