"""A cancellation meets a history that other code has written."""

import asyncio
from contextlib import suppress

import pytest
from changed_orders import missed_by
from orders import ORDER, Orders, cancel_and_work

from durable_core import Cancelled, Failed, OutcomeUnknown
from durable_flow.runtime import Run, cancel, start
from durable_flow.runtime.execution import ALIVE, BUDGET, resume

CANCELLED = Failed("enough", cancelled=True)


@pytest.fixture
def shop():
    return Orders()


async def test_a_refused_cancellation_runs_no_cleanup_step(shop):
    """RUN-ADDED-REFUSED"""

    async def nothing() -> None:
        pass

    async def old(run: Run):
        await shop.step(run, "charge")
        await run.awaiting("shipped", bool)

    async def new(run: Run):
        await run.step("rent", nothing)
        try:
            await run.step("train", nothing)
        finally:
            await shop.step(run, "give back")

    await shop.run(old)
    assert missed_by(await cancel_and_work(shop, new)) == "'charge'"
    assert shop.done == ["charge"]


async def test_code_that_cannot_parse_a_record_leaves_the_cleanup_to_code_that_can(shop):
    """RUN-CANCEL-FAILED"""

    async def outdated(run: Run):
        await shop.step(run, "quote", returns=int)

    async def current(run: Run):
        await shop.step(run, "quote")
        await shop.step(run, "charge")
        try:
            await run.awaiting("shipped", bool)
        except Cancelled:
            await shop.step(run, "refund")
            raise

    await shop.run(current)
    await cancel(shop.store, ORDER, "enough")
    await shop.work(outdated, hours=1)
    assert await shop.work(current) == CANCELLED
    assert shop.done == ["quote", "charge", "refund"]


async def test_a_step_whose_outcome_is_unknown_is_missed_too(shop):
    """RUN-ADDED-REFUSED"""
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
    assert missed_by(await cancel_and_work(shop, new)) == "'reserve', 'pay', 'ask the bank'"
    assert await cancel_and_work(shop, old) == CANCELLED
    assert shop.done == ["reserve", "ask the bank", "refund"]


async def test_the_failure_of_a_cleanup_step_is_handled_although_history_lies_ahead(shop):
    """RUN-ADDED-UNSEEN: after `Cancelled`, no retry would get to that history."""

    async def old(run: Run):
        await shop.step(run, "charge")
        await run.awaiting("shipped", bool)

    async def new(run: Run):
        try:
            await shop.step(run, "score")
        except Cancelled:
            try:
                await shop.step(run, "release")
            except ConnectionError:
                await shop.step(run, "alert")
            raise

    await shop.run(old, release=1)
    await cancel(shop.store, ORDER, "enough", give_up="charge")
    assert await shop.work(new) == CANCELLED
    assert shop.done == ["charge", "alert"]
