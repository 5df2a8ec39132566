"""The workflows of test_django_worker.py."""

import asyncio
import os
import time
from contextlib import suppress
from datetime import datetime, timedelta
from pathlib import Path

from asgiref.sync import sync_to_async
from django.db import connection, connections

from durable_core import Retry, StepFailed
from durable_flow import Limit, workflow
from durable_flow.django import _connection_limit
from durable_flow.runtime import Run, in_thread

ONCE = Retry(attempts=1)

if most := os.environ.get("MAX_CONNECTIONS"):
    _connection_limit._DEFAULT_CONNECTIONS = int(most)
if seconds := os.environ.get("LONG_WAIT"):
    _connection_limit._LONG_WAIT = float(seconds)
if os.environ.get("IMPATIENT"):
    _connection_limit._WARN_AFTER = 0.0
    _connection_limit._GIVE_UP_AFTER = 0.5


def plain() -> int:
    """Returns the id of its session, as soon as the test does not hold the lock."""
    with connection.cursor() as cursor:
        cursor.execute("SELECT pg_backend_pid(), pg_advisory_xact_lock_shared(7) /* step */")
        return cursor.fetchone()[0]


async def awaited(kind: str) -> int:
    match kind:
        case "async":
            return await sync_to_async(plain)()
        case "insensitive":
            return await sync_to_async(plain, thread_sensitive=False)()
        case "to_thread":
            return await asyncio.to_thread(plain)
        case _:
            return await in_thread(plain)()


@workflow
async def query(run: Run, kind: str) -> int:
    if kind == "plain":
        return await run.step("query", plain, retry=ONCE)
    return await run.step("query", awaited, kind, retry=ONCE)


@workflow
async def mail(run: Run, kind: str) -> float:
    def send() -> float:
        Path(f"began {run.workflow[-1]}").touch()
        plain()
        return time.time()

    async def send_async() -> float:
        return await sync_to_async(send)()

    function = send if kind == "plain" else send_async
    return await run.step("send", function, limit=Limit("mail", per_second=2), retry=ONCE)


def count_waiting() -> int:
    return connection.pool.get_stats()["requests_waiting"] if connection.pool else 0


@workflow
async def waiting_in_pool(run: Run) -> int:
    return await run.step("count", count_waiting)


def fail() -> None:
    with connection.cursor() as cursor:
        cursor.execute("SELECT pg_terminate_backend(pg_backend_pid())")


async def two_threads() -> None:
    await asyncio.gather(awaited("async"), awaited("to_thread"))
    await awaited("in_thread")


async def hang(_number: int) -> None:
    await awaited("async")
    await asyncio.Event().wait()


@workflow
async def mishaps(run: Run) -> str:
    with suppress(StepFailed):
        await run.step("fail", fail, retry=ONCE)
    with suppress(StepFailed):  # one has the connection, and the other times out in its wait
        timeout = timedelta(seconds=0.3)
        await run.each("hang", hang, [1, 2], timeout=timeout, retry=ONCE)
    await run.step("two threads", two_threads)
    await run.step("query", plain)
    return "survived"


def wait_and_query() -> None:
    Path("waits").touch()
    while not Path("go on").exists():
        time.sleep(0.01)
    plain()


def close_and_wait() -> None:
    plain()
    connection.close()
    wait_and_query()


async def close_all_and_wait() -> None:
    await sync_to_async(plain)()
    await sync_to_async(connections.close_all)()
    await sync_to_async(wait_and_query)()


@workflow
async def idles(run: Run) -> None:
    await run.step("query", plain)
    await run.step("wait", wait_and_query, retry=ONCE)


@workflow
async def closes_early(run: Run) -> None:
    await run.step("work", close_and_wait)


@workflow
async def closes_all_early(run: Run) -> None:
    await run.step("work", close_all_and_wait)


@workflow
async def tick(run: Run, due: datetime) -> None:
    pass
