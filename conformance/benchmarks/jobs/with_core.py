"""Core alone, which has no jobs: a workflow of one async step stands in for one.

Like a job of durable, it stores its argument and its result, and runs again after a crash.
"""

import asyncio
import uuid
from contextlib import AsyncExitStack

import durable_core
from conformance.benchmarks.jobs.job import async_note_start, server_url
from durable_core import Run, Store, Worker, start

WORKER = [__name__]

_store: Store


async def job(run: Run) -> None:
    await run.step("run", async_note_start, await run.input(int))


async def _work() -> None:
    async with durable_core.open(server_url()) as store:
        await Worker(store).run([job])


async def prepare(exits: AsyncExitStack) -> None:
    global _store
    _store = await exits.enter_async_context(durable_core.open(server_url()))


async def enqueue(number: int) -> None:
    await start(_store, f"job/{uuid.uuid4().hex}", number)


if __name__ == "__main__":
    asyncio.run(_work())
