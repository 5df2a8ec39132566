"""Calls from tasks that the workflow function has not created, or has left behind."""

import asyncio
from contextvars import Context

import pytest
from timed_world import CACHES, W, World, answered, in_virtual_time, until

from durable_core import Finished
from durable_core.errors import Misconfigured, Suspended
from durable_flow.runtime import signal
from probe import Effect, Held


async def test_a_task_that_was_created_outside_the_function_cannot_wait(probe):
    async def body(run):
        await Context().run(asyncio.create_task, answered(run))

    with pytest.raises(Misconfigured, match="a task created outside the function of workflow 'w'"):
        await probe.advance(body)


@in_virtual_time
async def test_a_call_to_the_run_of_a_cached_workflow_runs_nothing_and_causes_a_replay(monkeypatch):
    """RUN-CACHE"""
    world, runs, mail = World(monkeypatch), [], Effect(1)

    async def body(run):
        runs.append(run)
        return await answered(run)

    async with world.working(body, cache=CACHES[1]) as store:
        await until(1)
        with pytest.raises(Suspended):
            await runs[0].step("mail", mail, returns=int)
        await signal(store, W, "go", 7)
        assert await world.result() == Finished(7)
    assert (len(runs), mail.runs) == (2, 0)


async def test_a_cancelled_step_that_may_run_only_once_outlasts_the_failure_of_the_function(probe):
    """RUN-STEP-MAYBE"""
    pay, failed = Held("paid"), asyncio.Event()

    async def body(run):
        paying = asyncio.create_task(run.step("pay", pay, returns=str, at_most_once=True))
        await pay.began.wait()
        paying.cancel()
        await asyncio.sleep(0)
        failed.set()
        raise ConnectionError

    running = asyncio.create_task(probe.advance(body))
    await failed.wait()
    for _ in range(100):  # the pass does all that it can without that step
        await asyncio.sleep(0)
    pay.go.set()
    with pytest.raises(ConnectionError):
        await running
    assert (await probe.inner.load("w"))["pay"] == "paid"
