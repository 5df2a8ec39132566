"""A crash of a parent revives no child that has cleaned up."""

import pytest
from combining import POLICIES, in_turn
from orders import HOUR, ORDER
from refunds import Refunds, replace_lowest
from shipments import COUNTED, ONCE, SHIPMENT

from durable_conformance.testing import MemoryDurable
from durable_core import Failed, Finished
from durable_flow.runtime import revive
from durable_split import SplitDurable

DONE = Finished(None)


SHOP_KINDS = ["child", "grandchild", "split"]
SHOPS = pytest.mark.parametrize("shop", SHOP_KINDS, indirect=True)


@pytest.fixture(params=SHOP_KINDS)
def shop(request, monkeypatch, policy):
    shop = Refunds(monkeypatch, policy)
    if request.param == "grandchild":
        shop.add_level()
    if request.param == "split":
        queue = MemoryDurable(clock=shop.clock).scheduler
        shop.store = SplitDurable(shop.store.checkpointer, queue, monotonic=shop.clock.monotonic)
    return shop


@in_turn(SHOPS, POLICIES)
async def test_a_crash_at_the_failure_ships_nothing_that_a_child_has_refunded(shop):
    """RUN-REVIVED-CRASH"""
    await shop.crash_as_the_order_fails()
    assert isinstance(await shop.settle(HOUR), Failed)
    assert shop.done == ["refund"]
    assert await shop.revive(ORDER) == DONE


@in_turn(SHOPS, POLICIES)
async def test_a_crash_revives_no_child_that_only_a_later_pass_reaches(shop):
    """RUN-REVIVED-CRASH"""

    @shop.define
    async def item(run):
        if await run.input(str) == "letter":
            await shop.step(run, "post", retry=ONCE)
        else:
            await shop.functions["shipment"](run)

    @shop.define
    async def order(run):
        await run.children("send", "item", ["letter", "box"], returns=object, at_once=1)

    shop.outages["post"] = 1
    await shop.crash_as_the_order_fails()
    assert isinstance(await shop.settle(HOUR), Failed)
    assert shop.done == ["refund", "post"]


@in_turn(SHOPS, POLICIES)
async def test_a_crash_repeats_no_counted_step_of_a_child_that_was_retried_meanwhile(shop):
    """RUN-REVIVED-CRASH"""

    async def ship_and_pay(run):
        await shop.ship(run)
        await shop.step(run, "pay", retry=COUNTED)

    replace_lowest(shop, ship_and_pay)
    shop.outages["pay"] = 1
    await shop.crash_as_the_order_fails()
    await shop.revive(SHIPMENT)
    assert isinstance(await shop.settle(HOUR), Failed)
    assert shop.tried["pay"] == 1


@in_turn(SHOPS, POLICIES)
async def test_twin_a_revival_outlasts_a_crash_before_the_first_write(shop):
    """RUN-REVIVED-CRASH"""
    await shop.fail()
    await revive(shop.store, ORDER)
    await shop.crash_on_delivery()
    assert await shop.settle(HOUR) == DONE


async def revive_without_a_request(shop):
    """Does what the method `store.revive`, and a joined client, do."""
    assert isinstance(await shop.store.result(ORDER), Failed)
    await shop.store.scheduler.make_due(ORDER, revive=True)


@in_turn(SHOPS, POLICIES)
async def test_twin_a_revival_without_a_request_reaches_such_a_child(shop):
    await shop.fail()
    await revive_without_a_request(shop)
    assert await shop.settle() == DONE


@in_turn(SHOPS, POLICIES)
async def test_twin_a_revival_without_a_request_outlasts_a_crash_if_nothing_was_cleaned_up(shop):
    replace_lowest(shop, shop.ship)
    await shop.fail()
    await revive_without_a_request(shop)
    await shop.crash_on_delivery()
    assert await shop.settle(HOUR) == DONE


@in_turn(SHOPS, POLICIES)
async def test_a_child_that_has_cleaned_up_is_revived_again_after_the_stores_own_revive(shop):
    await shop.fail()
    await revive_without_a_request(shop)
    await shop.crash_on_delivery()
    assert isinstance(await shop.settle(HOUR), Failed)
    assert await shop.revive(ORDER) == DONE
