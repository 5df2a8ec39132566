"""A deploy changes the code before a waiting cleanup, around a hold, or before a read."""

import asyncio

import pytest
from limitation_bench import shop as shop
from shop import HOUR

from durable_core import Cancelled, Finished, Retry
from durable_flow import workflow
from durable_flow.inbox import Inbox
from durable_flow.limit import Limit
from durable_flow.runtime import revive

STOCK, CUSTOMER = Limit("stock", at_once=1), Limit("customer", at_once=1)


@pytest.fixture(params=["signal", "message", "sleep"])
def deploy_during_cleanup(request, shop):
    """Cancels a rental, adds a step at some place, and lets the cleanup's wait end."""

    def version(place, is_patched):
        async def audit(run, here):
            if here == place and (not is_patched or await run.patched("with audit")):
                await run.step("audit", shop.note, "audit")

        @workflow
        async def rental(run):
            await run.step("rent", shop.note, "rent")
            await audit(run, "above")
            try:
                await audit(run, "try")
                await run.awaiting("done", bool)
            finally:
                if request.param == "signal":
                    await run.awaiting("drained", bool)
                elif request.param == "message":
                    await run.receive("drained", bool, after=None)
                else:
                    await run.sleep("drained", HOUR)
                await audit(run, "finally")
                await run.step("give back", shop.note, "give back")

        return rental

    async def deploy(place, *, is_patched, key=1):
        old = version(None, False)
        await old.start(shop.store, key)
        await shop.settle(old)
        await old.cancel(shop.store, key)
        await shop.settle(old)
        if request.param == "signal":
            await old.signal(shop.store, key, "drained", True)
        elif request.param == "message":
            await old.send(shop.store, key, True)
        await shop.settle(version(place, is_patched), HOUR)
        return await old.result(shop.store, key)

    deploy.version = version
    return deploy


@pytest.mark.parametrize("deploy_during_cleanup", ["signal", "message"], indirect=True)
@pytest.mark.parametrize("is_patched", [False, True])
async def test_a_deploy_does_not_end_a_waiting_cleanup(shop, deploy_during_cleanup, is_patched):
    """RUN-ADDED-CLEANUP"""
    refused = await deploy_during_cleanup("above", is_patched=is_patched)
    assert not refused.cancelled
    assert "inside the `try`" in refused.reason
    await revive(shop.store, "rental/1")
    await shop.settle(deploy_during_cleanup.version("try", True))
    assert shop.log == ["rent", "give back"]


async def test_twin_a_patched_call_inside_the_try_keeps_the_cleanup(
    shop, deploy_during_cleanup, caplog
):
    """RUN-ADDED-CLEANUP"""
    assert (await deploy_during_cleanup("try", is_patched=True)).cancelled
    assert (shop.log, caplog.messages) == (["rent", "give back"], [])


async def test_twin_a_patch_extends_a_waiting_cleanup(shop, deploy_during_cleanup, caplog):
    assert (await deploy_during_cleanup("finally", is_patched=True)).cancelled
    assert (shop.log, caplog.messages) == (["rent", "audit", "give back"], [])


async def test_a_failed_cleanup_is_repaired_in_its_function_and_not_by_a_patch(shop):
    """RUN-PATCHED-BEGUN"""
    is_deployed = False

    async def old_bank() -> None:
        if not is_deployed:
            raise ConnectionError("closed")
        await shop.note("refund")

    @workflow
    async def rental(run):
        has_new_bank = is_deployed and await run.patched("new bank")
        try:
            await run.awaiting("done", bool)
        except Cancelled:
            if has_new_bank:
                await run.step("transfer", shop.note, "transfer")
            else:
                await run.step("refund", old_bank)
            raise

    await rental.start(shop.store, 1)
    await shop.settle(rental)
    await rental.cancel(shop.store, 1)
    await shop.settle(rental, retry=Retry(attempts=1))
    is_deployed = True
    await revive(shop.store, rental.id(1))
    await shop.settle(rental)
    assert shop.log == ["refund"]


async def count_stock() -> None: ...


async def reserve(run, name="stock"):
    async with run.hold(name, STOCK):
        await run.step("count", count_stock)
        await run.awaiting("paid", bool)


async def with_outer_hold(run):
    async with run.hold("customer", CUSTOMER):
        await reserve(run)


async def with_patched_outer_hold(run):
    await (with_outer_hold(run) if await run.patched("outer") else reserve(run))


async def with_patched_name(run):
    await reserve(run, "shelf" if await run.patched("renamed") else "stock")


async def with_holds_in_branches(run):
    async def check():
        async with run.hold("customer", CUSTOMER):
            await run.step("check", count_stock)

    await asyncio.gather(check(), reserve(run))


async def pay_two_orders(shop, old, new):
    for key, function in enumerate([old, new]):
        order = workflow(function, name="order")
        await order.start(shop.store, key)
        await shop.settle(order)
    for key in range(2):
        await order.signal(shop.store, key, "paid", True)
        await shop.settle(order)
    return [await order.result(shop.store, key) for key in range(2)]


async def test_a_deadlock_of_a_forced_outer_hold_is_logged_and_a_patch_ends_it(shop, caplog):
    """RUN-HOLD-ADDED"""
    assert await pay_two_orders(shop, reserve, with_outer_hold) == [None, None]
    assert "'order/0' is held at 'stock'" in caplog.text
    caplog.clear()
    await revive(shop.store, "order/0", force=True)
    await shop.settle(workflow(with_outer_hold, name="order"))
    [warning] = caplog.messages
    assert warning.startswith("order/0: keeps the slot of 'stock'")
    await shop.store.scheduler.make_due("order/0")
    await shop.settle(workflow(with_patched_outer_hold, name="order"))
    assert await shop.result("order/0") == await shop.result("order/1") == Finished(None)


@pytest.mark.parametrize("new", [with_patched_outer_hold, with_patched_name])
async def test_twin_a_patched_change_of_holds_is_quiet(shop, new, caplog):
    assert await pay_two_orders(shop, reserve, new) == [Finished(None)] * 2
    assert not caplog.messages


@pytest.mark.parametrize("function", [with_outer_hold, with_holds_in_branches])
async def test_twin_two_holds_without_a_deploy_are_quiet(shop, function, caplog):
    assert await pay_two_orders(shop, function, function) == [Finished(None)] * 2
    assert not caplog.messages


@pytest.mark.parametrize(("is_patched", "end"), [(False, None), (True, Finished("live"))])
async def test_an_added_read_does_not_repeat_a_check(shop, is_patched, end):
    is_deployed = False

    @workflow
    async def rollout(run):
        stops = []
        inbox = Inbox(run, "stops", str, stops.append)
        if is_deployed and (not is_patched or await run.patched("early stop")):
            await inbox.read()
        await run.step("start new", shop.note, "start new")
        await inbox.read()
        if stops:
            return "stopped"
        await run.step("remove old", shop.note, "remove old")
        await run.sleep("drain", HOUR)
        return "live"

    await rollout.start(shop.store, 1)
    await shop.settle(rollout)
    is_deployed = True
    await rollout.send(shop.store, 1, "stop")
    await shop.settle(rollout, HOUR)
    assert await rollout.result(shop.store, 1) == end


async def test_a_patched_removal_lets_the_next_step_fail_into_its_handler(shop):
    is_deployed = False

    async def ship() -> None:
        raise OSError("no carrier")

    @workflow
    async def order(run):
        if not is_deployed or not await run.patched("no wrapping"):
            await run.step("wrap", shop.note, "wrap")
        await run.sleep("pack", HOUR)
        try:
            await run.step("ship", ship)
        except OSError:
            await run.step("refund", shop.note, "refund")

    await order.start(shop.store, 1)
    await shop.settle(order)
    is_deployed = True
    await shop.settle(order, HOUR)
    assert shop.log == ["wrap", "refund"]
