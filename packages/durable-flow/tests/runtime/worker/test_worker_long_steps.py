"""A step with a long `within` costs a store call only if it outlasts a heartbeat."""

import asyncio
from datetime import timedelta

import pytest

from durable_conformance.clock import ManualClock
from durable_conformance.memory import MemoryDurable
from durable_core import Finished
from durable_flow.runtime import Worker, result, start

MINUTE = timedelta(minutes=1)


@pytest.mark.parametrize(
    ("minutes", "budget", "refusals", "calls"),
    [
        (0, 15, 0, []),
        (40, 15, 0, ["running"]),
        (40, 15, 1, ["running", "running"]),
        (0, 2, 0, ["before"]),
    ],
    ids=["quick", "beyond the budget", "the first request fails", "a short budget"],
)
async def test_within_is_asked_for_with_the_first_heartbeat(
    monkeypatch, minutes, budget, refusals, calls
):
    """RUN-STEP-BUDGET: the step keeps its claim, and runs once."""
    monkeypatch.setattr("durable_flow.runtime.worker._loop.loop._MOVED_CLOCK", 0)
    clock, runs, extensions = ManualClock(), [], []
    store = MemoryDurable(clock=clock)
    real_extend = store.checkpointer.extend

    async def extend(*arguments):
        extensions.append("running" if runs else "before")
        if len(extensions) <= refusals:
            raise ConnectionError("refused")
        return await real_extend(*arguments)

    async def work() -> None:
        runs.append(1)
        for _ in range(minutes * 6):
            clock.advance(MINUTE / 6)
            for _ in range(20):
                await asyncio.sleep(0)
            (listed,) = await store.workflows()
            assert listed.state == "running"

    async def job(run):
        await run.step("work", work, within=60 * MINUTE)

    monkeypatch.setattr(store.checkpointer, "extend", extend)
    await start(store, "job/1")
    await Worker(store, budget=budget * MINUTE).settle(job)
    assert await result(store, "job/1") == Finished(None)
    assert (runs, extensions) == ([1], calls)
