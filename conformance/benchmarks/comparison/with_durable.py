"""durable as an application uses it: `start`, a default `Worker`, and `result`."""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager
from datetime import timedelta

import durable_core
from conformance.benchmarks.comparison.workloads import VALUE, System, new_id
from durable_core import Finished, Run, Store, Worker, result, start, start_many

_PATIENCE = timedelta(minutes=5)


class Durable:
    """`client` is a second connection, so that a start has to reach the worker through the
    store.
    """

    def __init__(self, url: str, store: Store, client: Store) -> None:
        self._url = url
        self._store = store
        self._client = client
        self._began = asyncio.Queue[float]()

    async def steps(self, run: Run) -> None:
        for number in range(await run.input(int)):
            await run.step(f"step {number}", _step)

    async def first(self, run: Run) -> None:
        await run.step("step", self._note_time)

    async def _note_time(self) -> None:
        self._began.put_nowait(time.perf_counter())

    async def run(self, steps: int) -> None:
        workflow = f"steps/{new_id()}"
        await start(self._store, workflow, steps)
        ended = await result(self._store, workflow, wait=_PATIENCE)
        assert isinstance(ended, Finished), ended

    async def first_step(self) -> float:
        began = time.perf_counter()
        await start(self._client, f"first/{new_id()}")
        return await self._began.get() - began

    async def backlog(self, count: int) -> float:
        async with durable_core.open(self._url, queue="backlog") as store:
            await start_many(store, {f"steps/{new_id()}": 1 for _ in range(count)})
            began = time.perf_counter()
            await Worker(store).settle({"steps": self.steps})
            return time.perf_counter() - began


async def _step() -> dict[str, int]:
    return VALUE


@asynccontextmanager
async def opened(url: str) -> AsyncGenerator[System]:
    async with durable_core.open(url) as store, durable_core.open(url) as client:
        system = Durable(url, store, client)
        async with Worker(store).running({"steps": system.steps, "first": system.first}):
            yield system
