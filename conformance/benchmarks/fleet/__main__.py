"""Measures what several worker processes and a distant server cost, on Linux.

    uv run --with procrastinate python -m conformance.benchmarks.fleet [SCENARIO ...]

agent    messages 21 to 30 to an agent with two tools, on 1, 4 and 8 workers
cheap    six chats with a history of 60 steps of 2 kB, on 4 workers
cpu      the same with 30 ms of CPU in each answer; they begin one by one, or in a burst
timers   timers of 100 ms in cached workflows, while jobs keep 4 workers full
limits   a backlog on one worker, 25 ms from Postgres; under "5 at once" a step takes 50 ms
opening  a new process that starts one workflow, 25 ms from Postgres

Each measurement has its own processes and server. With `--baseline`, two releases take turns.
"""

import argparse
import importlib.util
import json
import os
import subprocess
import sys
import tempfile
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from datetime import timedelta
from itertools import product
from typing import NamedTuple

from conformance.benchmarks.datastores import KINDS, datastore
from conformance.benchmarks.fleet import opening
from conformance.benchmarks.fleet.case import BUSY_CHATS
from conformance.benchmarks.fleet.limits import BACKLOGS
from conformance.benchmarks.tables import format_rounds, format_table
from durable_conformance.proxy import Proxy

ROUND_TRIP = timedelta(milliseconds=25)


class Scenario(NamedTuple):
    """One that has no numbers of `workers` is a single process with a distant Postgres."""

    workers: Sequence[int] = ()
    variants: Iterable[str] = ("",)


SCENARIOS = {
    "agent": Scenario(workers=(1, 4, 8)),
    "cheap": Scenario(workers=(4,)),
    "cpu": Scenario(workers=(4,), variants=BUSY_CHATS),
    "timers": Scenario(workers=(4,)),
    "limits": Scenario(variants=BACKLOGS),
    "opening": Scenario(variants=opening.CLIENTS),
}


class Case(NamedTuple):
    scenario: str
    store: str
    workers: int
    variant: str

    @property
    def title(self) -> str:
        workers = f"workers: {self.workers}" if self.workers else ""
        return ", ".join(filter(None, (self.store, workers, self.variant)))


def choose_cases(name: str, stores: Sequence[str], workers: Sequence[int] | None) -> list[Case]:
    scenario = SCENARIOS[name]
    variants = list(scenario.variants)
    if scenario.workers:
        return [Case(name, *one) for one in product(stores, workers or scenario.workers, variants)]
    if "postgres" not in stores:
        print(f"left out, since it needs Postgres: {name}", file=sys.stderr)
        return []
    if "procrastinate" in variants and not importlib.util.find_spec("procrastinate"):
        print("left out, since it is not installed: procrastinate", file=sys.stderr)
        variants.remove("procrastinate")
    return [Case(name, "postgres", 0, variant) for variant in variants]


def measure(case: Case, python: str, *, quick: bool) -> dict[str, float]:
    with datastore(case.store) as url:
        if case.workers:
            return measure_in_process(case, python, url, quick=quick)
        with Proxy(url) as proxy:
            proxy.delay(requests=ROUND_TRIP / 2, replies=ROUND_TRIP / 2)
            if case.scenario == "opening":
                client = opening.CLIENTS[case.variant]
                return opening.measure(python, client, proxy, processes=1 if quick else 3)
            return measure_in_process(case, python, proxy.url, quick=quick)


def measure_in_process(case: Case, python: str, url: str, *, quick: bool) -> dict[str, float]:
    arguments = {
        "scenario": case.scenario,
        "variant": case.variant,
        "url": url,
        "workers": case.workers,
        "quick": quick,
    }
    command = [python, "-m", "conformance.benchmarks.fleet.case", json.dumps(arguments)]
    figures: dict[str, float] = json.loads(subprocess.check_output(command).splitlines()[-1])
    return figures


def compare(cases: Sequence[Case], pythons: Mapping[str, str], rounds: int, *, quick: bool) -> str:
    """Returns a table with a row for each case and release."""
    results = defaultdict[tuple[str, str], list[dict[str, float]]](list)
    for number, case, release in product(range(1, rounds + 1), cases, pythons):
        if (case.variant, release) != ("procrastinate", "baseline"):
            print(f"round {number}: {case.scenario}, {case.title}, {release}", file=sys.stderr)
            results[case.title, release].append(measure(case, pythons[release], quick=quick))
    titles = list(results[cases[0].title, "current"][0])
    rows = [
        [*names, *(format_rounds([figures[title] for figures in measured]) for title in titles)]
        for names, measured in results.items()
    ]
    return format_table([cases[0].scenario, "release", *titles], rows)


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawTextHelpFormatter
    )
    parser.add_argument("scenarios", nargs="*", metavar="SCENARIO", help="all by default")
    parser.add_argument("--stores", nargs="+", choices=KINDS, default=KINDS)
    parser.add_argument("--workers", nargs="+", type=int, help="other numbers of processes")
    parser.add_argument("--baseline", metavar="PYTHON", help="one that has another release")
    parser.add_argument("--rounds", type=int, default=1)
    parser.add_argument("--quick", action="store_true", help="only to see that it runs")
    options = parser.parse_args()
    if not set(options.scenarios) <= set(SCENARIOS):
        parser.error(f"the scenarios are {', '.join(SCENARIOS)}")
    if min([options.rounds, *(options.workers or ())]) < 1:
        parser.error("--rounds and --workers must be at least 1")
    return options


def main() -> None:
    options = parse_options()
    pythons = {"current": sys.executable}
    if options.baseline:
        pythons["baseline"] = options.baseline
    with tempfile.TemporaryDirectory() as bytecode:
        # Every library gets bytecode, as in production, however it was installed.
        os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
        os.environ.setdefault("PYTHONPYCACHEPREFIX", bytecode)
        for name in options.scenarios or SCENARIOS:
            if cases := choose_cases(name, options.stores, options.workers):
                table = compare(cases, pythons, options.rounds, quick=options.quick)
                print(table, end="\n\n", flush=True)


if __name__ == "__main__":
    main()
