"""Absurd on Postgres, with its async SDK.

An SDK object has one connection, so there are several clients and several workers. They poll every
50 ms instead of every 250. A caller hears from the task itself that it has ended, instead of
polling for the result. All of that favours it.
"""

import asyncio
import random
import time
from collections.abc import AsyncGenerator
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import asdict

import psycopg
from absurd_sdk import AsyncAbsurd, AsyncTaskContext
from absurdctl import BUNDLED_SCHEMA_SQL

from conformance.benchmarks.comparison.workloads import (
    AT_ONCE,
    RECEIPT,
    VALUE,
    Shape,
    System,
    new_id,
)

_CONNECTIONS = 5  # of the clients, and of the workers
_POLL = 0.05

_began = asyncio.Queue[float]()
_ended = dict[str, asyncio.Event]()


async def _step() -> dict[str, int]:
    return VALUE


async def _typed_step() -> dict[str, object]:
    """Absurd stores JSON and has no typed results."""
    return asdict(RECEIPT)


async def _note_time() -> None:
    _began.put_nowait(time.perf_counter())


async def _steps(parameters: tuple[str, int, Shape], context: AsyncTaskContext) -> None:
    caller, count, shape = parameters
    function = _typed_step if shape == "typed" else _step
    calls = (context.step(f"step {number}", function) for number in range(count))
    if shape == "gathered":
        await asyncio.gather(*calls)
    else:
        for call in calls:
            await call
    _ended.pop(caller).set()


async def _first(parameters: None, context: AsyncTaskContext) -> None:
    await context.step("step", _note_time)


@asynccontextmanager
async def _workers(url: str, queue: str) -> AsyncGenerator[None]:
    workers = [AsyncAbsurd(url, queue_name=queue) for _ in range(_CONNECTIONS)]
    async with asyncio.TaskGroup() as group:
        for worker in workers:
            worker.register_task("steps")(_steps)
            worker.register_task("first")(_first)
            concurrency = AT_ONCE // _CONNECTIONS
            group.create_task(worker.start_worker(concurrency=concurrency, poll_interval=_POLL))
        yield
        for worker in workers:
            worker.stop_worker()
    for worker in workers:
        await worker.close()


class Absurd:
    def __init__(self, url: str, clients: list[AsyncAbsurd]) -> None:
        self._url = url
        self._clients = clients

    async def run(self, steps: int, shape: Shape) -> None:
        caller = new_id()
        ended = _ended[caller] = asyncio.Event()
        await self._spawn("default", "steps", [caller, steps, shape])
        await ended.wait()

    async def first_step(self) -> float:
        began = time.perf_counter()
        await self._spawn("default", "first")
        return await _began.get() - began

    async def backlog(self, count: int) -> float:
        """Counts from the first step on, which leaves out the workers' connecting."""
        for _ in range(count):
            await self._spawn("backlog", "first")
        async with _workers(self._url, "backlog"):
            times = [await _began.get() for _ in range(count)]
        return times[-1] - times[0]

    async def _spawn(self, queue: str, task: str, parameters: object = None) -> None:
        await random.choice(self._clients).spawn(task, parameters, queue=queue)


@asynccontextmanager
async def opened(url: str) -> AsyncGenerator[System]:
    async with await psycopg.AsyncConnection.connect(url, autocommit=True) as connection:
        await connection.execute(BUNDLED_SCHEMA_SQL)
    async with AsyncExitStack() as exits:
        clients = [AsyncAbsurd(url) for _ in range(_CONNECTIONS)]
        for client in clients:
            exits.push_async_callback(client.close)
            for queue in ("default", "backlog"):
                await client.create_queue(queue)  # also connects it
        async with _workers(url, "default"):
            yield Absurd(url, clients)
