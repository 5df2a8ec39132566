"""Steps beside plain statements, in turn: `python -m conformance.benchmarks.postgres [BLOCKS]`.

Medians, in microseconds.
"""

import asyncio
import json
import statistics
import sys
import time
from collections.abc import Awaitable, Callable

import psycopg
from psycopg.rows import TupleRow

import durable_postgres
from durable_conformance import servers
from durable_core import Run, start
from durable_core.worker import Worker

STEPS = 200
TABLES = """
CREATE TABLE bare (
    workflow text COLLATE "C", key text COLLATE "C", value text, at timestamptz,
    PRIMARY KEY (workflow, key)
);
CREATE TABLE stock AS SELECT 0 AS sold
"""
INSERT = "INSERT INTO bare VALUES ('bench/1', %s, %s, clock_timestamp())"
# What a step needs at least: the first value stays, and comes back.
KEEP = INSERT + " ON CONFLICT (workflow, key) DO UPDATE SET value = bare.value RETURNING value"
SELL = "UPDATE stock SET sold = sold + 1"
RATIOS = [
    ("step", "bare INSERT"),
    ("step", "INSERT ON CONFLICT RETURNING"),
    ("transact", "UPDATE and INSERT in a transaction"),
]


async def one() -> int:
    return 1


async def sell(cursor: psycopg.AsyncCursor[TupleRow]) -> int:
    return (await cursor.execute(SELL)).rowcount


async def compare(
    run: Run[durable_postgres.SqlEffect], cursor: psycopg.AsyncCursor[TupleRow], blocks: int
) -> None:
    async def keep(key: str) -> object:
        await cursor.execute(KEEP, (key, json.dumps(1)), binary=True)
        return json.loads((await cursor.fetchall())[0][0])

    async def by_hand(key: str) -> None:
        async with cursor.connection.transaction():
            await cursor.execute(INSERT, (key, str(await sell(cursor))), binary=True)

    ways: dict[str, Callable[[str], Awaitable[object]]] = {
        "bare INSERT": lambda key: cursor.execute(INSERT, (key, "1"), binary=True),
        "INSERT ON CONFLICT RETURNING": keep,
        "step": lambda key: run.step(key, one),
        "UPDATE and INSERT in a transaction": by_hand,
        "transact": lambda key: run.transact(key, sell, int),
    }
    took = {name: list[float]() for name in ways}
    for block in range(blocks):
        for place, (name, way) in enumerate(ways.items()):
            began = time.perf_counter()
            for number in range(STEPS):
                await way(f"{block} {place} {number}")
            took[name].append((time.perf_counter() - began) / STEPS * 1e6)
    for ours, plain in RATIOS:
        ratio = statistics.median(
            first / second for first, second in zip(took[ours], took[plain], strict=True)
        )
        print(
            f"{ours} {statistics.median(took[ours]):.0f}, {plain} "
            f"{statistics.median(took[plain]):.0f}, ratio {ratio:.2f}"
        )


async def main(blocks: int) -> None:
    with servers.postgres() as server:
        async with (
            durable_postgres.open(server.url) as durable,
            await psycopg.AsyncConnection.connect(server.url, autocommit=True) as connection,
        ):

            async def body(run: Run[durable_postgres.SqlEffect]) -> None:
                await compare(run, connection.cursor(), blocks)

            await connection.execute(TABLES)
            await start(durable, "bench/1")
            await Worker(durable).settle({"bench": body})


if __name__ == "__main__":
    asyncio.run(main(int(sys.argv[1]) if len(sys.argv) > 1 else 40))
