"""The counter by hand, on Postgres: an insert for each message, and a transaction that handles it.

It does not keep ids or replies, so a repeated message counts twice. It wakes its worker in memory,
so it works within one process only.
"""

import asyncio
from collections import defaultdict
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager

from psycopg import AsyncConnection
from psycopg_pool import AsyncConnectionPool

from conformance.benchmarks.entities.counter import Counter, Progress

_WORKERS = 8

_TABLES = """
    CREATE TABLE inbox (key text, id bigserial, follow_up boolean, PRIMARY KEY (key, id));
    CREATE TABLE sums (key text PRIMARY KEY, total integer);
    CREATE TABLE tasks (id bigint PRIMARY KEY)
"""
_SEND = "INSERT INTO inbox (key, follow_up) VALUES (%s, %s)"
_TAKE = """
    DELETE FROM inbox
    WHERE key = %(key)s AND id = (SELECT min(id) FROM inbox WHERE key = %(key)s)
    RETURNING id, follow_up, coalesce((SELECT total FROM sums WHERE key = %(key)s), 0)
"""
_SAVE = "INSERT INTO sums VALUES (%s, %s) ON CONFLICT (key) DO UPDATE SET total = excluded.total"


class LoopCounter:
    def __init__(self, pool: AsyncConnectionPool) -> None:
        self.progress = Progress()
        self._pool = pool
        self._waiting = defaultdict[str, int](int)  # the number of messages of each key
        self._due = asyncio.Queue[str | None]()  # `None` ends a worker
        self._totals = defaultdict[str, int](int)
        self._replies = dict[str, asyncio.Future[int]]()
        self._is_working = False

    async def send(self, key: str, *, follow_up: bool = False) -> None:
        async with self._pool.connection() as connection:
            await connection.execute(_SEND, (key, follow_up))
        self._waiting[key] += 1
        if self._waiting[key] == 1:
            self._due.put_nowait(key)

    async def ask(self, key: str) -> int:
        reply = self._replies[key] = asyncio.Future[int]()
        await self.send(key)
        return await reply

    async def total(self, key: str) -> int:
        return self._totals[key]

    @asynccontextmanager
    async def working(self) -> AsyncGenerator[None]:
        self._is_working = True
        async with asyncio.TaskGroup() as workers:
            for _ in range(_WORKERS):
                workers.create_task(self._work())
            yield
            self._is_working = False
            for _ in range(_WORKERS):
                self._due.put_nowait(None)

    async def _work(self) -> None:
        while key := await self._due.get():
            async with self._pool.connection() as connection:
                while self._waiting[key] and self._is_working:
                    await self._handle_next(connection, key)
                    self._waiting[key] -= 1

    async def _handle_next(self, connection: AsyncConnection, key: str) -> None:
        async with connection.transaction():
            taken = await connection.execute(_TAKE, {"key": key})
            [(message, follow_up, total)] = await taken.fetchall()
            total += 1
            await connection.execute(_SAVE, (key, total))
            if follow_up:
                await connection.execute("INSERT INTO tasks VALUES (%s)", (message,))
        if follow_up:
            await connection.execute("DELETE FROM tasks WHERE id = %s", (message,))
            self.progress.follow_ups += 1
        self.progress.messages += 1
        self._totals[key] = total
        if reply := self._replies.pop(key, None):
            reply.set_result(total)


@asynccontextmanager
async def open_counter(url: str) -> AsyncGenerator[Counter]:
    options = {"autocommit": True}
    pool = AsyncConnectionPool[AsyncConnection](url, min_size=_WORKERS, kwargs=options, open=False)
    async with pool:
        async with pool.connection() as connection:
            await connection.execute(_TABLES)
        yield LoopCounter(pool)
