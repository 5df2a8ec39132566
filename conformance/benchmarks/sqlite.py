"""A step on SQLite beside a bare `INSERT ... ON CONFLICT`, with both values of `synchronous`.

It shows what the store's writer gains by sharing commits, and by waiting for a quick one.

Run `python -m conformance.benchmarks.sqlite` from the root of the repository.

Every round measures everything once, each time on a new file, so that a slow minute of the machine
falls on all alike. What is printed are medians; read the ratios, and compare no two runs.
"""

import argparse
import asyncio
import json
import sqlite3
import statistics
import tempfile
import time
import uuid
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from datetime import timedelta
from pathlib import Path
from typing import Literal

from durable_flow.runtime import Run
from durable_flow.testing._passes import resume
from durable_sqlite import SqliteDurable, SqliteEffect

Level = Literal["FULL", "NORMAL"]

LONG = timedelta(hours=1)
SCHEMA = (
    "CREATE TABLE step (workflow TEXT, key TEXT, value TEXT NOT NULL, PRIMARY KEY (workflow, "
    "key)) WITHOUT ROWID"
)
RECORD = (
    "INSERT INTO step VALUES (?, ?, ?) ON CONFLICT (workflow, key) DO UPDATE SET value = value "
    "RETURNING value"
)


@dataclass(frozen=True)
class Sizes:
    """How much of everything is done."""

    steps: int
    at_once: int


SIZES = Sizes(steps=1_000, at_once=50)
QUICK = Sizes(steps=100, at_once=20)


async def effect() -> object:
    return {"ok": 1}


def as_it_is(value: object) -> object:
    return value


def name() -> str:
    return f"w/{uuid.uuid4().hex}"


def body_of(steps: int) -> Callable[[Run[SqliteEffect]], Awaitable[None]]:
    async def body(run: Run[SqliteEffect]) -> None:
        for number in range(steps):
            await run.step(f"s{number}", effect, returns=as_it_is)

    return body


class Bare:
    """A commit a step through `sqlite3`, in the thread of the loop."""

    def __init__(self, path: Path, level: Level) -> None:
        self._connection = sqlite3.connect(path, isolation_level=None)
        for statement in ("PRAGMA journal_mode = WAL", f"PRAGMA synchronous = {level}", SCHEMA):
            self._connection.execute(statement)

    def steps(self, count: int) -> None:
        workflow = name()
        for number in range(count):
            stored: str = self._connection.execute(
                RECORD, (workflow, f"s{number}", json.dumps({"ok": 1}))
            ).fetchone()[0]
            json.loads(stored)

    def close(self) -> None:
        self._connection.close()


async def one_pass(durable: SqliteDurable, workflow: str, steps: int) -> None:
    holder = await durable.checkpointer.claim(workflow, LONG, LONG)
    assert holder is not None
    await resume(durable.checkpointer, holder, body_of(steps), budget=LONG, alive=LONG)
    await durable.checkpointer.release(holder)


async def at_once(durable: SqliteDurable, sizes: Sizes) -> None:
    async with asyncio.TaskGroup() as group:
        for _ in range(sizes.at_once):
            group.create_task(one_pass(durable, name(), sizes.steps // 10))


async def timed(call: Awaitable[None]) -> float:
    begin = time.perf_counter()
    await call
    return time.perf_counter() - begin


async def one_round(folder: Path, level: Level, sizes: Sizes) -> dict[str, float]:
    """Measure everything once: microseconds a step."""
    found: dict[str, float] = {}
    bare = Bare(folder / "bare.db", level)
    bare.steps(10)
    begin = time.perf_counter()
    bare.steps(sizes.steps)
    found["bare step"] = (time.perf_counter() - begin) / sizes.steps * 1e6
    bare.close()
    async with SqliteDurable.at(folder / "steps.db", synchronous=level) as durable:
        await one_pass(durable, name(), 10)
        found["step"] = await timed(one_pass(durable, name(), sizes.steps)) / sizes.steps * 1e6
        found["step, many at once"] = (
            await timed(at_once(durable, sizes)) / (sizes.at_once * (sizes.steps // 10)) * 1e6
        )
    return found


async def measure(level: Level, sizes: Sizes, rounds: int) -> dict[str, float]:
    """Give the median of every figure."""
    found: list[dict[str, float]] = []
    for _ in range(rounds):
        with tempfile.TemporaryDirectory(dir=Path.cwd()) as folder:
            found.append(await one_round(Path(folder), level, sizes))
    return {label: statistics.median(each[label] for each in found) for label in found[0]}


def report(level: Level, found: dict[str, float]) -> None:
    bare = found["bare step"]
    print(f"SQLite {sqlite3.sqlite_version}, synchronous = {level}")
    print(f"  {'bare step':20} {bare:9.1f} us")
    for label in ("step", "step, many at once"):
        print(f"  {label:20} {found[label]:9.1f} us   ratio {found[label] / bare:6.2f}")


def main() -> None:
    parser = argparse.ArgumentParser(description="What durable-sqlite costs beside a bare INSERT.")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--quick", action="store_true", help="small sizes: to see that it works")
    arguments = parser.parse_args()
    levels: tuple[Level, Level] = ("FULL", "NORMAL")
    for level in levels:
        report(
            level,
            asyncio.run(measure(level, QUICK if arguments.quick else SIZES, arguments.rounds)),
        )


if __name__ == "__main__":
    main()
