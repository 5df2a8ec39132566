"""A worker that retires for a replacement with its name."""

import asyncio

import pytest

from durable_conformance.memory import MemoryDurable
from durable_flow.runtime import Worker
from durable_flow.runtime.worker._controls import share_name
from durable_flow.runtime.worker.supervision import Control


@pytest.mark.parametrize(("ending", "is_active"), [("retire", True), ("drain", False)])
async def test_the_name_stays_alive_only_if_a_replacement_follows(ending, is_active):
    """RUN-WORK-SHARED-NAME"""

    async def idle(run):
        pass

    store = MemoryDurable()
    worker = Worker(store, name="shop-1")
    share_name(worker)
    running = asyncio.create_task(worker.run({"idle": idle}))
    async with asyncio.timeout(60):
        while not await store.roster():  # noqa: ASYNC110 - a store has no event for it
            await asyncio.sleep(0.01)
        if ending == "retire":
            Control(worker).retire()
        else:
            worker.drain()
        await running
    assert [profile.is_active for profile in await store.roster()] == [is_active]
