"""What the engine records of the steps that hold up a cancellation."""

import pytest
from combining import POLICIES, in_turn
from orders import ORDER, Orders
from refunding import (
    BLOCKS,
    OPTIONS,
    SLOWLY,
    before_an_unlock,
    cancel_in_vain,
    fail_after_cancel,
    refund_by_flag,
    refund_in_except,
    refunding,
)

from durable_flow.runtime import Run, cancel, revive, start
from durable_flow.runtime.history._cancellation import given_up, last_hold_up


@pytest.fixture
def shop(policy):
    return Orders(policy)


@OPTIONS
@in_turn(BLOCKS, POLICIES)
async def test_the_step_that_holds_it_up_and_its_giving_up_are_recorded(shop, block, options):
    """RUN-CANCEL-GIVE-UP: and the outer cleanup runs once."""
    order = refunding(shop, block, options)
    await cancel_in_vain(shop, order, 2)
    assert last_hold_up(await shop.records()).steps == ("other",)
    shop.outages.clear()
    await cancel(shop.store, ORDER, give_up="other")
    assert given_up(await shop.records()) == ["other"]
    assert (await shop.work(order)).cancelled
    assert "other" not in shop.done
    assert shop.done.count("refund") == 1
    assert len(shop.done) == len(set(shop.done))


async def test_a_step_that_has_succeeded_holds_up_nothing(shop):
    """RUN-CANCEL-WAITS"""

    async def order(run: Run):
        try:
            await run.awaiting("paid", bool)
        finally:
            await run.each("release", shop.do, ["a"], retry=SLOWLY)
            await run.awaiting("confirmed", bool)

    shop.outages.update(a=1)
    await start(shop.store, ORDER)
    await cancel(shop.store, ORDER)
    await shop.work(order, hours=1)
    assert last_hold_up(await shop.records()).steps == ("release",)
    await shop.work(order, hours=3)
    assert last_hold_up(await shop.records()).steps == ()


async def test_a_hold_up_behind_a_finally_is_recorded_as_final(shop):
    """RUN-CANCEL-DEADLINE"""
    order = refunding(shop, before_an_unlock, {"retry": SLOWLY})
    await cancel_in_vain(shop, order, 1)
    assert last_hold_up(await shop.records()).cause == "final"
    await revive(shop.store, ORDER, force=True)
    assert not (await shop.work(order)).cancelled
    assert shop.tried["other"] == 6
    shop.outages.clear()
    await revive(shop.store, ORDER, force=True)
    assert (await shop.work(order)).cancelled
    assert shop.done == ["unlock", "other", "refund"]


@in_turn(pytest.mark.parametrize("saga", [refund_in_except, refund_by_flag]), POLICIES)
async def test_a_hold_up_that_was_compensated_is_recorded_as_final(shop, saga):
    """RUN-CANCEL-DEADLINE"""

    async def order(run: Run):
        await saga(shop, run, {"retry": SLOWLY})

    await fail_after_cancel(shop, order, other=999)
    shop.outages.clear()
    await shop.store.revive(ORDER)
    await shop.work(order)
    assert shop.done == ["refund"]
    assert last_hold_up(await shop.records()).cause == "final"
