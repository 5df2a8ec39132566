"""A stored history may have the cancellations of a `TaskGroup` in any order."""

import asyncio
from datetime import timedelta

import pytest
from workbench import Workbench

from durable_core import Finished
from durable_flow.runtime import start

HOUR = timedelta(hours=1)
CARRIERS = range(20)


@pytest.mark.parametrize("is_in_step", [False, True])
async def test_a_history_with_another_order_goes_on(monkeypatch, is_in_step):
    async def branch(run, carrier):
        if is_in_step:
            await run.step(f"quote {carrier}", asyncio.Event().wait, returns=bool)
        await run.awaiting(f"offer {carrier}", int)

    async def tender(run):
        async with asyncio.TaskGroup() as group:
            for carrier in CARRIERS:
                group.create_task(branch(run, carrier))
            await run.step("time is up", asyncio.sleep, 0.01, returns=object)
            group.cancel()
        await run.sleep("pause", HOUR)
        return "closed"

    def abort_backwards(group):
        group._aborting = True
        for task in reversed(list(group._tasks)):
            task.cancel()

    bench = Workbench()
    await start(bench.store, "tender/1")
    with monkeypatch.context() as earlier:
        earlier.setattr(asyncio.TaskGroup, "_abort", abort_backwards)
        await bench.settle([tender], cache=None)
    await bench.settle([tender], 2 * HOUR, cache=None)
    assert await bench.result("tender/1") == Finished("closed")
