"""The floor: one durable write for a start, for each step and for a result, and nothing else.

Concurrent writes share a commit. There is no queue, worker, fence, lease or notification.
"""

import asyncio
import json
import sqlite3
import time
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager, closing

import psycopg
from redis.asyncio import Redis

from conformance.benchmarks.comparison.workloads import RECEIPT, VALUE, Shape, System, new_id

type Row = tuple[str, str, str]
type Commit = Callable[[list[Row]], Awaitable[None]]

_TABLE = "CREATE TABLE step (workflow text, key text, value text, PRIMARY KEY (workflow, key))"
_UNNEST = "INSERT INTO step SELECT * FROM unnest(%b::text[], %b::text[], %b::text[])"
_SET_ALL = "for i = 1, #ARGV, 3 do redis.call('HSETNX', ARGV[i], ARGV[i + 1], ARGV[i + 2]) end"


class Floor:
    def __init__(self, commit: Commit) -> None:
        self._commit = commit
        self._batch = list[Row]()
        self._committed: asyncio.Task[None] | None = None
        self._connection = asyncio.Lock()

    async def run(self, steps: int, shape: Shape) -> None:
        workflow = new_id()
        value = RECEIPT if shape == "typed" else VALUE
        await self._write(workflow, "input", steps)
        writes = (self._write(workflow, f"step {number}", value) for number in range(steps))
        if shape == "gathered":
            await asyncio.gather(*writes)
        else:
            for write in writes:
                await write
        await self._write(workflow, "result", None)

    async def first_step(self) -> float:
        """There is no worker to reach, so this is the one write that a start needs."""
        began = time.perf_counter()
        await self._write(new_id(), "input", None)
        return time.perf_counter() - began

    async def backlog(self, count: int) -> None:
        """There is no queue."""

    def _write(self, workflow: str, key: str, value: object) -> Awaitable[None]:
        self._batch.append((workflow, key, json.dumps(value, default=vars)))
        if self._committed is None:
            self._committed = asyncio.create_task(self._commit_batch())
        return self._committed

    async def _commit_batch(self) -> None:
        async with self._connection:
            rows, self._batch, self._committed = self._batch, [], None
            await self._commit(rows)


async def _postgres(url: str, exits: AsyncExitStack) -> Commit:
    connection = await psycopg.AsyncConnection.connect(url, autocommit=True)
    await exits.enter_async_context(connection)
    await connection.execute(_TABLE)

    async def commit(rows: list[Row]) -> None:
        await connection.execute(_UNNEST, [list(column) for column in zip(*rows, strict=True)])

    return commit


def _sqlite(url: str, exits: AsyncExitStack) -> Commit:
    connection = exits.enter_context(closing(sqlite3.connect(url.removeprefix("sqlite:///"))))
    connection.executescript(f"PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; {_TABLE}")

    async def commit(rows: list[Row]) -> None:
        with connection:
            connection.executemany("INSERT INTO step VALUES (?, ?, ?)", rows)

    return commit


async def _redis(url: str, exits: AsyncExitStack) -> Commit:
    client = await exits.enter_async_context(Redis.from_url(url))  # pyright: ignore[reportUnknownMemberType]

    async def commit(rows: list[Row]) -> None:
        arguments = (part for row in rows for part in row)
        await client.execute_command("EVAL", _SET_ALL, 0, *arguments)  # type: ignore[no-untyped-call]  # pyright: ignore[reportUnknownMemberType]

    return commit


@asynccontextmanager
async def opened(url: str) -> AsyncGenerator[System]:
    async with AsyncExitStack() as exits:
        if url.startswith("sqlite"):
            yield Floor(_sqlite(url, exits))
        elif url.startswith("redis"):
            yield Floor(await _redis(url, exits))
        else:
            yield Floor(await _postgres(url, exits))
