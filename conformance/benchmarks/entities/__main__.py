"""Compares a message to an entity with one to Restate and to a hand-written loop, on Linux.

    uv run --with restate-sdk,hypercorn,aiohttp python -m conformance.benchmarks.entities

Restate is left out unless those packages are installed and `restate-server` is on the PATH.
That server asks GitHub for its latest release when it starts, even with its telemetry off.
Rounds are interleaved, and each round of a system has a process and a server of its own.
"""

import argparse
import asyncio
import importlib
import importlib.util
import json
import logging
import os
import shutil
import subprocess
import sys
from collections.abc import Callable
from contextlib import AbstractContextManager
from dataclasses import asdict
from statistics import median
from typing import NamedTuple

from conformance.benchmarks.entities import backends
from conformance.benchmarks.entities.backends import Backend
from conformance.benchmarks.entities.meter import Cost
from conformance.benchmarks.entities.shapes import Shapes
from conformance.benchmarks.tables import format_number, format_rounds, format_table

_PACKAGE = "conformance.benchmarks.entities"
_PATIENCE = 1800  # seconds for one round of one system
_LOOP = "loop"
_RESTATE = "Restate"

Round = dict[str, dict[str, Cost]]  # by system, and then by shape


class System(NamedTuple):
    module: str
    options: dict[str, bool]
    start_backend: Callable[[], AbstractContextManager[Backend]]


SYSTEMS = {
    "`steps=False`": System("with_durable", {"steps": False}, backends.postgres),
    _LOOP: System("with_loop", {}, backends.postgres),
    _RESTATE: System("with_restate", {}, backends.restate),
    "with steps": System("with_durable", {"steps": True}, backends.postgres),
}


async def measure_here(system: System, backend: Backend, messages: int) -> None:
    logging.disable(logging.WARNING)  # durable warns of the long backlogs
    module = importlib.import_module(f"{_PACKAGE}.{system.module}")
    async with module.open_counter(backend.url, **system.options) as counter:
        costs = await Shapes(counter, backend).measure_all(messages)
        print(json.dumps({shape: asdict(cost) for shape, cost in costs.items()}), flush=True)
        os._exit(0)  # Hypercorn cannot shut down cleanly while a handler holds a message back


def measure_in_child(name: str, messages: int) -> dict[str, Cost]:
    print(f"{name}, at a load of {os.getloadavg()[0]:.1f}", file=sys.stderr)
    with SYSTEMS[name].start_backend() as backend:
        command = [sys.executable, "-m", _PACKAGE, f"--messages={messages}"]
        command += ["--here", name, backend.url, str(backend.pid)]
        output = subprocess.check_output(command, text=True, timeout=_PATIENCE)
    return {shape: Cost(**cost) for shape, cost in json.loads(output).items()}


def is_restate_installed() -> bool:
    modules = ("restate", "hypercorn", "aiohttp")
    missing = [module for module in modules if not importlib.util.find_spec(module)]
    if not shutil.which(backends.RESTATE_PROGRAM):
        missing.append(backends.RESTATE_PROGRAM)
    if missing:
        print(f"Restate is left out. Not installed: {', '.join(missing)}", file=sys.stderr)
    return not missing


def format_cpu(rounds: list[Round]) -> str:
    """Returns the CPU time of each system, as a multiple of the loop's in the same round."""
    names = [name for name in rounds[0] if name != _LOOP]
    rows = list[list[str]]()
    for shape in rounds[0][_LOOP]:
        row = [shape]
        for name in names:
            ratios = [costs[name][shape].seconds / costs[_LOOP][shape].seconds for costs in rounds]
            row.append(format_rounds(ratios))
        rows.append(row)
    return format_table(["CPU, times the loop's", *names], rows)


def format_commits(rounds: list[Round]) -> str:
    names = [name for name in rounds[0] if name != _RESTATE]
    rows = list[list[str]]()
    for shape in rounds[0][_LOOP]:
        commits = [median(costs[name][shape].commits for costs in rounds) for name in names]
        rows.append([shape, *map(format_number, commits)])
    return format_table(["Commits for a message", *names], rows)


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawTextHelpFormatter
    )
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--messages", type=int, default=1_000, help="scales every load")
    parser.add_argument("--without-restate", action="store_true")
    parser.add_argument("--here", nargs=3, help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.rounds < 1 or options.messages < 10:
        parser.error("--rounds must be at least 1, and --messages at least 10")
    if options.here:
        name, url, pid = options.here
        asyncio.run(measure_here(SYSTEMS[name], Backend(url, int(pid)), options.messages))
        return
    names = list(SYSTEMS)
    if options.without_restate or not is_restate_installed():
        names.remove(_RESTATE)
    rounds = [
        {name: measure_in_child(name, options.messages) for name in names}
        for _ in range(options.rounds)
    ]
    print(format_cpu(rounds), format_commits(rounds), sep="\n\n")


if __name__ == "__main__":
    main()
