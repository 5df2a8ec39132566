"""What the driver alone allows: one write and one commit for each step, with no queue or fence."""

from __future__ import annotations

import asyncio
import json
import sqlite3
import time
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager, closing
from typing import TypeAlias

import psycopg
from redis.asyncio import Redis

from conformance.benchmarks.comparison.workloads import VALUE, System, new_id

Write: TypeAlias = Callable[[str, str, str], Awaitable[None]]

_CONNECTIONS = 20
_TABLE = "CREATE TABLE step (workflow text, key text, value text, PRIMARY KEY (workflow, key))"


class Bare:
    def __init__(self, write: Write) -> None:
        self._write = write

    async def run(self, steps: int) -> None:
        workflow = new_id()
        for number in range(steps):
            await self._write(workflow, f"step {number}", json.dumps(VALUE))

    async def first_step(self) -> float:
        """There is no worker to reach, so this is the one write that a start needs."""
        began = time.perf_counter()
        await self.run(1)
        return time.perf_counter() - began

    async def backlog(self, count: int) -> None:
        """There is no queue."""


async def _postgres(url: str, exits: AsyncExitStack) -> Write:
    idle = asyncio.LifoQueue[psycopg.AsyncConnection]()
    for number in range(_CONNECTIONS):
        connection = await psycopg.AsyncConnection.connect(url, autocommit=True)
        idle.put_nowait(await exits.enter_async_context(connection))
        if number == 0:
            await connection.execute(_TABLE)

    async def write(*row: str) -> None:
        connection = await idle.get()
        await connection.execute("INSERT INTO step VALUES (%s, %s, %s)", row)
        idle.put_nowait(connection)

    return write


def _sqlite(url: str, exits: AsyncExitStack) -> Write:
    path = url.removeprefix("sqlite:///")
    connection = exits.enter_context(closing(sqlite3.connect(path, isolation_level=None)))
    connection.executescript(f"PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; {_TABLE}")

    async def write(*row: str) -> None:
        connection.execute("INSERT INTO step VALUES (?, ?, ?)", row)
        await asyncio.sleep(0)

    return write


async def _redis(url: str, exits: AsyncExitStack) -> Write:
    client = await exits.enter_async_context(Redis.from_url(url))  # pyright: ignore[reportUnknownMemberType]

    async def write(*row: str) -> None:
        await client.execute_command("HSETNX", *row)  # type: ignore[no-untyped-call]  # pyright: ignore[reportUnknownMemberType]

    return write


@asynccontextmanager
async def opened(url: str) -> AsyncGenerator[System]:
    async with AsyncExitStack() as exits:
        if url.startswith("sqlite"):
            yield Bare(_sqlite(url, exits))
        elif url.startswith("redis"):
            yield Bare(await _redis(url, exits))
        else:
            yield Bare(await _postgres(url, exits))
