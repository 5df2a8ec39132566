"""What a lane has to do as the event loop does, and how a lane begins and ends."""

import asyncio
from contextvars import Context, copy_context
from types import FunctionType

import pytest

from durable_core import Completed
from durable_core._engine.lane.host import LoopHost, guest
from durable_core._introspection.owners import TOOLS
from durable_core.errors import Misconfigured
from probe import Effect, Held

SHORT, NEVER = 0.001, 3600


async def test_a_timer_that_is_given_the_context_of_its_branch_is_repeated(probe):
    """RUN-ORDER-TIMER"""

    async def body(run, delay):
        late = asyncio.Event()
        asyncio.get_running_loop().call_later(delay, late.set, context=copy_context())
        quote = asyncio.create_task(run.step("quote", Held(1), returns=int))
        await late.wait()
        quote.cancel()
        await asyncio.wait([quote])
        return "late"

    for delay in SHORT, NEVER:
        assert await probe.advance(lambda run, delay=delay: body(run, delay)) == Completed("late")


async def test_the_handle_of_a_callback_has_its_context_and_shows_its_cancellation(probe):
    """RUN-LOOP"""

    async def body(_):
        context = copy_context()
        handle = asyncio.get_running_loop().call_soon(int, context=context)
        before = [handle.get_context() is context, handle.cancelled()]
        handle.cancel()
        return [*before, handle.cancelled()]

    assert await probe.advance(body) == Completed([True, False, True])


async def test_the_exception_of_a_callback_goes_to_the_handler_of_the_loop(probe):
    """RUN-LOOP: and the workflow continues."""
    loop, reports = asyncio.get_running_loop(), []
    loop.set_exception_handler(lambda _, report: reports.append(report))

    async def body(run):
        loop.call_soon(int, "five")
        return await run.step("quote", Effect(1), returns=int)

    assert await probe.advance(body) == Completed(1)
    (report,) = reports
    assert report["message"] == "Exception in callback <class 'int'>"
    assert isinstance(report["exception"], ValueError)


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
