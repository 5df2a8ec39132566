"""The newest 30 of many runs: `python -m conformance.benchmarks.newest_runs STORE`.

It prints the CPU time of `Workflow.runs` in this process and in the server together. Linux only.
"""

import argparse
import asyncio
import json
import os
import re
import sqlite3
import statistics
import time
from collections.abc import Mapping
from contextlib import closing, suppress
from pathlib import Path
from uuid import uuid4

import psycopg

import durable_core
from conformance.benchmarks.datastores import KINDS, datastore
from durable_core import Store
from durable_flow import workflow
from durable_flow.runtime import Run, Worker

GUIDES = Path(__file__).parents[2] / "docs" / "how-to"
BATCH = 100
STEPS = 8
CPU_FIELDS = slice(11, 15)  # after the name in /proc/PID/stat: its own time, and ended children's

# SQL writes the older runs, each with ten records and two tags, from a JSON list of their ids.
RECORDS = json.dumps(["input", *(f"step {step}" for step in range(STEPS)), "outcome:"])
FILL = {
    "sqlite": [
        f"""INSERT INTO workflow_checkpoint (id, workflow, key, value, at)
        SELECT (SELECT ifnull(max(id), 0) | 0xFFFFFFF FROM workflow_checkpoint) + 1
            + (run.key << 28) + record.key, run.value, record.value, '"book"',
            (strftime('%s') - 1) * 1000000 + run.key
        FROM json_each(?) AS run, json_each('{RECORDS}') AS record""",
        """INSERT INTO workflow_tag (workflow, name, value)
        SELECT value, column1, CAST(key % column2 AS TEXT)
        FROM json_each(?), (VALUES ('shop', 1), ('customer', 100))""",
    ],
    "postgres": [
        f"""INSERT INTO workflow_checkpoint (workflow, key, position, value, at)
        SELECT id, key, position, '"book"', clock_timestamp()
        FROM json_array_elements_text(%s::json) AS id,
            json_array_elements_text('{RECORDS}') WITH ORDINALITY AS record(key, position)""",
        """INSERT INTO workflow_tag (workflow, name, value) SELECT id, column1, mod(number, column2)
        FROM json_array_elements_text(%s::json) WITH ORDINALITY AS run(id, number),
            (VALUES ('shop', 1), ('customer', 100)) AS tag""",
    ],
}


async def work() -> None: ...


@workflow
async def order(run: Run, item: str) -> str:
    for step in range(STEPS):
        await run.step(f"step {step}", work)
    return item


def server_time() -> float:
    """Returns the CPU seconds of this process's descendants, which are the server."""
    stats: dict[str, list[str]] = {}
    for path in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):  # it has ended
            stats[path.name] = (path / "stat").read_text().rpartition(")")[2].split()
    ticks = 0
    generation = {str(os.getpid())}
    while generation := {pid for pid, (_, parent, *_) in stats.items() if parent in generation}:
        ticks += sum(int(field) for pid in generation for field in stats[pid][CPU_FIELDS])
    return ticks / os.sysconf("SC_CLK_TCK")


def execute(kind: str, url: str, statement: str, *params: str) -> None:
    if kind == "sqlite":
        with closing(sqlite3.connect(url.removeprefix("sqlite:///"))) as file, file:
            file.execute(statement, params)
    else:
        with psycopg.connect(url, autocommit=True) as server:
            server.execute(statement.encode(), params)
            server.execute("VACUUM ANALYZE")  # or autovacuum would count


async def add_older(store: Store, kind: str, url: str, keys: list[str]) -> None:
    if kind in FILL:
        for statement in FILL[kind]:
            execute(kind, url, statement, json.dumps([order.id(key) for key in keys]))
        return
    for first in range(0, len(keys), BATCH):  # Redis finds a run's time without its records
        inputs = dict.fromkeys(keys[first : first + BATCH], "book")
        tags = {"shop": 0, "customer": first // BATCH % 100}
        await order.start_many(store, inputs, tags=tags, queue="without a worker")


async def report(store: Store, label: str, tags: Mapping[str, int] | None = None) -> None:
    seconds: list[float] = []
    in_server: list[float] = []
    for _ in range(5):
        server_before = server_time()
        before = time.process_time()
        page = await order.runs(store, tags=tags)
        in_client = time.process_time() - before
        in_server.append(server_time() - server_before)
        seconds.append(in_client + in_server[-1])
        assert [run.status for run in page] == ["succeeded"] * 30
    print(
        f"{label}: median {statistics.median(seconds):.2f} s, at most {max(seconds):.2f} s, "
        f"the server's median {statistics.median(in_server):.2f} s"
    )


async def measure(kind: str, url: str, *, numbers: bool) -> None:
    async with durable_core.open(url) as store:
        for begin, end in (0, 10_000), (10_000, 100_000):
            keys = [str(key if numbers else uuid4()) for key in range(begin, end)]
            await add_older(store, kind, url, keys[:-BATCH])
            newest = dict.fromkeys(keys[-BATCH:], "book")
            await order.start_many(store, newest, tags={"shop": 0, "customer": 0})
            await Worker(store).settle(order)
            await report(store, f"{end:,} runs")
        await report(store, "a tag of 1%", {"customer": 0})
        await report(store, "a tag of all", {"shop": 0})
        guide = (GUIDES / f"{kind}.md").read_text()
        if index := re.search(r"CREATE INDEX[^;]*_newest[^;]*", guide):
            execute(kind, url, index[0])
            await report(store, "with the index")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("store", choices=KINDS)
    parser.add_argument("--numbers", action="store_true", help="count the keys up; else UUIDs")
    options = parser.parse_args()
    with datastore(options.store) as address:
        asyncio.run(measure(options.store, address, numbers=options.numbers))
