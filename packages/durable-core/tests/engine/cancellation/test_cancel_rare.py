"""Workflows in which a cancellation meets a call in an unusual place."""

import asyncio
from datetime import timedelta

import pytest
from orders import HOUR, ORDER, Orders

from durable_core import Cancelled, Failed, Run, SizeLimits, cancel, set_limits, start

CANCELLED = Failed("enough", cancelled=True)


@pytest.fixture
def shop():
    return Orders()


async def cancelled(shop, order):
    """Cancels an order, which need not have had a pass, and returns how it ends."""
    await start(shop.store, ORDER)
    await cancel(shop.store, ORDER, "enough")
    return await shop.work(order)


async def test_a_running_step_function_still_makes_its_own_calls(shop):
    """RUN-CANCEL"""

    async def order(run: Run):
        async def pack() -> None:
            await cancel(shop.store, ORDER, "enough")
            shop.clock.advance(timedelta(seconds=10))  # so the next call looks for that
            await shop.step(run, "label")

        await run.step("pack", pack)
        await shop.step(run, "ship")

    assert await shop.run(order) == CANCELLED
    assert shop.done == ["label"]


async def test_a_shielded_step_does_not_begin_after_the_function_has_ended(shop):
    """RUN-CANCEL-BRANCHES"""

    async def order(run: Run):
        mail = asyncio.shield(shop.step(run, "mail"))
        await run.awaiting("approved", bool)
        await mail

    assert await cancelled(shop, order) == CANCELLED
    assert shop.done == []


async def test_a_wait_in_a_cleanup_does_not_get_what_another_branch_has_overlooked(shop):
    """RUN-CANCEL-RACE"""

    async def order(run: Run):
        async def race():
            await asyncio.wait([asyncio.ensure_future(run.awaiting("paid", bool))])

        async def reserve():
            try:
                await run.awaiting("packed", bool)
            finally:
                await run.sleep("grace", HOUR)
                await shop.step(run, "release")

        async with asyncio.TaskGroup() as group:
            group.create_task(race())
            await asyncio.sleep(0)
            group.create_task(reserve())

    assert await cancelled(shop, order) == CANCELLED
    assert shop.done == ["release"]


async def test_no_step_of_a_shielded_each_runs_once_one_is_chosen(shop):
    """RUN-CANCEL"""

    async def order(run: Run):
        await asyncio.shield(run.each("notice", shop.do, ["mail", "text"]))

    assert await cancelled(shop, order) == CANCELLED
    assert shop.done == []


async def test_a_trial_runs_no_cleanup_step_that_has_a_result(shop):
    """RUN-ADDED-SKIP"""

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
    assert await cancelled(shop, new) == CANCELLED
    assert shop.done == ["charge"]


async def test_a_history_at_its_limit_still_takes_a_cleanup(shop):
    """RUN-SIZE"""

    async def order(run: Run):
        await shop.step(run, "charge")
        try:
            await run.awaiting("shipped", bool)
        except Cancelled:
            await shop.step(run, "refund")
            raise

    await shop.run(order)
    set_limits(shop.store, SizeLimits(records=len(await shop.records())))
    assert await cancelled(shop, order) == CANCELLED
    assert shop.done == ["charge", "refund"]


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
