"""A harmless caution, such as a notification, does not hide one that matters."""

import asyncio
from datetime import timedelta
from html import unescape

import pytest
from desk import Desk
from outage import Outage

from asking import ask
from durable_console._service.recovery.cautions import find_cautions
from durable_core import Cancelled, StepFailed
from durable_flow._recovery.families import Families
from durable_flow.runtime import start, status


async def test_the_refund_of_a_grandparent_is_named(outage):
    await outage.fail("refunding_order/1", "notifying_order/1")
    outage.down.clear()
    shown = await outage.cli("show shipment/1")
    refused = await ask(outage.site, "/revive", {"workflow": "shipment/1"})
    for said in (shown, await outage.cli("retry shipment/1", 1), unescape(refused.text)):
        assert "'notify' of notifying_order/1" in said
        assert "'refund' of refunding_order/1" in said
    assert "may have run more" in await outage.do("cancel shipment/1 --yes")
    assert outage.done == ["notify", "refund"]


async def test_a_parent_that_may_yet_refund_is_named(outage):
    await outage.fail("open_order/1", "shipment/1")
    shown = await outage.cli("show shipment/1")
    assert "not undo 'notify'" in shown
    assert "open_order/1 keeps the first end of its child" in shown


async def test_twin_a_grandparent_that_only_waits_is_not_named(outage):
    await outage.fail("refunding_order/1", "open_order/1")
    assert "refunding_order/1" not in await outage.cli("retry shipment/1", 1)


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
    refusal = await outage.cli("retry shipment/1", 1)
    for said in (shown, refusal, await outage.page("workflow?id=shipment/1")):
        assert "was cancelled, and its cleanup may refund" in said
    assert "its work is wanted in spite of the cancellation: durable retry" in shown
    if is_retried:
        await outage.cli("retry shipment/1 --force --yes")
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


async def test_twin_no_child_of_a_cleanup_counts_as_cancelled_work(outage):
    async def returns(run):
        try:
            await run.awaiting("paid", bool)
        except Cancelled:
            await outage.functions["three_parcels"](run)
            raise

    outage.functions["returns"] = returns
    await outage.fail("returns/1")
    await outage.do("cancel returns/1 --yes")
    for parcel in "abc":
        assert "was cancelled, and its cleanup" not in await outage.cli(f"show shipment/{parcel}")


async def test_no_parent_is_to_be_retried_below_a_cancelled_order(outage):
    await outage.fail("cancellable_order/1", "order/1")
    assert "until you retry it" in await outage.cli("show shipment/1")
    await outage.cli("cancel cancellable_order/1 --yes")
    assert "until you retry it" not in await outage.cli("show shipment/1")


async def test_a_refund_after_a_handled_failure_is_named(outage):
    async def checkout(run):
        await run.child("order", "tolerant_order/1", "shipment/1", returns=object)
        for name in ("log", "notify", "unlock", "voucher"):
            await run.step(name, outage.call, name)

    outage.functions["checkout"] = checkout
    await outage.fail("checkout/1")
    assert "`durable show checkout/1` lists the other calls" in await outage.cli("show shipment/1")
    assert "voucher" in await outage.cli("show checkout/1")


@pytest.mark.parametrize("names", [1, 6])
async def test_the_refund_of_one_cancelled_sibling_among_many_is_named_or_counted(outage, names):
    locks = [f"lock{number % names}/{number}" for number in range(12)]

    async def lock(run):
        try:
            await run.awaiting("opened", bool)
        except Cancelled:
            await run.step("unlock", outage.call, "unlock")
            raise

    async def checkout(run):
        try:
            async with asyncio.TaskGroup() as group:
                for child in (*locks, "payment/1", "shipment/1"):
                    group.create_task(run.child(child, child, returns=object, cancellable=True))
        except* StepFailed:
            await run.step("notify", outage.call, "notify")
            raise

    outage.functions.update({f"lock{number}": lock for number in range(names)}, checkout=checkout)
    await outage.fail("checkout/1")
    for workflow in ("checkout/1", "shipment/1"):
        assert "'refund' of payment/1" in await outage.cli(f"show {workflow}")
    listed = await outage.cli("retry --all --dry-run")
    assert ("'refund' of payment/1" if names == 1 else "has 5 more cautions") in listed

    few = Families(outage.store, most=5)  # as on a page, which keeps what it has found
    found = await find_cautions(few, await status(outage.store, "checkout/1"))
    assert "unlock" in {caution.call for caution in found}
    assert found[-1].kind == "unread"
