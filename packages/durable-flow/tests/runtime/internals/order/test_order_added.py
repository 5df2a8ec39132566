"""Added calls in a replay of a given order."""

import asyncio

from recorded_order import in_parallel, recorded

from durable_core import Completed
from probe import Effect, Held


async def test_an_added_call_that_is_cancelled_ends_before_the_recorded_calls_behind_it(probe):
    """RUN-ORDER-CHANGED: they are not taken for removed while the workflow waits for its end."""

    async def body(run):
        objection = asyncio.ensure_future(run.awaiting("objection", str))
        await run.step("notify", Effect(1), returns=int)
        objection.cancel()
        await asyncio.wait([objection])
        return await in_parallel(run, "a", "b")

    await recorded(probe, {"order": ["b", "a"]}, a=1, b=1)
    assert await probe.advance(body) == Completed(["b", "a"])


async def test_an_added_step_with_a_result_but_no_position_precedes_the_calls_behind_it(probe):
    """RUN-ORDER-CHANGED: the worker has died between the two writes."""
    slow, last = Held("slow"), Held("last")

    async def body(run):
        task = asyncio.create_task(run.step("slow", slow, returns=str))
        await asyncio.wait([task], timeout=0.001)
        await run.step("last", last, returns=str)
        await task
        return await in_parallel(run, "a", "b")

    await recorded(probe, {"order": ["b", "a"]}, a=1, b=1)
    crashing = asyncio.create_task(probe.advance(body))
    await last.began.wait()
    crashing.cancel()
    await asyncio.wait([crashing])
    await probe.supply_now("slow", "slow")
    last.go.set()
    assert await probe.advance(body) == Completed(["b", "a"])
