"""How long operators wait among many workflows.

Run `python -m conformance.benchmarks.sqlite_views` from the root of the repository.

It writes a file of 300 000 workflows, most of which have finished, and asks for every view of the
catalog five times. What is printed is the fastest of the five, so that a busy machine matters less.
With `--unfinished`, nearly none has finished.
"""

from __future__ import annotations

import argparse
import asyncio
import random
import sqlite3
import tempfile
import time
from collections.abc import Awaitable, Callable, Iterator, Mapping
from contextlib import closing
from datetime import timedelta
from functools import partial
from pathlib import Path

from durable_core.contract import State
from durable_sqlite import SqliteDurable

PER_MILLE: Mapping[State, int] = {
    "due": 2,
    "running": 1,
    "retrying": 3,
    "sleeping": 50,
    "waiting": 34,
    "failed": 10,
    "finished": 900,
}
UNFINISHED: Mapping[State, int] = {
    **PER_MILLE,
    "due": 60,
    "retrying": 30,
    "sleeping": 500,
    "waiting": 370,
    "failed": 30,
    "finished": 9,
}
HOUR = 3_600_000_000
RECORD = "INSERT INTO workflow_checkpoint (workflow, id, key, at, value) VALUES (?, ?, ?, ?, '1')"
OPEN = "INSERT INTO workflow_open VALUES (?)"
CLAIM = """
INSERT INTO workflow_claim
    (workflow, token, held, until, alive, seen, wanted, worker, process, began, ended, listed,
     failed, reason, trace)
VALUES (?, ?, ?, ?, ?, ?, 0, ?, '', ?, ?, 1, ?, ?, ?)
"""
WAKEUP = """
INSERT INTO workflow_queue (workflow, queue, due, look, attempt, lapses, receipt, newer, reason)
VALUES (?, 'default', ?, ?, 1, 0, ?, 0, ?)
"""


def workflows(count: int, shares: Mapping[State, int]) -> Iterator[tuple[str, State, int]]:
    """Gives ids in their order, each with a state and how many of them began before it."""
    chance = random.Random(1)
    places = list(range(count))
    chance.shuffle(places)
    ids = sorted(
        f"{chance.choice(('import', 'order', 'refund'))}/{chance.randrange(16**12):012x}"
        for _ in range(count)
    )
    yield from zip(
        ids, chance.choices(list(shares), list(shares.values()), k=count), places, strict=True
    )


def fill(path: Path, count: int, shares: Mapping[State, int]) -> None:
    """Writes workflows of four steps, ten of which began in each second."""
    now = time.time_ns() // 1_000
    with closing(sqlite3.connect(path, isolation_level=None)) as connection:
        connection.execute("PRAGMA cache_size = -500000")
        connection.execute("BEGIN")
        for token, (workflow, state, place) in enumerate(workflows(count, shares), 1):
            at, held, failed = (
                now - (count - place) * 100_000,
                state == "running",
                state in ("failed", "retrying"),
            )
            keys = ["input", "a", "b", "c", *(["outcome:"] if state == "finished" else [])]
            connection.executemany(
                RECORD,
                [
                    (workflow, (place + 1 << 28) + number, key, at + number)
                    for number, key in enumerate(keys)
                ],
            )
            said = (at, "it broke", "traceback") if failed else (None, None, None)
            worker = f"host:{token % 20}"
            connection.execute(
                CLAIM,
                (
                    workflow,
                    token,
                    held,
                    now + HOUR,
                    HOUR,
                    now,
                    worker,
                    at,
                    None if held else at + 9,
                    *said,
                ),
            )
            if state != "finished":
                connection.execute(OPEN, (workflow,))
            if state not in ("finished", "waiting"):
                due = at if state in ("due", "failed") else now + HOUR
                reason = "it broke" if state == "failed" else None
                connection.execute(WAKEUP, (workflow, due, due, token if held else None, reason))
        connection.execute("COMMIT")


async def fastest(call: Callable[[], Awaitable[object]]) -> float:
    """Gives the milliseconds that the fastest of five calls takes."""
    took = list[float]()
    for _ in range(5):
        begin = time.perf_counter()
        await call()
        took.append(time.perf_counter() - begin)
    return min(took) * 1e3


async def measure(path: Path, count: int, shares: Mapping[State, int]) -> None:
    """Prints how long each view takes."""
    async with SqliteDurable.at(path) as durable:
        fill(path, count, shares)
        now = await durable.scheduler.now()
        print(f"{count} workflows: {dict(await durable.counts())}")
        views: dict[str, Callable[[], Awaitable[object]]] = {
            "the first page": durable.workflows,
            "a page in the middle": lambda: durable.workflows(after="order/8"),
            "recent": durable.recent,
            "ended, an hour": lambda: durable.ended(now - timedelta(hours=1)),
            "ended, a day": lambda: durable.ended(now - timedelta(days=1)),
            "workers": durable.workers,
            "counts": durable.counts,
        }
        for state in shares:
            views[f"state={state!r}"] = partial(durable.workflows, state=state)
        for name, call in views.items():
            print(f"  {name:22} {await fastest(call):8.1f} ms")


def main() -> None:
    parser = argparse.ArgumentParser(
        description="What operators wait for among many workflows in a SQLite file."
    )
    parser.add_argument("--workflows", type=int, default=300_000)
    parser.add_argument("--unfinished", action="store_true", help="nearly none has finished")
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory(dir=Path.cwd()) as folder:
        shares = UNFINISHED if arguments.unfinished else PER_MILLE
        asyncio.run(measure(Path(folder) / "many.db", arguments.workflows, shares))


if __name__ == "__main__":
    main()
