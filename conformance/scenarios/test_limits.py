"""A burst of workflows under one limit, on every store."""

import asyncio
from datetime import timedelta

import pytest

from conformance.scenarios.place import MINUTE, claimed
from durable_core import Finished
from durable_core.contract import Slot
from durable_flow.limit import Limit
from durable_flow.runtime import Run, Worker, result, start


@pytest.mark.slow
async def test_calls_that_come_at_once_join_in_their_order(durable):
    """RUN-STEP-FIFO: the first of them gets the only slot."""
    holders = [await claimed(durable, f"call/{number}") for number in range(40)]
    slots = [Slot("api", "step", 1)]
    for holder in holders:
        await start(durable, holder.workflow)
    standings = await asyncio.gather(*(durable.acquire(one, slots, MINUTE) for one in holders))
    assert [standing and standing.behind for standing in standings] == [None, *range(39)]


async def test_waiters_are_served_in_order_and_seldom_woken(durable):
    """RUN-STEP-FIFO: all wait behind a step that has the only slot, and then follow it."""
    count = 16
    served, passes = [], []
    all_wait = asyncio.Event()

    async def serve(number: int) -> None:
        await all_wait.wait()
        served.append(number)

    async def call(run: Run) -> None:
        passes.append(number := await run.input(int))
        await run.step("serve", serve, number, limit=Limit("api", at_once=1))

    async def in_line() -> int:
        return sum(one.taken + one.waiting for one in await durable.limits())

    async with asyncio.timeout(100), Worker(durable).running(call):
        for number in range(count):
            await start(durable, f"call/{number}", number)
            while await in_line() <= number:  # noqa: ASYNC110
                await asyncio.sleep(0.001)
        all_wait.set()
        last = await result(durable, f"call/{count - 1}", wait=timedelta(seconds=90))
    assert last == Finished(None)
    assert served == list(range(count))
    assert len(passes) <= 3 * count


@pytest.mark.slow
@pytest.mark.parametrize("most", [100 / 2, 5 / 2, 2**63 - 1, float("inf")])
async def test_a_limit_may_be_a_quotient_or_infinite(durable, most):
    """RUN-STEP-LIMIT"""

    async def serve() -> int:
        return 1

    async def call(run: Run) -> int:
        return await run.step("serve", serve, limit=Limit("api", at_once=most, per_minute=most))

    await start(durable, "call/1")
    async with asyncio.timeout(30):
        await Worker(durable).settle(call)
    assert await result(durable, "call/1") == Finished(1)
