"""What the trial of changed code records before a cancellation."""

import asyncio
from contextlib import suppress

import pytest
from orders import ORDER, Orders, cancel_and_work

from durable_core import Cancelled, Failed, OutcomeUnknown, Run, keys, start
from durable_core.execution import ALIVE, BUDGET, resume

CANCELLED = Failed("enough", cancelled=True)


@pytest.fixture
def shop():
    return Orders()


async def test_a_trial_records_the_added_steps_around_an_unknown_outcome(shop):
    """RUN-ADDED-SKIP: so it gets to the step that was added for that case."""
    began = asyncio.Event()

    async def nothing() -> None:
        pass

    async def pay() -> None:
        began.set()
        await asyncio.Event().wait()

    async def old(run: Run, added=()):
        await shop.step(run, "reserve")
        is_paid = False
        with suppress(OutcomeUnknown):
            await run.step("pay", pay, at_most_once=True)
            is_paid = True
        if not is_paid:
            for name in added:
                await run.step(name, nothing)
            await shop.step(run, "ask the bank")
        try:
            await run.awaiting("shipped", bool)
        except Cancelled:
            await shop.step(run, "refund")
            raise

    async def new(run: Run):
        await run.step("audit", nothing)
        await old(run, ["alert"])

    checkpointer = shop.store.checkpointer
    await start(shop.store, ORDER)
    holder = await checkpointer.claim(ORDER, BUDGET, ALIVE)
    crashing = asyncio.create_task(resume(checkpointer, holder, old))
    await began.wait()
    crashing.cancel()
    await asyncio.wait([crashing])
    await checkpointer.release(holder)
    assert await shop.work(old, hours=1) is None
    assert await cancel_and_work(shop, new) == CANCELLED
    assert (await shop.records())[keys.SKIPPED]["steps"] == ["audit", "alert"]
    assert shop.done == ["reserve", "ask the bank", "refund"]
