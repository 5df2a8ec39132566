"""`durable tree` shows when a cancelled family can be deleted."""

import asyncio

from durable_core import Again, signal


async def test_a_failed_cleanup_is_recovered_before_the_family_is_deleted(stored):
    stored.down = {"refund"}
    await stored.fail("order/1", "payment/1")
    await stored.do("cancel order/1 --yes")
    tree = await stored.cli("tree order/1")
    assert "cancelled  order/1" in tree
    assert "descendants: 1 failed" in tree

    stored.down.clear()
    await stored.follow(await stored.cli("show payment/1"), "retry")
    assert "descendants: 1 cancelled" in await stored.cli("tree order/1")

    for workflow in "order/1", "payment/1":
        await stored.do(f"delete {workflow} --yes")
    assert stored.done == ["refund"]
    assert not await stored.store.workflows()


async def test_a_child_that_failed_before_the_cancellation_needs_no_recovery(outage):
    outage.down = {"ship", "refund"}
    await outage.fail("cancellable_order/1", "shipment/1")
    await outage.do("cancel cancellable_order/1 --yes")
    shown = await outage.cli("show cancellable_order/1")
    assert "its cancellation waits for the cleanup step 'refund'" in shown

    outage.down.clear()
    await outage.follow(shown, "retry")
    tree = await outage.cli("tree cancellable_order/1")
    assert "cancelled  cancellable_order/1" in tree
    assert "descendants: 1 cancelled" in tree
    assert outage.done == ["refund"]


async def test_a_child_from_before_again_is_not_in_the_tree_and_keeps_its_cleanup(outage):
    async def subscription(run):
        if await run.input(str) == "paused":
            return await run.awaiting("resume", bool)
        calls = run.child("pay", "payment/1", returns=object), run.awaiting("pause", bool)
        await asyncio.wait(map(asyncio.ensure_future, calls), return_when=asyncio.FIRST_COMPLETED)
        return Again("paused")

    outage.functions["subscription"] = subscription
    outage.down = {"refund"}
    await outage.fail("subscription/1", "active")
    await signal(outage.store, "subscription/1", "pause", True)
    await outage.work()
    await outage.do("cancel subscription/1 --yes")
    assert "descendants: none" in await outage.cli("tree subscription/1")
    await outage.do("delete subscription/1 --yes")

    outage.down.clear()
    await outage.follow(await outage.cli("show payment/1"), "retry")
    assert outage.done == ["refund"]
