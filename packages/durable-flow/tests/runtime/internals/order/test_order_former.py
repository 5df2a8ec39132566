"""Timeouts and cancellations in histories without an order, or without names of timers."""

import asyncio

from durable_core import Completed
from durable_core.keys import ORDER
from probe import Effect

NEVER = 3600


async def test_an_unnamed_timeout_that_cancelled_a_step_fires_again(probe):
    """RUN-ORDER-TIMER: the order says which of the timeouts around the step it was."""

    async def body(run):
        async with asyncio.timeout(NEVER):
            try:
                async with asyncio.timeout(NEVER):
                    return await run.step("slow", Effect("in time"), returns=str)
            except TimeoutError:
                return "late"

    interrupted = {"event": "interrupted", "call": "slow", "timer": 1}
    order = [interrupted, {"event": "cancelled", "call": "slow"}]
    await probe.supply_now(f"{ORDER}1", {"order": order})
    assert await probe.advance(body) == Completed("late")


async def test_an_unnamed_timeout_that_began_a_step_fires_again(probe):
    """RUN-ORDER-TIMER: the order names no timer, but the workflow has only one."""

    async def body(run):
        slow = asyncio.create_task(run.step("slow", Effect("in time"), returns=str))
        done, _ = await asyncio.wait([slow], timeout=NEVER)
        return slow.result() if done else await run.step("fallback", Effect("new"), returns=str)

    await probe.supply_now("fallback", "late")
    await probe.supply_now("slow", "in time")
    order = [{"event": "began", "call": "fallback"}, "fallback", "slow"]
    await probe.supply_now(f"{ORDER}1", {"order": order})
    assert await probe.advance(body) == Completed("late")


async def test_a_loser_with_a_long_cleanup_does_not_end_inline(probe):
    """RUN-ORDER-OLD: or each replay would spin for as many rounds as the cleanup took."""
    began = asyncio.Event()

    async def upload() -> None:
        try:
            began.set()
            await asyncio.Event().wait()
        finally:
            for _ in range(100):
                await asyncio.sleep(0)

    async def body(run):
        loser = asyncio.create_task(run.step("upload", upload))
        await began.wait()
        await run.awaiting("stop", bool)
        loser.cancel()
        await asyncio.wait([loser])

    await probe.supply_now("stop", True)
    await probe.advance(body)
    markers = [
        value for key, value in (await probe.inner.load("w")).items() if key.startswith(ORDER)
    ]
    *_, answer, end = markers[-1]["order"]
    assert answer["inline"]
    assert end == {"event": "cancelled", "call": "upload"}
