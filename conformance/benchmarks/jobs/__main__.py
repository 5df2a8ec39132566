"""Compares a job of durable with one of other job queues, on Linux.

    uv run --with 'celery,dramatiq,huey,procrastinate,oban,pgqueuer[asyncpg]' \\
        python -m conformance.benchmarks.jobs

It measures CPU, throughput and latency. A system that is not installed is left out.
Rounds are interleaved, and each round of a system has a client, a worker and a server of its own.

A row names the system, its server, and whether the job is a plain or an async function. A worker
that logs a line for each job fails the run.
"""

import argparse
import importlib.util
import json
import os
import subprocess
import sys
import tempfile
from contextlib import AbstractContextManager, closing
from typing import NamedTuple

from conformance.benchmarks.jobs.client import Client
from conformance.benchmarks.jobs.job import STARTS_VARIABLE, URL_VARIABLE
from conformance.benchmarks.jobs.workloads import measure_cost
from conformance.benchmarks.tables import format_rounds, format_table
from durable_conformance import servers

_PACKAGE = "conformance.benchmarks.jobs"


class Contender(NamedTuple):
    """The module that drives a system, its server, and the package that it needs."""

    module: str
    server: str
    package: str


CONTENDERS = {
    "durable, Redis, plain": Contender("with_durable", "redis", "durable_flow"),
    "Celery with results, Redis, plain": Contender("with_celery_results", "redis", "celery"),
    "Celery, Redis, plain": Contender("with_celery", "redis", "celery"),
    "Dramatiq, Redis, plain": Contender("with_dramatiq", "redis", "dramatiq"),
    "huey, Redis, plain": Contender("with_huey", "redis", "huey"),
    "durable, Postgres, plain": Contender("with_durable", "postgres", "durable_flow"),
    "procrastinate, Postgres, plain": Contender("with_procrastinate", "postgres", "procrastinate"),
    "durable, Postgres, async": Contender("with_durable_async", "postgres", "durable_flow"),
    "durable-core alone (a one-step workflow), Postgres, async": Contender(
        "with_core", "postgres", "durable_core"
    ),
    "Oban, Postgres, async": Contender("with_oban", "postgres", "oban"),
    "PgQueuer, Postgres, async": Contender("with_pgqueuer", "postgres", "pgqueuer"),
}


def start_server(kind: str) -> AbstractContextManager[servers.RedisServer | servers.PostgresServer]:
    if kind == "redis":
        return servers.redis(appendfsync="everysec")
    return servers.postgres()


def run_round(contender: Contender, jobs: int) -> dict[str, float]:
    with start_server(contender.server) as server, tempfile.NamedTemporaryFile() as file:
        command = [sys.executable, "-m", _PACKAGE, f"--jobs={jobs}"]
        command += ["--here", contender.module, str(server.pids[0])]
        environment = os.environ | {URL_VARIABLE: server.url, STARTS_VARIABLE: file.name}
        output = subprocess.check_output(command, env=environment, text=True)
    figures: dict[str, float] = json.loads(output.splitlines()[-1])
    return figures


def choose_contenders(only: str) -> list[str]:
    names = list[str]()
    for name, contender in CONTENDERS.items():
        if only.lower() not in name.lower():
            continue
        if importlib.util.find_spec(contender.package):
            names.append(name)
        else:
            print(f"left out, since it is not installed: {name}", file=sys.stderr)
    return names


def compare(names: list[str], rounds: int, jobs: int) -> str:
    """Returns a table with a row for each system."""
    results = {name: list[dict[str, float]]() for name in names}
    for number in range(1, rounds + 1):
        for name in names:
            print(f"round {number}: {name}", file=sys.stderr)
            results[name].append(run_round(CONTENDERS[name], jobs))
    titles = list(results[names[0]][0])
    rows = [
        [name, *(format_rounds([figures[title] for figures in results[name]]) for title in titles)]
        for name in names
    ]
    return format_table(["system, server, function", *titles], rows)


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawTextHelpFormatter
    )
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--jobs", type=int, default=1_500, help="in a backlog")
    parser.add_argument("--only", default="", help="only the systems with this in their name")
    parser.add_argument("--here", nargs=2, help=argparse.SUPPRESS)
    options = parser.parse_args()
    if min(options.rounds, options.jobs) < 1:
        parser.error("--rounds and --jobs must be at least 1")
    if options.here:
        module, server = options.here
        with closing(Client(module)) as client:
            figures = measure_cost(client, int(server), options.jobs)
        print(json.dumps(figures))
        return
    names = choose_contenders(options.only)
    if not names:
        parser.error(f"no installed system has {options.only!r} in its name")
    print(compare(names, options.rounds, options.jobs))


if __name__ == "__main__":
    main()
