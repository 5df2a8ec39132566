"""How cost grows with work: each shape runs through a real worker at a size N and at 10 N.

    python -m conformance.benchmarks.growth sqlite                  all shapes, on temporary files
    python -m conformance.benchmarks.growth postgres chat           one, on a temporary server
    python -m conformance.benchmarks.growth redis://... each:10000  another N, on a scratch database

It exits with 1 if a cost grows more than 15 times, and with 2 if a run fails or is cut off. The
shapes named `beside_` do the same work at both sizes, and their cost must not double.

    passes    turns that the worker took
    calls     calls of the run, replayed ones included; `each` counts once for each item
    records   records that the store handed over; `kB` is the size of their keys and values
    store     calls of the store's public methods
    frames    Python frames that the event loop entered, in the shapes named `beside_`
    rows      rows that Postgres read, in the shapes named `burst_`;
              commands that Redis ran, in `beside_names`
    cpu       seconds of the process, without the server's
    rss       megabytes by which the peak of memory grew

A ratio divides by at least N (10 in the shapes named `beside_`), 0.1 s or 10 MB, so that a cost
near zero does not look like growth.
Each run has a process of its own. It needs Linux or macOS.
"""

import argparse
import asyncio
import json
import logging
import os
import resource
import secrets
import subprocess
import sys
import tempfile
import time
from collections.abc import Generator, Iterable
from contextlib import contextmanager
from dataclasses import asdict, dataclass
from enum import IntEnum

import durable_core
from conformance.benchmarks.growth import backlogs, beside, plans, postgres_load, trees, wide
from conformance.benchmarks.growth.bench import Bench
from conformance.benchmarks.growth.shapes import SHAPES
from durable_conformance import servers

MORE_SHAPES = (backlogs, beside, plans, postgres_load, trees, wide)  # each adds to `SHAPES`
MOST = 15
MOST_BESIDE = 2
FLOOR_BESIDE = 10
COLUMNS = ("passes", "calls", "records", "kB", "store", "frames", "rows", "cpu", "rss")
FLOORS = {"cpu": 0.1, "rss": 10.0}
STARTUP = 20  # seconds that a process gets besides those of its run


class Verdict(IntEnum):
    """What the runs of a shape show. The value is the exit status."""

    LINEAR = 0
    ABOVE = 1
    UNKNOWN = 2


@dataclass(frozen=True, slots=True)
class Measured:
    """The cost of one run, by column."""

    cost: dict[str, float]
    seconds: float
    note: str
    is_cut_off: bool


class RunFailed(Exception):
    """The process of a run gave no cost."""


def peak_megabytes() -> float:
    unit = 2**20 if sys.platform == "darwin" else 2**10
    return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / unit


async def measure(url: str, name: str, size: int, seconds: float) -> None:
    """Runs one shape in this process, and prints its cost as JSON."""
    logging.disable(logging.WARNING)
    tag = f"growth-{secrets.token_hex(4)}"
    async with durable_core.open(url, queue=tag) as store:
        bench = Bench(store, url, tag)
        cpu, rss, began = time.process_time(), peak_megabytes(), time.monotonic()
        task = asyncio.create_task(SHAPES[name].run(bench, size))
        await asyncio.wait([task], timeout=seconds)
        if task.done():
            task.result()
        bench.cost.update(cpu=time.process_time() - cpu, rss=peak_megabytes() - rss)
        counted = bench.measured if SHAPES[name].is_beside else bench.cost
        cost = {column: counted[column] for column in COLUMNS}
        measured = Measured(cost, time.monotonic() - began, bench.note, not task.done())
        print(json.dumps(asdict(measured)), flush=True)
        if measured.is_cut_off:
            os._exit(0)  # requeueing a large pass may take as long again


def measure_apart(url: str, name: str, size: int, seconds: float) -> Measured:
    """Runs one shape in a process of its own."""
    command = [sys.executable, "-m", "conformance.benchmarks.growth", "--measure"]
    with tempfile.TemporaryDirectory() as folder:
        url = f"sqlite:///{folder}/growth.db" if url == "sqlite" else url
        order = json.dumps([url, name, size, seconds])
        try:
            ran = subprocess.run(
                command,
                input=order,
                capture_output=True,
                text=True,
                timeout=seconds + STARTUP,
                check=False,
            )
        except subprocess.TimeoutExpired:
            raise RunFailed("it did not end") from None
    if ran.returncode:
        raise RunFailed(ran.stderr.strip().rpartition("\n")[2] or "it was killed")
    return Measured(**json.loads(ran.stdout))


def print_row(name: str, size: object, cells: Iterable[str], note: str = "") -> None:
    row = "".join(f"{cell:>9}" for cell in cells)
    print(f"{name:<26}{size!s:>7}{row}  {note}".rstrip(), flush=True)


def run_and_print(url: str, name: str, size: int, seconds: float) -> Measured:
    measured = measure_apart(url, name, size, seconds)
    cells = [f"{cost:.{2 if column == 'cpu' else 0}f}" for column, cost in measured.cost.items()]
    ending = "CUT OFF after " if measured.is_cut_off else ""
    print_row(name, size, cells, f"{ending}{measured.seconds:.1f} s  {measured.note}")
    return measured


def grown_columns(url: str, name: str, size: int, seconds: float) -> list[str]:
    """Runs a shape at both sizes, and returns the columns that grew too much."""
    small = run_and_print(url, name, size, seconds)
    if small.is_cut_off:
        raise RunFailed("the small run was cut off")
    large = run_and_print(url, name, 10 * size, seconds)
    most, floor = (MOST_BESIDE, FLOOR_BESIDE) if SHAPES[name].is_beside else (MOST, size)
    ratios = {
        column: large.cost[column] / max(small.cost[column], FLOORS.get(column, floor))
        for column in COLUMNS
    }
    grown = [column for column, ratio in ratios.items() if ratio > most]
    cells = [f"{ratio:.1f}" for ratio in ratios.values()]
    print_row("", "ratio", cells, f"ABOVE {most}" if grown else "")
    if large.is_cut_off and not grown:
        raise RunFailed("the large run was cut off")
    return grown


def judge(url: str, name: str, size: int, seconds: float) -> Verdict:
    try:
        grown = grown_columns(url, name, size, seconds)
        if grown == ["cpu"]:  # time is noisy and counts are not, so time alone has to show it twice
            grown = grown_columns(url, name, size, seconds)
    except RunFailed as failure:
        print_row(name, size, (), str(failure))
        return Verdict.UNKNOWN
    return Verdict.ABOVE if grown else Verdict.LINEAR


@contextmanager
def url_of(store: str) -> Generator[str]:
    """Starts a temporary server if the store is named, and not given by its URL."""
    if store == "postgres":
        with servers.postgres() as database:
            yield database.url
    elif store == "redis":
        with servers.redis() as server:
            yield server.url
    else:
        yield store


def main() -> int:
    shapes = "\n".join(
        f"  {name:<26}{one.size:>5}  {one.run.__doc__}" for name, one in SHAPES.items()
    )
    parser = argparse.ArgumentParser(
        description=__doc__,
        epilog=f"shapes, and their N:\n{shapes}",
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("store", help="sqlite, postgres, redis, or a URL")
    parser.add_argument("shapes", nargs="*", metavar="shape[:N]")
    parser.add_argument("--seconds", type=float, default=60, help="after which a run is cut off")
    parser.add_argument("--quick", action="store_true", help="only show that each shape runs")
    options = parser.parse_args()
    sizes: dict[str, int] = {}
    for chosen in options.shapes or SHAPES:
        name, _, size = str(chosen).partition(":")
        if name not in SHAPES or not (size or "1").isdigit():
            parser.error(f"{chosen!r} is no shape: --help lists them")
        sizes[name] = int(size or SHAPES[name].size)

    print_row("shape", "N", COLUMNS)
    with url_of(options.store) as url:
        if options.quick:
            runs = [run_and_print(url, name, 2, options.seconds) for name in sizes]
            return Verdict.UNKNOWN if any(run.is_cut_off for run in runs) else Verdict.LINEAR
        verdicts = {name: judge(url, name, size, options.seconds) for name, size in sizes.items()}
    above = [name for name, verdict in verdicts.items() if verdict is Verdict.ABOVE]
    print(f"grew too much: {', '.join(above) or 'none'}")
    return Verdict.ABOVE if above else max(verdicts.values())


if __name__ == "__main__":
    if sys.argv[1:] == ["--measure"]:
        asyncio.run(measure(*json.load(sys.stdin)))
    else:
        sys.exit(int(main()))
