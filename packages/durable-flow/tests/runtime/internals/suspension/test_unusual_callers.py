"""Calls that come from an unusual place, or at an unusual time."""

import asyncio
from contextvars import Context, copy_context

import pytest
from timed_world import answered

from durable_core import Completed, keys
from durable_core.contract import Wait
from durable_flow.runtime import resume
from durable_flow.runtime._engine.lane.lane import Lane
from durable_flow.runtime._engine.suspension import Call, outside
from durable_flow.runtime._engine.suspension.dormant import Dormant
from durable_flow.runtime._functions.scope import scope
from durable_flow.runtime.execution import StepInterceptor


async def test_a_call_that_is_thrown_away_changes_nothing_in_the_context_that_closes_it(probe):
    """The garbage collector closes a coroutine in any context."""
    foreign = Context()

    async def body(run):
        call = answered(run)
        copy_context().run(call.send, None)
        foreign.run(call.close)

    assert await probe.advance(body) == Completed(None)
    assert scope not in foreign


@pytest.mark.parametrize("as_worker", [False, True])
async def test_a_tool_decides_whether_the_read_of_an_answer_is_recorded(probe, as_worker):
    """RUN-PATCHED"""

    class Tool(StepInterceptor):
        records_as_worker = as_worker

    async def body(run):
        await answered(run)
        await run.awaiting("shipped", bool)

    await probe.supply_now("go", 7)
    await resume(probe, await probe.take(), body, interceptor=Tool())
    assert (keys.ANSWERED + "go" in await probe.keys()) is as_worker


async def test_a_dormant_call_of_a_task_that_the_lane_does_not_know_adds_no_branch(probe):
    """RUN-CACHE-COST: a task factory may make tasks that are no `asyncio.Task`."""
    lane, call = Lane(object()), Call("go", asyncio.current_task(), None)
    awake = {call: None}
    dormant = Dormant(awake, probe.clock.now, lane)
    dormant.add(call, Wait("value", "go", None), "go")
    dormant.restore(call)
    assert (list(awake), lane.branches()) == ([call], [])


async def test_a_task_of_no_run_is_a_root_of_the_pass_without_one():
    """RUN-SUSPEND-SHARED"""
    task = asyncio.current_task()
    assert task in list(outside._roots([task], Lane(object())))
