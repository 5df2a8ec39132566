"""An operator revives a parent whose child has failed, or the child, or both."""

import asyncio

from conformance.scenarios.stories.library.shared import (
    NEVER_TWICE,
    ONCE,
    arrange_failure,
    order,
)
from conformance.scenarios.stories.limitations import deletion_misses
from conformance.scenarios.stories.stage import (
    CANCELLED,
    FAILED,
    Stage,
)
from conformance.scenarios.stories.story import (
    ANY_STORE,
    EVERY_SETUP,
    ONE_STORE,
    def_version_of,
    recovery,
    served,
    story,
)
from conformance.scenarios.stories.world import beat, do, world
from durable_flow import workflow
from durable_flow.blocking import BlockingRun
from durable_flow.runtime import Run, cancel, delete, revive, signal


@recovery(EVERY_SETUP)
async def revive_parent(stage: Stage):
    await arrange_failure(stage, order, False, at="ship")
    await revive(stage.store, "order/1")
    await stage.ends_promptly("order/1", "shipped")
    stage.happened("ship", 2)


@recovery(EVERY_SETUP)
async def revive_parent_as_soon_as_it_fails(stage: Stage):
    world.outage("ship")
    await order.start(stage.store, 1, False)
    await stage.ends("order/1", FAILED)
    world.repair()
    await revive(stage.store, "order/1")
    await stage.ends("order/1", "shipped")


@recovery(EVERY_SETUP)
async def revive_child_then_parent(stage: Stage):
    await arrange_failure(stage, order, False, at="ship")
    await revive(stage.store, "shipment/1", force=True)
    await beat()
    await revive(stage.store, "order/1")
    await stage.ends("order/1", "shipped")
    stage.happened("ship", 2)


@recovery(EVERY_SETUP)
async def revive_all_that_failed(stage: Stage):
    await arrange_failure(stage, order, False, at="ship")
    child = revive(stage.store, "shipment/1", force=True)
    await asyncio.gather(revive(stage.store, "order/1"), child)
    await stage.ends("order/1", "shipped")
    stage.happened("ship", 2)


@recovery(EVERY_SETUP)
async def revive_parent_twice(stage: Stage):
    await arrange_failure(stage, order, False, at="ship")
    world.outage("ship")
    await revive(stage.store, "order/1")
    await stage.ends("order/1", FAILED)
    stage.happened("ship", 2)
    world.repair()
    await revive(stage.store, "order/1")
    await stage.ends("order/1", "shipped")
    stage.happened("ship", 3)


@recovery(EVERY_SETUP)
async def revived_child_ends_later(stage: Stage):
    await arrange_failure(stage, order, True, at="ship")
    await revive(stage.store, "order/1")
    await beat(10)
    await signal(stage.store, "shipment/1", "go", True)
    await stage.ends("order/1", "shipped")


@recovery(ANY_STORE)
async def supply_step_of_child(stage: Stage):
    await arrange_failure(stage, order, False, at="ship")
    await stage.store.checkpointer.supply("shipment/1", "ship", "by hand")
    await revive(stage.store, "order/1")
    await stage.ends("order/1", "shipped")
    stage.happened_at_most("ship", 1)


async def revive_order_that_waits(stage: Stage) -> None:
    await arrange_failure(stage, order, True, at="ship")
    await revive(stage.store, "order/1")
    await beat()


@recovery(EVERY_SETUP, excuses=(deletion_misses("shipment/1", "supply"),))
async def delete_revived_child(stage: Stage):
    await revive_order_that_waits(stage)
    await delete(stage.store, "shipment/1")
    await stage.ends("order/1", FAILED)


@recovery(EVERY_SETUP)
async def cancel_revived_child(stage: Stage):
    await revive_order_that_waits(stage)
    await cancel(stage.store, "shipment/1")
    await stage.ends("shipment/1", CANCELLED)
    await stage.ends("order/1", FAILED)


@recovery(EVERY_SETUP)
async def cancel_revived_parent(stage: Stage):
    await revive_order_that_waits(stage)
    await cancel(stage.store, "order/1")
    await stage.ends("order/1", CANCELLED)


@served
@workflow
async def basket(run: Run) -> str:
    return await run.child("order", order, 1, False)


@recovery(EVERY_SETUP)
async def revive_grandparent(stage: Stage):
    await arrange_failure(stage, basket, at="ship")
    await revive(stage.store, "basket/1")
    await stage.ends("basket/1", "shipped")
    stage.happened("ship", 2)


# A payment with `count_lost` begins once, and once more for each revival after its failure.


@served
@workflow
async def payout(run: Run, waits: bool) -> str:
    await run.step("check", do, "check", retry=ONCE)
    if waits:
        await run.awaiting("go", bool)
    return await run.step("pay", do, "pay", retry=NEVER_TWICE)


@served
@workflow
async def payroll(run: Run, waits: bool) -> str:
    return await run.child("payout", payout, 1, waits, queue=world.child_queue)


@def_version_of(payroll)
def def_payroll(run: BlockingRun, waits: bool) -> str:
    return run.child("payout", payout, 1, waits, queue=world.child_queue)


@recovery(EVERY_SETUP)
async def each_revival_pays_once(stage: Stage):
    await arrange_failure(stage, payroll, False, at="pay")
    world.outage("pay")
    for payments in 2, 3:
        await revive(stage.store, "payroll/1", force=stage.has_crashed)  # for a lost attempt
        await stage.ends("payroll/1", FAILED)
        stage.happened_at_most("pay", payments)
    if not stage.has_crashed:  # a lost attempt counts too
        stage.happened("pay", 3)


@recovery(EVERY_SETUP)
async def payment_fails_after_both_were_revived(stage: Stage):
    await arrange_failure(stage, payroll, True, at="check")
    world.outage("pay")
    await revive(stage.store, "payout/1", force=True)
    await revive(stage.store, "payroll/1")
    await signal(stage.store, "payout/1", "go", True)
    await stage.ends("payroll/1", FAILED)
    await stage.all_end()
    stage.happened_at_most("pay", 1)


@story(ONE_STORE)
async def payment_fails_after_the_stores_own_revive(stage: Stage):
    """That method leaves no request, so the revival dates from the parent's turn."""
    await arrange_failure(stage, payroll, True, at="check")
    world.outage("pay")
    with stage.arranging():  # without a request, a crash could use up the retry of a child
        await stage.store.revive("payout/1")
        await stage.suspends("payout/1")
    await stage.store.revive("payroll/1")
    await stage.suspends("payroll/1")
    await signal(stage.store, "payout/1", "go", True)
    await stage.ends("payroll/1", FAILED)
    stage.happened_at_most("pay", 1)


@recovery(EVERY_SETUP)
async def cancel_parent_of_failed_payment(stage: Stage):
    await arrange_failure(stage, payroll, False, at="pay")
    await cancel(stage.store, "payroll/1")
    await stage.ends("payroll/1", CANCELLED)
    await stage.all_end()
    stage.happened_at_most("pay", 1)


@served
@workflow
async def audited_payroll(run: Run) -> str:
    async def audit() -> None:
        await run.awaiting("audit", bool)
        await run.step("check books", do, "check books", retry=ONCE)

    paid, _ = await asyncio.gather(run.child("payout", payout, 1, True), audit())
    return paid


@recovery(ANY_STORE)
async def both_fail_after_a_revival(stage: Stage):
    await arrange_failure(stage, audited_payroll, at="check")
    with stage.arranging():
        world.outage("check books", "pay")
        for failed in "payout/1", "audited_payroll/1":
            await revive(stage.store, failed, force=failed == "payout/1")
            await stage.suspends(failed)
        await signal(stage.store, "audited_payroll/1", "audit", True)
        await stage.ends("audited_payroll/1", FAILED)
    await signal(stage.store, "payout/1", "go", True)
    await stage.ends("payout/1", FAILED)
    world.repair()
    await revive(stage.store, "audited_payroll/1", force=stage.has_crashed)
    await stage.all_end()
    stage.happened_at_most("pay", 2)
    if not stage.has_crashed:
        await stage.ends("audited_payroll/1", "pay")
