"""Fills a store: a worker brings a workflow into each state, and the database copies those."""

import asyncio
import os
import re
import sqlite3
import tempfile
from collections.abc import Callable, Generator, Mapping, Sequence
from contextlib import closing, contextmanager
from datetime import timedelta
from pathlib import Path
from typing import cast

import psycopg

import durable_core
from durable_conformance import servers
from durable_conformance.servers import Resp
from durable_core import GiveUp, Retry
from durable_flow.runtime import Run, Worker, start

PER_MILLE: Mapping[str, int] = {
    "order": 902,
    "subscription": 50,
    "refund": 34,
    "import": 10,
    "sync": 3,
    "ship": 1,
}
TABLES = ("workflow_checkpoint", "workflow_claim", "workflow_queue", "workflow_tag")
NEW = ":body || '/' || (n * 2654435761 % 4294967296)"  # ids in no order, and none twice
TIMES = {"at", "due", "look", "began", "ended", "failed", "moved", "seen"}
COPY_REDIS = """
local old, name, first, last = ARGV[1], ARGV[2], tonumber(ARGV[3]), tonumber(ARGV[4])
local own, sets, hashes, tag, tag_index = {}, {}, {}, 'region\\0eu\\0', nil
for _, key in ipairs(KEYS) do
  local at, kind = string.find(key, old, 1, true), redis.call('TYPE', key).ok
  if kind == 'zset' and redis.call('ZSCORE', key, tag .. old) then
    tag_index = key
  end
  if at then
    table.insert(own, {key, string.sub(key, 1, at - 1)})
  elseif kind == 'zset' and redis.call('ZSCORE', key, old) then
    table.insert(sets, {key, tonumber(redis.call('ZSCORE', key, old))})
  elseif kind == 'hash' and redis.call('HGET', key, old) then
    table.insert(hashes, {key, redis.call('HGET', key, old)})
  end
end
for n = first, last do
  local new = name .. '/' .. string.format('%.0f', n * 2654435761 % 4294967296)
  for _, key in ipairs(own) do
    redis.call('COPY', key[1], key[2] .. new)
  end
  for _, set in ipairs(sets) do
    redis.call('ZADD', set[1], string.format('%.0f', set[2] > 0 and set[2] - n * 100000 or 0), new)
  end
  if tag_index then
    redis.call('ZADD', tag_index, 0, tag .. new)
  end
  for _, hash in ipairs(hashes) do
    redis.call('HSET', hash[1], new, hash[2])
  end
end
"""


async def done() -> str:
    return "250 ok"


async def unreachable() -> str:
    raise ConnectionError("smtp.shop.example:587 refused the connection")


async def order(run: Run) -> str:
    for step in ("reserved", "charged", "sent"):
        await run.step(step, done)
    return "shipped"


async def refund(run: Run) -> bool:
    await run.step("risk", done)
    return await run.awaiting("approved", bool)


async def subscription(run: Run) -> None:
    await run.step("card checked", done)
    await run.sleep("month", timedelta(days=30))


async def sync(run: Run) -> str:
    return await run.step("sent", unreachable)


async def give_up(run: Run) -> str:
    await run.step("read", done)
    raise GiveUp("ConnectionError: smtp.shop.example:587 refused the connection")


async def one_of_each(url: str) -> None:
    """Brings a workflow into each state; `ship/1` waits for a worker."""
    async with durable_core.open(url) as durable:
        for body in PER_MILLE:
            await start(durable, f"{body}/1", tags={"region": "eu"})
        bodies = {
            "order": order,
            "refund": refund,
            "subscription": subscription,
            "sync": sync,
            "import": give_up,
        }
        hour = timedelta(hours=1)
        await Worker(durable, retry=Retry(first=hour, most=hour), log_messages=False).settle(bodies)


def copy_sqlite(path: str, copies: Mapping[str, int]) -> None:
    """Each copy is a tenth of a second older than the one before."""
    numbers = (
        "WITH RECURSIVE copy (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM copy WHERE n < :count)"
    )
    with closing(sqlite3.connect(path)) as connection:
        for table in (*TABLES, "workflow_open"):
            names = [str(row[1]) for row in connection.execute(f"PRAGMA table_info({table})")]
            made = ", ".join(
                f"{name} - n * 100000" if name in TIMES else name for name in names
            ).replace("workflow", NEW, 1)
            made = re.sub("^id", "id + (n * 16 << 28)", made)  # each copy has a number of its own
            into = f"{numbers} INSERT INTO {table} ({', '.join(names)})"
            copy = f"{into} SELECT {made} FROM {table}, copy WHERE workflow = :body || '/1'"
            for body, count in copies.items():
                connection.execute(copy, {"body": body, "count": count})
        connection.commit()


def copy_postgres(url: str, copies: Mapping[str, int]) -> None:
    """The same in Postgres, followed by what its autovacuum would do."""
    new = NEW.replace("%", "%%").replace(":body", "%(body)s::text")
    with psycopg.connect(url, autocommit=True) as connection:
        for table in (*TABLES, "workflow_waiting"):
            found = connection.execute(
                "SELECT attname FROM pg_attribute WHERE attrelid = %s::regclass AND attnum > 0",
                (table,),
            )
            names = [str(name) for (name,) in found.fetchall()]
            made = ", ".join(
                f"{name} - n * interval '0.1 s'" if name in TIMES else name for name in names
            ).replace("workflow", new, 1)
            copy = (
                f"INSERT INTO {table} ({', '.join(names)}) SELECT {made} FROM {table}, "
                "generate_series(1, %(count)s::bigint) AS n"
            )
            for body, count in copies.items():
                connection.execute(
                    f"{copy} WHERE workflow = %(body)s || '/1'".encode(),
                    {"body": body, "count": count},
                )
            connection.execute(f"VACUUM ANALYZE {table}".encode())


def copy_redis(url: str, copies: Mapping[str, int]) -> None:
    """The same in Redis, some thousand in a script."""
    with Resp(url) as connection:
        keys = [key.decode() for key in cast("list[bytes]", connection.call("KEYS", "*"))]
        for body, count in copies.items():
            for first in range(1, count + 1, 5_000):
                last = min(count, first + 4_999)
                connection.call(
                    "EVAL",
                    COPY_REDIS,
                    str(len(keys)),
                    *keys,
                    f"{body}/1",
                    body,
                    str(first),
                    str(last),
                )


@contextmanager
def filled(kind: str, count: int) -> Generator[tuple[str, Callable[[], float]]]:
    """Gives the URL of a store with so many workflows, and a reader of its server's CPU time."""
    copies = {body: max(1, count * share // 1_000 - 1) for body, share in PER_MILLE.items()}
    with tempfile.TemporaryDirectory(dir=Path.cwd()) as folder:
        if kind == "sqlite":
            url = f"sqlite:///{folder}/shop.db"
            asyncio.run(one_of_each(url))
            copy_sqlite(f"{folder}/shop.db", copies)
            yield url, lambda: 0.0
        elif kind == "postgres":
            with servers.postgres() as postgres:
                asyncio.run(one_of_each(postgres.url))
                copy_postgres(postgres.url, copies)
                yield postgres.url, lambda: cpu_of(postgres.pids)
        else:
            with servers.redis(appendfsync="everysec") as redis:
                asyncio.run(one_of_each(redis.url))
                copy_redis(redis.url, copies)
                yield redis.url, lambda: cpu_of(redis.pids)


def cpu_of(pids: Sequence[int]) -> float:
    """Gives the CPU seconds of processes and of their children that have ended."""
    ticks = 0
    for pid in pids:
        try:
            ticks += sum(
                map(int, Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[11:15])
            )
        except FileNotFoundError:  # it has ended since
            pass
    return ticks / os.sysconf("SC_CLK_TCK")
