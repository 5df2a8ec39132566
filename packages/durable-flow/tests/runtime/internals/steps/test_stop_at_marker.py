"""A worker that stops while the beginning of an attempt is recorded."""

import asyncio
from datetime import timedelta

import pytest
from killing import World

from durable_core import Finished, Retry, keys
from durable_flow.runtime import Worker, start

ONCE = Retry(attempts=1, count_lost=True)


@pytest.fixture
async def world(monkeypatch):
    world = World(monkeypatch)
    await start(world.store, "w/1")
    return world


def single(world, retry=ONCE):
    async def flow(run):
        return await run.step("work", world.work, retry=retry, cancellable=True)

    return {"w": flow}


async def test_a_shutdown_during_the_write_of_the_marker_loses_nothing(world, monkeypatch):
    """RUN-STEP-LOST"""
    worker = Worker(world.store, grace=timedelta(seconds=30))
    record = type(world.store.checkpointer).record

    async def stop_meanwhile(checkpointer, holder, key, *arguments, **options):
        recorded = await record(checkpointer, holder, key, *arguments, **options)
        if key.startswith(keys.ATTEMPT):
            for turn in worker._loop._turns:  # as a signal does
                turn.stop_if_idle()
            await asyncio.sleep(0.01)
        return recorded

    monkeypatch.setattr(type(world.store.checkpointer), "record", stop_meanwhile)
    world.kills = False
    await worker.settle(single(world))
    assert await world.store.result("w/1") == Finished("work")
