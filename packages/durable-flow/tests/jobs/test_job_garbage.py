"""A job that has finished is freed immediately, and costs the garbage collector nothing."""

import asyncio
import gc
import weakref

import pytest

from durable_conformance.memory import MemoryDurable
from durable_core import Finished
from durable_flow.blocking import BlockingClient
from durable_flow.jobs._running import workflow as _workflow
from durable_flow.runtime import Worker

client = BlockingClient("sqlite:///never-opened.db")


@client.job(name="plain")
def plain(number: int) -> int:
    return number


@client.job(name="awaited")
async def awaited(number: int) -> int:
    return number


@pytest.mark.parametrize("job", [plain, awaited])
async def test_a_finished_job_leaves_no_reference_cycle(job, monkeypatch):
    histories = []
    real_history_of = _workflow.history_of

    def history_of(run):
        histories.append(weakref.ref(real_history_of(run)))
        return real_history_of(run)

    monkeypatch.setattr(_workflow, "history_of", history_of)
    store = MemoryDurable()
    await job.workflow.start(store, 1, {"number": 7})
    gc.disable()
    try:
        await Worker(store).settle(job.workflow)
        async with asyncio.timeout(30):
            while histories[0]() is not None:  # noqa: ASYNC110 - until its thread has let go
                await asyncio.sleep(0.001)
    finally:
        gc.enable()
    assert await job.workflow.result(store, 1) == Finished(7)
