"""What operators see of a step that runs for long, and of a failure's traceback."""

import asyncio
from datetime import timedelta

import pytest

from durable_conformance.clock import ManualClock
from durable_conformance.memory import MemoryDurable
from durable_core import NotAsked
from durable_core.contract import Wait
from durable_flow.runtime import Worker, answer, result, start, status
from durable_flow.runtime.worker._turn.lease import RunningSteps

SECOND = timedelta(seconds=1)


async def test_a_slow_step_is_listed_with_its_start() -> None:
    """RUN-WORK-RUNNING: and nobody can answer it."""
    clock = ManualClock()
    store = MemoryDurable(clock=clock)
    has_begun, may_end = asyncio.Event(), asyncio.Event()

    async def render() -> None:
        has_begun.set()
        await may_end.wait()

    async def video(run):
        await run.step("render", render)

    await start(store, "video/1")
    async with Worker(store).running({"video": video}):
        await has_begun.wait()
        began = await store.scheduler.now()
        try:
            while not (waits := (await status(store, "video/1")).waiting):
                assert await store.scheduler.now() < began + 60 * SECOND
                clock.advance(SECOND / 2)
                await asyncio.sleep(0.01)
            (wait,) = waits
            assert (wait.kind, wait.key, wait.type) == ("time", "render", "running")
            assert began <= wait.due < await store.scheduler.now()
            with pytest.raises(NotAsked):
                await answer(store, "video/1", "render", 1)
        finally:
            may_end.set()
        assert await result(store, "video/1", wait=60 * SECOND)


async def test_quick_steps_are_never_published() -> None:
    """RUN-WORK-RUNNING: and a slow one leaves the list when it ends."""
    claimed_at = await MemoryDurable().scheduler.now()
    steps = RunningSteps(claimed_at, 100.0)
    assert steps.sample(["a"], 101.0) == ()
    assert steps.sample(["b"], 102.0) == ()
    assert steps.sample(["b", "c"], 104.0) == (
        Wait("time", "b", claimed_at + 2 * SECOND, "running"),
    )
    assert steps.sample(["c"], 105.0) == ()


async def test_a_module_whose_name_begins_like_a_package_keeps_its_frames() -> None:
    module = {"__name__": "durable_flows"}
    source = "async def order(run):\n    return {}['iban']"
    exec(compile(source, "durable_flows.py", "exec"), module)
    store = MemoryDurable()
    await start(store, "order/1")
    await Worker(store, give_up_on=(KeyError,)).settle({"order": module["order"]})
    assert "durable_flows.py" in (await store.failure("order/1")).trace
