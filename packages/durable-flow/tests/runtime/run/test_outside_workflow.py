"""The functions for workflows and steps, where no workflow, step or worker runs."""

import asyncio

from durable_core import Completed
from durable_flow.runtime import checkpoint, raise_if_cancelled
from durable_flow.runtime.run.caching import never_cache


def test_outside_a_workflow_the_calls_do_nothing():
    assert raise_if_cancelled() is None
    assert never_cache() is None


async def test_a_task_that_outlives_its_step_saves_no_checkpoint(probe):
    has_ended, left = asyncio.Event(), []

    async def save_late():
        await has_ended.wait()
        await checkpoint(1)

    async def leave_task() -> None:
        left.append(asyncio.create_task(save_late()))

    async def body(run):
        await run.step("copy", leave_task)
        has_ended.set()
        await left[0]

    assert await probe.advance(body) == Completed(None)
    assert await probe.keys() == ["copy"]
