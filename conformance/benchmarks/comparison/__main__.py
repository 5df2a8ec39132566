"""Compares durable and its core alone with DBOS, Absurd, Temporal and a floor of bare writes.

    uv run --with dbos,absurd-sdk,absurdctl,temporalio python -m conformance.benchmarks.comparison

Temporal also needs its `temporal` program on the PATH. A system that is not installed is left out.
Rounds are interleaved, and each round of a system has a process and a datastore of its own.
"""

import argparse
import asyncio
import importlib
import importlib.util
import json
import shutil
import subprocess
import sys
from collections import defaultdict
from pathlib import Path
from typing import NamedTuple

from conformance.benchmarks.comparison import report, workloads
from conformance.benchmarks.datastores import datastore

_PACKAGE = "conformance.benchmarks.comparison"


class Contender(NamedTuple):
    """The module that drives a system, its datastore, and what has to be installed for it."""

    module: str
    datastore: str
    package: str = ""
    program: str = ""

    @property
    def is_installed(self) -> bool:
        has_package = not self.package or importlib.util.find_spec(self.package) is not None
        return has_package and (not self.program or shutil.which(self.program) is not None)


CONTENDERS = {
    "durable, Postgres": Contender("with_durable", "postgres"),
    "durable-core alone, Postgres": Contender("with_core", "postgres"),
    "DBOS, Postgres": Contender("with_dbos_async", "postgres", "dbos"),
    "DBOS plain functions, Postgres": Contender("with_dbos", "postgres", "dbos"),
    "Absurd, Postgres": Contender("with_absurd", "postgres", "absurd_sdk"),
    "floor, Postgres": Contender("with_bare_writes", "postgres"),
    "durable, SQLite": Contender("with_durable", "sqlite"),
    "durable-core alone, SQLite": Contender("with_core", "sqlite"),
    "Temporal dev server, SQLite": Contender("with_temporal", "sqlite", "temporalio", "temporal"),
    "Temporal local activities, SQLite": Contender(
        "with_temporal_local", "sqlite", "temporalio", "temporal"
    ),
    "floor, SQLite": Contender("with_bare_writes", "sqlite"),
    "durable, Redis": Contender("with_durable", "redis"),
    "floor, Redis": Contender("with_bare_writes", "redis"),
}


async def measure_here(module: str, url: str, scale: float) -> None:
    """Measures one system in this process, and prints its figures as JSON."""
    async with importlib.import_module(f"{_PACKAGE}.{module}").opened(url) as system:
        figures = await workloads.measure(system, scale)
    print(json.dumps(figures))


def one_round(contender: Contender, scale: float) -> dict[str, float | None]:
    with datastore(contender.datastore) as url:
        command = [sys.executable, "-m", _PACKAGE, f"--scale={scale}", "--here", contender.module]
        output = subprocess.check_output([*command, url], text=True, timeout=900)
    figures: dict[str, float | None] = json.loads(output.splitlines()[-1])
    return figures


def compare(names: list[str], rounds: int, scale: float) -> report.Figures:
    figures = {name: defaultdict[str, list[float]](list) for name in names}
    for number in range(1, rounds + 1):
        for name in names:
            print(f"round {number}: {name}", file=sys.stderr)
            for title, figure in one_round(CONTENDERS[name], scale).items():
                if figure is not None:
                    figures[name][title].append(figure)
    return figures


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawTextHelpFormatter
    )
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument(
        "--scale", type=float, default=1, help="multiplies the size of each workload"
    )
    parser.add_argument("--only", default="", help="only the systems with this in their name")
    parser.add_argument("--chart", type=Path, help="where to write an SVG chart")
    parser.add_argument("--here", nargs=2, help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.here:
        module, url = options.here
        asyncio.run(measure_here(module, url, options.scale))
        return
    wanted = [name for name in CONTENDERS if options.only.lower() in name.lower()]
    names = [name for name in wanted if CONTENDERS[name].is_installed]
    for name in sorted(set(wanted) - set(names)):
        print(f"left out, since it is not installed: {name}", file=sys.stderr)
    figures = compare(names, options.rounds, options.scale)
    print(report.table(figures))
    if options.chart:
        options.chart.write_text(report.chart(figures))


if __name__ == "__main__":
    main()
