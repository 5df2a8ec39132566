"""What a second worker process gains: `python -m conformance.benchmarks.processes [STORE]`.

`durable worker --processes 1` and `--processes 2` run the same workflows, whose steps compute in
pure Python. Both commands stay up, each on a queue of its own, and take turns in rounds, so that
a change in the machine's speed affects both. Starting the processes is not measured.
"""

import argparse
import asyncio
import os
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Generator
from contextlib import AbstractContextManager, contextmanager
from datetime import timedelta
from pathlib import Path

import durable_core
from conformance.benchmarks.datastores import KINDS, datastore
from durable_core import Finished, Store
from durable_flow import workflow
from durable_flow.runtime import Run, result, start_many

_STEPS = 3
_ITERATIONS = 100_000  # of each step
_CONCURRENCY = 4  # so that no process takes a whole round at once
PATIENCE = timedelta(minutes=2)


def compute() -> int:
    return sum(number * number % 7 for number in range(_ITERATIONS))


@workflow
async def crunch(run: Run) -> None:
    for number in range(_STEPS):
        await run.step(f"compute {number}", compute)


def workers(url: str, processes: int) -> AbstractContextManager[None]:
    """Runs the command on the queue `processes-N`."""
    options = [f"--queue=processes-{processes}", f"--concurrency={_CONCURRENCY}"]
    return command_with(url, processes, "conformance.benchmarks.processes", *options)


@contextmanager
def command_with(url: str, processes: int, *arguments: str) -> Generator[None]:
    """Runs the worker command, and waits until its processes are ready."""
    command = [sys.executable, "-m", "durable_flow.worker", *arguments]
    command += [f"--store={url}", f"--processes={processes}"]
    with tempfile.TemporaryDirectory() as folder:
        log = Path(folder, "log")
        with log.open("w") as output, subprocess.Popen(command, stderr=output) as supervisor:
            try:
                deadline = time.monotonic() + PATIENCE.total_seconds()
                while log.read_text().count(" is ready") < processes:
                    if supervisor.poll() is not None or time.monotonic() > deadline:
                        raise RuntimeError(f"the worker has not begun:\n{log.read_text()}")
                    time.sleep(0.05)
                yield
            finally:
                supervisor.terminate()


async def throughput(store: Store, prefix: str, count: int) -> float:
    """Returns the workflows per second, from the start of the first to the end of the last."""
    ids = [f"crunch/{prefix}-{number}" for number in range(count)]
    began = time.perf_counter()
    await start_many(store, dict.fromkeys(ids))
    for one in reversed(ids):  # the last one first, so that this process sleeps meanwhile
        outcome = await result(store, one, wait=PATIENCE)
        if not isinstance(outcome, Finished):
            raise RuntimeError(f"{one} has not finished: {outcome}")
    return count / (time.perf_counter() - began)


async def measure(url: str, rounds: int, count: int) -> None:
    rates: dict[int, list[float]] = {1: [], 2: []}
    async with (
        durable_core.open(url, queue="processes-1") as one,
        durable_core.open(url, queue="processes-2") as two,
    ):
        stores = {1: one, 2: two}
        for processes, store in stores.items():
            await throughput(store, f"warm-{processes}", 2 * _CONCURRENCY)
        for number in range(rounds):
            for processes in (2, 1) if number % 2 else (1, 2):
                rate = await throughput(stores[processes], f"{number}-{processes}", count)
                rates[processes].append(rate)
    ratios = [double / single for single, double in zip(rates[1], rates[2], strict=True)]
    print(f"{count} workflows of {_STEPS} CPU-bound steps, {rounds} rounds, {os.cpu_count()} CPUs")
    for processes, measured in rates.items():
        print(f"--processes {processes}: {statistics.median(measured):.1f} workflows/s")
    print(f"ratio: {statistics.median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("store", nargs="?", choices=KINDS, default="sqlite")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--workflows", type=int, default=100, help="in each round")
    arguments = parser.parse_args()
    with datastore(arguments.store) as url, workers(url, 1), workers(url, 2):
        asyncio.run(measure(url, arguments.rounds, arguments.workflows))


if __name__ == "__main__":
    main()
