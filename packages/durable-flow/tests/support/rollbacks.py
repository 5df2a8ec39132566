"""Sets a real server back between two calls of a worker, as a failover to a standby would."""

import itertools
from contextlib import asynccontextmanager, contextmanager
from contextvars import ContextVar
from functools import wraps

import psycopg
import pytest
from redis.asyncio import Redis

TABLES = """
SELECT oid::regclass::text FROM pg_class
WHERE relkind = 'r' AND relnamespace = 'public'::regnamespace
"""
SAVE_KEYS = """
local saved = {}
for _, key in ipairs(redis.call('KEYS', ARGV[1])) do
  table.insert(saved, key)
  table.insert(saved, redis.call('DUMP', key))
end
return saved
"""
RESTORE_KEYS = """
for _, key in ipairs(redis.call('KEYS', ARGV[1])) do
  redis.call('DEL', key)
end
for place = 2, #ARGV, 2 do
  redis.call('RESTORE', ARGV[place], 0, ARGV[place + 1])
end
"""
WRITES = {
    *("arrive", "delete", "deliver", "deliver_or_start", "revive", "start_if_new", "start_many"),
    *("fail", "file", "file_and_restart", "finish", "pause", "restart"),
    *("append", "record", "supply", "transact"),
}

_is_in_call = ContextVar("is_in_call", default=False)


class PostgresBackup:
    """Saves and restores all tables of a database."""

    def __init__(self, connection):
        self._connection = connection
        self._saved = {}

    @classmethod
    @asynccontextmanager
    async def of(cls, url):
        async with await psycopg.AsyncConnection.connect(url, autocommit=True) as connection:
            await connection.execute("SET session_replication_role = replica")  # no triggers
            yield cls(connection)

    async def save(self):
        tables = [table for (table,) in await (await self._connection.execute(TABLES)).fetchall()]
        reads = ", ".join(f"(SELECT array_agg(t)::text FROM {table} t)" for table in tables)
        rows = await (await self._connection.execute(f"SELECT {reads}")).fetchone()
        self._saved = dict(zip(tables, rows, strict=True))

    async def restore(self):
        while True:
            try:
                async with self._connection.transaction():
                    await self._connection.execute(f"LOCK {', '.join(self._saved)} NOWAIT")
                    for table, rows in self._saved.items():
                        await self._connection.execute(f"DELETE FROM {table}")
                        insert = f"INSERT INTO {table} SELECT * FROM unnest(%s::{table}[])"
                        await self._connection.execute(insert, (rows,))
                return
            except psycopg.errors.LockNotAvailable:  # a heartbeat
                continue


class RedisBackup:
    """Saves and restores all keys of a namespace."""

    def __init__(self, client, namespace):
        self._client = client
        self._pattern = f"*{namespace}*"
        self._saved = []

    @classmethod
    @asynccontextmanager
    async def of(cls, url, namespace):
        async with Redis.from_url(url) as client:
            yield cls(client, namespace)

    async def save(self):
        self._saved = await self._client.eval(SAVE_KEYS, 0, self._pattern)

    async def restore(self):
        await self._client.eval(RESTORE_KEYS, 0, self._pattern, *self._saved)


class Rollback:
    """Loses `count` writes of a store object, beginning with the one that has the number `first`.

    Attributes:
        lost: The names of those calls, and of the call that follows them. It is complete once
            `has_happened` is true.
    """

    def __init__(self, store, backup, first, count):
        self.lost = []
        self.has_happened = False
        self._backup = backup
        self._first, self._after = first, first + count
        self._numbers = itertools.count()
        self._parts = store, store.checkpointer

    @contextmanager
    def watching(self):
        """Patches the classes, because the engine takes other paths for a patched object."""
        with pytest.MonkeyPatch.context() as patch:
            for owner in {owner for part in self._parts for owner in type(part).__mro__}:
                for name in WRITES & vars(owner).keys():
                    patch.setattr(owner, name, self._counted(name, vars(owner)[name]))
            yield

    def _counted(self, name, method):
        @wraps(method)
        async def call(part, *arguments, **options):
            if part not in self._parts or _is_in_call.get():
                return await method(part, *arguments, **options)
            await self._before(name)
            outside = _is_in_call.set(True)
            try:
                return await method(part, *arguments, **options)
            finally:
                _is_in_call.reset(outside)

        return call

    async def _before(self, name):
        number = next(self._numbers)
        if number == self._first:
            await self._backup.save()
        if self._first <= number <= self._after:
            self.lost.append(name)
        if number == self._after:
            self.has_happened = True  # first, because a lease that runs out cancels the call
            await self._backup.restore()
