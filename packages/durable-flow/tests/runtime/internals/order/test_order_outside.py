"""Cancellations and timers that do not follow from the return of a call."""

import asyncio
from datetime import timedelta

from recorded_order import recorded

from durable_core import Completed
from durable_core.keys import ORDER
from probe import Effect

NEVER = 3600


async def test_a_replay_waits_for_the_application_to_cancel_a_step_again(probe):
    """RUN-ORDER-TIMER: although no branch awaits anything outside the run."""
    quote, tasks = Effect(1), asyncio.Queue()

    async def body(run):
        task = asyncio.create_task(run.step("quote", quote, returns=int))
        tasks.put_nowait(task)
        await asyncio.wait([task])
        return task.cancelled()

    order = [{"event": event, "call": "quote"} for event in ("interrupted", "cancelled")]
    await probe.supply_now(f"{ORDER}1", {"order": order})
    running = asyncio.create_task(probe.advance(body))
    task = await tasks.get()
    for _ in range(100):  # the pass does all that it can without the cancellation
        await asyncio.sleep(0)
    task.cancel()
    assert (await running, quote.runs) == (Completed(True), 0)


async def test_a_sleeping_branch_is_not_expected_to_set_the_timer_of_a_library(probe):
    """RUN-ORDER-TIMER: the replay skips that timer, and does not wait for the sleep."""

    async def body(run):
        reminder = asyncio.create_task(asyncio.sleep(NEVER))
        quote = await run.step("quote", Effect(2), returns=int)
        reminder.cancel()
        return quote

    order = [{"event": "fired", "call": "timer in connect"}, "quote"]
    await probe.supply_now("quote", 1)
    await probe.supply_now(f"{ORDER}1", {"order": order})
    assert await probe.advance(body, alive=timedelta(seconds=10)) == Completed(1)


async def test_a_step_that_is_cancelled_just_after_its_release_stays_cancelled(probe):
    """RUN-ORDER: a branch that spins can run between the release of a call and its return."""
    rounds = 0

    async def until_released(run):
        nonlocal rounds
        for is_expected in True, False:
            while run._pass.calls.order.expects_return("quote") != is_expected:
                rounds += 1
                await asyncio.sleep(0)

    async def equally_long(run):
        for _ in range(rounds):
            await asyncio.sleep(0)

    async def body(run, spin):
        probe.leave(run.awaiting("beside", bool))
        quote = asyncio.create_task(run.step("quote", Effect(1), returns=int))
        await spin(run)
        quote.cancel()
        await asyncio.wait([quote])
        return quote.cancelled()

    assert await probe.advance(lambda run: body(run, until_released)) == Completed(True)
    assert await probe.advance(lambda run: body(run, equally_long)) == Completed(True)


async def test_a_call_that_something_outside_has_begun_is_begun_by_it_again(probe):
    """RUN-ORDER-TIMER: the replay goes on as soon as the workflow has made the call."""

    async def body(run):
        quote = asyncio.ensure_future(run.step("quote", Effect(1), returns=int))
        await asyncio.to_thread(int)
        await run.step("fallback", Effect(1), returns=int)
        was_quoted = quote.done()
        await quote
        return was_quoted

    order = [{"event": "began", "call": "fallback"}, "fallback", "quote"]
    await recorded(probe, {"order": order}, fallback=1, quote=1)
    before = await probe.inner.load("w")
    assert await probe.advance(body) == Completed(False)
    assert await probe.inner.load("w") == before
