"""Waiters that give up, are cancelled or are deleted hold up nobody, on every store."""

import asyncio
from datetime import timedelta

import pytest

from conformance.scenarios.rotation import mostly_in_memory
from durable_core import Finished
from durable_flow import workflow
from durable_flow.blocking import BlockingRun
from durable_flow.limit import Limit
from durable_flow.runtime import Run, Worker, WorkflowCache, cancel, result, signal, start

GPU = Limit("gpu", at_once=1)
MONTH = timedelta(days=30)
AHEAD = 4


async def nothing(*_) -> None:
    pass


async def impatient(run: Run) -> None:
    rendering = asyncio.create_task(run.step("render", nothing, limit=GPU))
    try:
        await run.awaiting("give up", bool)
    finally:
        rendering.cancel()
    await run.sleep("by hand", MONTH)


async def careful(run: Run) -> None:
    try:
        await run.each("render", nothing, [1, 2], limit=GPU)
    finally:
        await run.sleep("refund", MONTH)


@workflow
def plain(run: BlockingRun) -> None:
    try:
        run.step("render", nothing, limit=GPU)
    finally:
        run.sleep("refund", MONTH)


async def waiters(store):
    return [workflow for one in await store.limits() for workflow, _ in one.waiters]


@pytest.mark.parametrize("cache", [None, WorkflowCache(min_records=0)], ids=["replayed", "cached"])
@mostly_in_memory("fate", ["deleted", "cancelled", "gives up", "cancelled def"])
async def test_the_last_waiter_is_woken_when_the_slot_is_free(durable, fate, cache):
    """RUN-STEP-WITHDRAW, LIM-DELETED: those before it have left the list, and sleep on."""
    may_end = asyncio.Event()

    async def render() -> None:
        await may_end.wait()

    async def job(run: Run) -> None:
        await run.step("render", render, limit=GPU)

    async def until_waiting(expected):
        while await waiters(durable) != expected:  # noqa: ASYNC110
            await asyncio.sleep(0.002)

    name = {"gives up": "impatient", "cancelled def": "plain"}.get(fate, "careful")
    ahead = [f"{name}/{number}" for number in range(AHEAD)]
    bodies = [job, impatient, careful, plain]
    async with asyncio.timeout(50), Worker(durable, cache=cache).running(bodies):
        await start(durable, "job/first")
        while not await durable.limits():  # noqa: ASYNC110
            await asyncio.sleep(0.002)
        line = [*ahead, "job/last"]
        for count, waiter in enumerate(line, 1):
            await start(durable, waiter)
            await until_waiting(line[:count])
        for waiter in ahead:
            if fate == "gives up":
                await signal(durable, waiter, "give up", True)
            else:
                await (durable.delete(waiter) if fate == "deleted" else cancel(durable, waiter))
        await until_waiting(["job/last"])
        may_end.set()
        assert await result(durable, "job/last", wait=timedelta(seconds=50)) == Finished(None)


@pytest.mark.slow
@mostly_in_memory("waiter", ["step", "hold"])
async def test_a_free_slot_passes_over_waiters_that_no_worker_runs(durable, monkeypatch, waiter):
    """RUN-STEP-ABSENT: with the store's own timers alone, the last one would sleep for minutes."""
    monkeypatch.setattr("durable_flow.limit._slots._PATIENCE", timedelta(seconds=0.1))
    monkeypatch.setattr("durable_flow.runtime._holds.slots._PATIENCE", timedelta(seconds=0.1))

    async def holder(run: Run) -> None:
        async with run.hold("gpu", GPU):
            await run.awaiting("go", bool)

    async def job(run: Run) -> None:
        if waiter == "step":
            return await run.step("render", nothing, limit=GPU)
        async with run.hold("gpu", GPU):
            return None

    line = [*(f"gone/{number}" for number in range(AHEAD)), "job/last"]
    for name in "holder/1", *line:
        await start(durable, name)
        await Worker(durable).settle({"holder": holder, "gone": job, "job": job})
    assert await waiters(durable) == line
    await signal(durable, "holder/1", "go", True)
    async with Worker(durable).running([holder, job]):
        assert await result(durable, "job/last", wait=timedelta(seconds=50)) == Finished(None)
