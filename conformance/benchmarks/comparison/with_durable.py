"""durable as an application uses it: `start`, a default `Worker`, and `result`.

`engine` is the module that has these three: flow's runtime, or core in `with_core`.
"""

import asyncio
import time
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager
from datetime import timedelta
from types import ModuleType

import durable_core
from conformance.benchmarks.comparison.workloads import (
    RECEIPT,
    VALUE,
    Receipt,
    Shape,
    System,
    new_id,
)
from durable_core import Finished, Store
lazy from durable_flow import runtime
lazy from durable_flow.runtime import Run

_PATIENCE = timedelta(minutes=5)


class Durable:
    """`client` is not the worker's store object, so every start and result crosses the database."""

    def __init__(self, url: str, client: Store, engine: ModuleType) -> None:
        self._url = url
        self._client = client
        self._engine = engine
        self._began = asyncio.Queue[float]()

    async def first(self, run: Run) -> None:
        await run.step("step", self._note_time)

    async def _note_time(self) -> None:
        self._began.put_nowait(time.perf_counter())

    async def run(self, steps: int, shape: Shape) -> None:
        workflow = f"{shape}/{new_id()}"
        await self._engine.start(self._client, workflow, steps)
        ended = await self._engine.result(self._client, workflow, wait=_PATIENCE)
        assert isinstance(ended, Finished), ended

    async def first_step(self) -> float:
        began = time.perf_counter()
        await self._engine.start(self._client, f"first/{new_id()}")
        return await self._began.get() - began

    async def backlog(self, count: int) -> float:
        async with durable_core.open(self._url, queue="backlog") as store:
            for _ in range(count):
                await self._engine.start(store, f"flat/{new_id()}", 1)
            began = time.perf_counter()
            await self._engine.Worker(store).settle({"flat": flat})
            return time.perf_counter() - began


async def _step() -> dict[str, int]:
    return VALUE


async def _typed_step() -> Receipt:
    return RECEIPT


async def flat(run: Run) -> None:
    for number in range(await run.input(int)):
        await run.step(f"step {number}", _step)


async def typed(run: Run) -> None:
    for number in range(await run.input(int)):
        await run.step(f"step {number}", _typed_step)


async def gathered(run: Run) -> None:
    numbers = range(await run.input(int))
    await asyncio.gather(*(run.step(f"step {number}", _step) for number in numbers))


@asynccontextmanager
async def opened(url: str, engine: ModuleType | None = None) -> AsyncGenerator[System]:
    engine = engine or runtime
    async with durable_core.open(url) as store, durable_core.open(url) as client:
        system = Durable(url, client, engine)
        workflows = {"flat": flat, "typed": typed, "gathered": gathered, "first": system.first}
        async with engine.Worker(store).running(workflows):
            yield system
