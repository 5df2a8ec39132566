"""A cancellation beside the recorded order of parallel calls."""

import asyncio
from datetime import timedelta

from orders import HOUR, ORDER, Orders

from durable_core import Cancelled, Failed
from durable_flow.runtime import Run, cancel, start


async def test_a_branch_that_waits_for_its_turn_in_the_order_begins_no_further_step():
    """RUN-CANCEL-BRANCHES: `Cancelled` is raised in a step that precedes that turn."""
    shop = Orders()
    is_packing, has_failed = asyncio.Event(), asyncio.Event()

    async def quote() -> None:
        await is_packing.wait()
        await cancel(shop.store, ORDER, "enough")
        shop.clock.advance(timedelta(seconds=10))  # so the next call looks for that
        raise ConnectionError

    async def pack() -> None:
        is_packing.set()
        await has_failed.wait()

    async def first(run):
        try:
            try:
                await run.step("quote", quote)
            except ConnectionError:
                has_failed.set()
                await shop.step(run, "estimate", cancellable=True)
        except Cancelled:
            await run.sleep("cool off", HOUR)
            raise

    async def second(run):
        await run.step("pack", pack)
        await shop.step(run, "ship")

    async def order(run: Run):
        await asyncio.gather(first(run), second(run))

    await start(shop.store, ORDER)
    assert await shop.work(order) == Failed("enough", cancelled=True)
    assert shop.done == []
