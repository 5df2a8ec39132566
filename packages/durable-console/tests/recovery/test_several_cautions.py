"""A harmless caution, such as a notification, does not hide one that matters."""

import asyncio
from datetime import timedelta

import pytest
from desk import Desk
from outage import Outage

from durable_core import Cancelled, start


async def test_the_refund_of_a_grandparent_is_named(outage):
    await outage.fail("refunding_order/1", "notifying_order/1")
    outage.down.clear()
    shown = await outage.cli("show shipment/1")
    for said in (shown, await outage.cli("retry --safe shipment/1", 1)):
        assert "'notify' of notifying_order/1" in said
        assert "'refund' of refunding_order/1" in said
    assert "`durable show` names any further calls" in await outage.do("cancel shipment/1 --yes")
    assert outage.done == ["notify", "refund"]


async def test_a_parent_that_may_yet_refund_is_named(outage):
    await outage.fail("open_order/1", "shipment/1")
    shown = await outage.cli("show shipment/1")
    assert "not undo 'notify'" in shown
    assert "open_order/1 keeps the first end of its child" in shown


async def test_twin_a_grandparent_that_only_waits_is_not_named(outage):
    await outage.fail("refunding_order/1", "open_order/1")
    assert "refunding_order/1" not in await outage.cli("retry --safe shipment/1", 1)


async def test_a_passed_deadline_is_named(monkeypatch):
    desk = Desk(monkeypatch)
    outage = Outage(desk.store, "--app", "desk_store:opened")
    await start(outage.store, "notifying_order/1", "shipment/1", deadline=timedelta(hours=1))
    await outage.work()
    assert "past its deadline" not in await outage.cli("show shipment/1")
    desk.clock.advance(timedelta(hours=2))
    assert "notifying_order/1 is past its deadline" in await outage.cli("show shipment/1")


@pytest.mark.parametrize("is_retried", [False, True])
@pytest.mark.parametrize(
    ("root", "child"), [("open_order/1", "shipment/1"), ("order/1", "open_order/1")]
)
async def test_a_cancelled_order_ships_only_against_the_advice(outage, root, child, is_retried):
    await outage.fail(root, child)
    outage.down.clear()
    await outage.cli(f"cancel {root} --yes")
    shown = await outage.cli("show shipment/1")
    refusal = await outage.cli("retry --safe shipment/1", 1)
    for said in (shown, refusal, await outage.page("workflow?id=shipment/1")):
        assert "was cancelled, and its cleanup may refund" in said
    assert "its work is wanted in spite of the cancellation: durable retry" in shown
    if is_retried:
        await outage.cli("retry shipment/1 --yes")
    await outage.work()
    assert outage.done.count("refund") == 1
    assert ("ship" in outage.done) == is_retried


async def test_twin_the_child_of_a_cleanup_is_retried(outage):
    await outage.fail("returnable/1", "shipment/1")
    await outage.do("cancel returnable/1 --yes")
    outage.down.clear()
    shown = await outage.cli("show shipment/1")
    assert "may refund" not in shown
    await outage.follow(shown, "retry")
    assert outage.done == ["ship"]


@pytest.mark.parametrize("locks", [1, 8])
async def test_the_cleanup_of_each_cancelled_child_is_named_or_counted(outage, locks):
    async def lock(run):
        try:
            await run.awaiting("opened", bool)
        except Cancelled:
            await run.step("unlock", outage.call, "unlock")
            raise

    async def checkout(run):
        async with asyncio.TaskGroup() as group:
            for child in (*(f"lock/{n}" for n in range(locks)), "payment/1", "shipment/1"):
                group.create_task(run.child(child, child, returns=object, cancellable=True))

    outage.functions.update(lock=lock, checkout=checkout)
    await outage.fail("checkout/1")
    assert "'refund' of payment/1" in await outage.cli("show checkout/1")
    refusal = await outage.cli("retry --safe --all --dry-run")
    assert ("'refund' of payment/1" if locks == 1 else "has 6 more cautions") in refusal
