"""The time and memory of `durable copy`, on Linux.

Run `python -m conformance.benchmarks.copying sqlite redis postgres`. The source is filled by
`large_store`.
"""

import argparse
import asyncio
import subprocess
import sys
import time
from datetime import timedelta

import durable_core
from conformance.benchmarks.datastores import KINDS
from conformance.benchmarks.large_store import cpu_of, filled
from conformance.benchmarks.tables import format_table
from durable_conformance import servers
from durable_core.contract import Roster, offers

HEADER = "Source", "Workflows", "Command's CPU, s", "Servers' CPU, s", "Elapsed, s", "Memory, MB"
# The command reports its own peak: `ru_maxrss` would begin at that of this process.
MEASURED = """
import pathlib, time
from durable_console._cli import main

main(standalone_mode=False)
status = pathlib.Path("/proc/self/status").read_text()
print(time.process_time(), status.partition("VmHWM:")[2].split()[0])
"""


async def announce_stopped(url: str) -> None:
    """`settle` has filled the store, and its worker would count as alive for two minutes."""
    async with durable_core.open(url) as store:
        assert offers(store, Roster)
        for seen in await store.workers():
            await store.announce(seen.worker, 1, None, timedelta(0))


def measure(kind: str, workflows: int) -> list[str]:
    """Returns a row of the table."""
    with filled(kind, workflows) as (url, cpu_of_source), servers.postgres() as target:
        asyncio.run(announce_stopped(url))
        command = [sys.executable, "-c", MEASURED, "copy", url, target.url]
        served_before = cpu_of_source() + cpu_of(target.pids)
        began = time.perf_counter()
        output = subprocess.check_output(command, text=True)
        elapsed = time.perf_counter() - began
        served = cpu_of_source() + cpu_of(target.pids) - served_before
    summary, *_, usage = output.splitlines()
    print(summary, file=sys.stderr)
    used, kilobytes = map(float, usage.split())
    seconds = [f"{one:.1f}" for one in (used, served, elapsed)]
    return [kind, f"{workflows:,}", *seconds, f"{kilobytes / 1024:.0f}"]


def main() -> None:
    parser = argparse.ArgumentParser(description="The time and memory of `durable copy`.")
    parser.add_argument("sources", nargs="+", choices=KINDS)
    parser.add_argument("--workflows", type=int, nargs="+", default=[10_000, 100_000])
    options = parser.parse_args()
    rows = [measure(kind, count) for kind in options.sources for count in options.workflows]
    print(format_table(HEADER, rows))


if __name__ == "__main__":
    main()
