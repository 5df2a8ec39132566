"""DBOS Transact on Postgres, with plain functions in threads, or async ones for a `gather`.

In `with_dbos_async` all functions are async. `run` calls the workflow directly, without a queue.
Its queues poll every 50 ms instead of every second. Both favour it. It exports no telemetry.
"""

import asyncio
import time
from collections.abc import AsyncGenerator
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager
from queue import SimpleQueue

from dbos import DBOS, DBOSClient

from conformance.benchmarks.comparison.workloads import (
    AT_ONCE,
    RECEIPT,
    VALUE,
    Receipt,
    Shape,
    System,
)

_began = SimpleQueue[float]()


@DBOS.step()
def step() -> dict[str, int]:
    return VALUE


@DBOS.step()
def typed_step() -> Receipt:
    return RECEIPT


@DBOS.step()
async def async_step() -> dict[str, int]:
    return VALUE


@DBOS.step()
async def async_typed_step() -> Receipt:
    return RECEIPT


@DBOS.step()
def note_time() -> None:
    _began.put(time.perf_counter())


@DBOS.step()
async def async_note_time() -> None:
    _began.put(time.perf_counter())


@DBOS.workflow()
def in_sequence(count: int, shape: Shape) -> None:
    for _ in range(count):
        (typed_step if shape == "typed" else step)()


@DBOS.workflow()
async def async_in_sequence(count: int, shape: Shape) -> None:
    for _ in range(count):
        await (async_typed_step if shape == "typed" else async_step)()


@DBOS.workflow()
async def gathered(count: int) -> None:
    await asyncio.gather(*(async_step() for _ in range(count)))


@DBOS.workflow(name="first")
def first() -> None:
    note_time()


@DBOS.workflow(name="async first")
async def async_first() -> None:
    await async_note_time()


def _register(queue: str) -> None:
    DBOS.register_queue(queue, worker_concurrency=AT_ONCE, polling_interval_sec=0.05)


class Dbos:
    def __init__(self, client: DBOSClient, threads: ThreadPoolExecutor, *, is_async: bool) -> None:
        self._client = client
        self._threads = threads
        self._is_async = is_async

    async def run(self, steps: int, shape: Shape) -> None:
        if shape == "gathered":
            await gathered(steps)
        elif self._is_async:
            await async_in_sequence(steps, shape)
        else:
            loop = asyncio.get_running_loop()
            await loop.run_in_executor(self._threads, in_sequence, steps, shape)

    async def first_step(self) -> float:
        began = time.perf_counter()
        self._enqueue("first")
        return await asyncio.to_thread(_began.get, timeout=60) - began

    async def backlog(self, count: int) -> float:
        """Counts from the first step on, since it takes up to a second to notice a new queue."""
        for _ in range(count):
            self._enqueue("backlog")
        await asyncio.to_thread(_register, "backlog")
        times = await asyncio.to_thread(lambda: [_began.get(timeout=60) for _ in range(count)])
        return times[-1] - times[0]

    def _enqueue(self, queue: str) -> None:
        name = "async first" if self._is_async else "first"
        self._client.enqueue({"workflow_name": name, "queue_name": queue})


@asynccontextmanager
async def opened(url: str, *, is_async: bool = False) -> AsyncGenerator[System]:
    quiet = {"log_level": "ERROR", "enable_otlp": False}
    DBOS(config={"name": "comparison", "system_database_url": url, **quiet})
    await asyncio.to_thread(DBOS.launch)
    await asyncio.to_thread(_register, "first")
    client = DBOSClient(system_database_url=url)
    try:
        with ThreadPoolExecutor(AT_ONCE) as threads:
            yield Dbos(client, threads, is_async=is_async)
    finally:
        client.destroy()
        await asyncio.to_thread(DBOS.destroy)
