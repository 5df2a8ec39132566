"""What a lane has to do as the event loop does, and how a lane begins and ends."""

import asyncio
from contextvars import Context
from types import FunctionType

import pytest

from durable_core import Completed
from durable_core.errors import Misconfigured
from durable_flow.runtime._engine.lane.host import LoopHost, guest
from durable_flow.runtime._introspection.owners import TOOLS
from probe import Effect


@pytest.mark.parametrize("refuser", ["loop", "task factory"])
async def test_a_pass_that_cannot_start_raises_and_leaves_the_loop_as_it_was(
    probe, monkeypatch, refuser
):
    """RUN-LOOP: no coroutine is left unawaited either."""
    loop, enter = asyncio.get_running_loop(), LoopHost.enter

    def factory(loop, coroutine, **options):
        if guest.get() is not None:
            raise Misconfigured("this factory accepts no workflows")
        return asyncio.Task(coroutine, loop=loop, **options)

    if refuser == "loop":  # like a loop that is written in C, a `Context` has no attributes
        monkeypatch.setattr(LoopHost, "enter", lambda _: enter(Context()))
    else:
        loop.set_task_factory(factory)
    with pytest.raises(Misconfigured, match="accepts no"):
        await probe.advance(Effect(1))
    assert "call_soon" not in vars(loop)


async def test_the_other_branches_continue_when_the_task_that_reserved_the_lane_has_ended(probe):
    async def reserve(run):
        run._pass.calls.lane.reserve_for(asyncio.current_task())
        return "ended"

    async def body(run):
        return await asyncio.create_task(reserve(run))

    assert await probe.advance(body) == Completed("ended")


async def test_a_coroutine_of_a_tool_that_wraps_no_other_is_a_branch_like_any(probe):
    """RUN-LOOP-WRAPPED"""

    async def flush():
        return "flushed"

    of_tool = FunctionType(flush.__code__, {"__name__": TOOLS[0]})

    async def body(_):
        return await asyncio.create_task(of_tool())

    assert await probe.advance(body) == Completed("flushed")
