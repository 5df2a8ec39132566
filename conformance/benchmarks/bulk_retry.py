"""The time of `durable retry --all`: `python -m conformance.benchmarks.bulk_retry STORE`.

Each command retries the same failed jobs, or the failed children of one parent. With `--against`,
the Python of another release takes its turn too.
"""

import argparse
import asyncio
import logging
import os
import subprocess
import sys
import time
from collections import defaultdict
from statistics import median

import durable_core
import durable_flow.runtime
from conformance.benchmarks.datastores import KINDS, datastore
from durable_core import Retry
from durable_flow import workflow
from durable_flow.blocking import BlockingClient
from durable_flow.runtime import Run, Worker


@BlockingClient("memory://").job(name="send", retry=Retry(attempts=1))
async def send() -> None:
    raise ConnectionError("the server is down")


@workflow
async def mailing(run: Run, size: int) -> None:
    calls: list[dict[str, object]] = [{} for _ in range(size)]
    await run.children("send", "send", calls, returns=object, at_once=100)


async def let_fail(url: str, size: int, *, as_children: bool) -> None:
    async with durable_core.open(url) as store:
        if as_children:
            await mailing.start(store, 1, size)
        else:
            inputs: dict[str, object] = {f"send/{number}": {} for number in range(size)}
            await durable_flow.runtime.start_many(store, inputs)
        await Worker(store).settle([send.workflow, mailing])
        assert (await store.counts())["failed"] >= size


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("store", choices=KINDS)
    parser.add_argument("--jobs", type=int, default=2_000)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--children", action="store_true", help="start them from one parent")
    parser.add_argument("--against", metavar="PYTHON")
    options = parser.parse_args()
    logging.disable(logging.ERROR)
    retry = ["-m", "durable_console", "retry", "--all", "--yes"]
    commands = {"--force": [sys.executable, *retry, "--force"], "retry": [sys.executable, *retry]}
    if options.against:
        commands["the other release"] = [options.against, *retry]
    elapsed = defaultdict[str, list[float]](list)
    cpu = defaultdict[str, list[float]](list)
    with datastore(options.store) as url:
        for label, command in list(commands.items()) * options.rounds:
            asyncio.run(let_fail(url, options.jobs, as_children=options.children))
            began, cpu_before = time.perf_counter(), cpu_of_commands()
            subprocess.run([*command, "--store", url], check=True, capture_output=True)
            elapsed[label].append(time.perf_counter() - began)
            cpu[label].append(cpu_of_commands() - cpu_before)
    for label in commands:
        print(f"{label}: {median(elapsed[label]):.2f} s, {median(cpu[label]):.2f} s of CPU")


def cpu_of_commands() -> float:
    times = os.times()
    return times.children_user + times.children_system


if __name__ == "__main__":
    main()
