"""The advice stays right after an operator has cancelled or retried one member of a family."""

import asyncio
from contextlib import suppress
from datetime import timedelta

import pytest
from desk import Desk
from outage import Outage

from durable_core import Cancelled, StepFailed
from durable_flow.runtime import start


@pytest.mark.parametrize("child", ["refunding/1", "refunding_order/1", "grouped/1"])
async def test_the_refund_of_a_child_is_still_named_after_its_cancellation(outage, child):
    await outage.fail("cancellable_order/1", child)
    await outage.do(f"cancel {child} --yes")
    shown = await outage.cli("show cancellable_order/1")
    assert "not undo 'refund'" in shown
    assert "a second time, delete it, which runs none: durable delete cancellable_order/1" in shown
    await outage.do("delete cancellable_order/1 --keep-children --yes")
    assert outage.done == ["refund"]


async def test_twin_a_cancelled_child_without_a_cleanup_leaves_the_refund_to_its_parent(outage):
    await outage.fail("cancellable_order/1", "shipment/1")
    await outage.do("cancel shipment/1 --yes")
    assert "durable delete" not in await outage.cli("show cancellable_order/1")
    await outage.do("cancel cancellable_order/1 --yes")
    assert outage.done == ["refund"]


async def test_an_order_whose_child_has_shipped_alone_is_not_started_again(outage):
    await outage.fail("cancellable_order/1", "resigning_order/1")
    assert "A new run repeats every step" in await outage.cli("show resigning_order/1")
    outage.down.clear()
    await outage.do("retry shipment/1 --force --yes")
    shown = await outage.cli("show resigning_order/1")
    assert "new id" not in shown
    assert "by hand, and leave resigning_order/1 failed" in shown
    assert "leave cancellable_order/1 failed" in await outage.cli("cancel cancellable_order/1", 1)
    assert "left out cancellable_order/1" in await outage.do("retry --all --yes")
    assert outage.done == ["notify", "ship"]


async def test_no_fork_refunds_what_a_child_has_shipped_alone(outage):
    async def billing(run):
        with suppress(StepFailed):
            await outage.functions["order"](run)
        try:
            await run.step("refund", outage.call, "refund", failures=(ConnectionError,))
        except StepFailed:
            await run.step("notify", outage.call, "notify")
            raise

    outage.functions["billing"] = billing
    outage.down.add("refund")
    await outage.fail("billing/1", "shipment/1")
    outage.down.clear()
    assert "durable fork" in await outage.cli("show billing/1 --full")
    await outage.do("retry shipment/1 --force --yes")
    assert "durable fork" not in await outage.cli("show billing/1 --full")
    await outage.do("retry --all --yes")
    assert outage.done == ["notify", "ship"]


async def test_an_overdue_order_whose_child_has_shipped_is_left_failed(monkeypatch):
    desk = Desk(monkeypatch)
    outage = Outage(desk.store, "--app", "desk_store:opened")
    order = "cancellable_order/1"
    await start(desk.store, order, "shipment/1", deadline=timedelta(hours=1))
    await outage.work()
    outage.down.clear()
    await outage.do("retry shipment/1 --force --yes")
    assert f"retry {order} instead" in await outage.cli(f"cancel {order}", 1)
    desk.clock.advance(timedelta(hours=2))
    assert f"leave {order} failed" in await outage.cli(f"cancel {order}", 1)
    assert f"left out {order}" in await outage.do("retry --all --yes")
    assert outage.done == ["ship"]


@pytest.mark.parametrize("is_retried", [False, True])
async def test_a_cancelled_order_whose_cleanup_has_failed_is_not_started_again(outage, is_retried):
    await outage.fail("returns/1", "shipment/1")
    await outage.do("cancel returns/1 --yes")
    outage.down.clear()
    shown = await outage.cli("show returns/1")
    assert "new id" not in shown
    assert "only if nothing compensates for the failure: durable retry returns/1 --force" in shown
    if is_retried:
        await outage.do("retry shipment/1 --force --yes")
        assert "new id" not in await outage.cli("show returns/1")
    await outage.do("cancel returns/1 --give-up deliver --yes")
    assert await outage.state("returns/1") == "finished"
    for by_hand in ["refund"] if is_retried else ["ship", "refund"]:
        await outage.call(by_hand)
    await outage.do("retry --all --yes")
    assert outage.done == ["notify", "ship", "refund"]


async def test_a_forced_retry_completes_a_cleanup_whose_child_a_step_has_followed(outage):
    await outage.fail("returns/1", "shipment/1")
    await outage.do("cancel returns/1 --yes")
    outage.down.clear()
    await outage.follow(await outage.cli("show returns/1"), "retry")
    assert await outage.state("returns/1") == "finished"
    assert outage.done == ["notify", "ship", "refund"]


async def test_a_child_that_is_given_up_still_cleans_up(outage):
    async def slow_refund(run):
        try:
            await outage.functions["order"](run)
        except Cancelled:
            await run.awaiting("approved", bool)
            await run.step("refund", outage.call, "refund")
            raise

    outage.functions["slow_refund"] = slow_refund
    await outage.fail("returns/1", "slow_refund/1")
    await outage.do("cancel returns/1 --yes")
    assert "durable cancel returns/1 --give-up deliver" in await outage.cli("show returns/1")
    await outage.do("cancel returns/1 --give-up deliver --yes")
    assert "cancelling" in await outage.cli("tree returns/1")
    assert outage.done == ["notify"]
    await outage.do("answer slow_refund/1 approved true")
    assert "cancelling" not in await outage.cli("tree returns/1")
    assert outage.done == ["notify", "refund"]


async def test_a_child_that_has_failed_after_its_parent_is_retried_through_it(outage):
    async def late(run):
        await run.awaiting("packed", bool)
        await outage.functions["shipment"](run)

    async def parcels(run):
        children = ("shipment/1", "late/1")
        await asyncio.gather(*(run.child(child, child, returns=object) for child in children))

    outage.functions.update(late=late, parcels=parcels)
    await outage.fail("parcels/1")
    await outage.do("answer late/1 packed true")
    outage.down.clear()
    assert "Retry parcels/1 first." in await outage.cli("show late/1")
    for _ in range(2):  # each retry reaches only the next child
        await outage.do("retry parcels/1")
    assert (await outage.state("parcels/1"), outage.done) == ("finished", ["ship"] * 2)
