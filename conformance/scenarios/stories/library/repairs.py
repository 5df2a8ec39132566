"""What Troubleshooting, the errors and the console advise for one workflow that cannot go on."""

import asyncio
from datetime import timedelta

from conformance.scenarios.stories.library.shared import NEVER_TWICE, ONCE, room, shipment
from conformance.scenarios.stories.stage import (
    CANCELLED,
    FAILED,
    Stage,
)
from conformance.scenarios.stories.story import (
    ANY_STORE,
    EVERY_SETUP,
    ONE_STORE,
    Setup,
    recovery,
    served,
    story,
)
from conformance.scenarios.stories.world import beat, do, hang_while_down, world
from durable_console._service.actions import operations
from durable_core import Cancelled, GiveUp, Retry, StepFailed
from durable_flow import workflow
from durable_flow.fork import fork
from durable_flow.runtime import Run, cancel, delete, revive, start, status


async def fail_shipment(stage: Stage) -> None:
    world.outage("ship")
    await shipment.start(stage.store, 1, False, queue=world.child_queue)
    await stage.ends("shipment/1", FAILED)
    world.repair()


@recovery(EVERY_SETUP)
async def revive_failed_workflow(stage: Stage):
    await fail_shipment(stage)
    await revive(stage.store, "shipment/1")
    await stage.ends("shipment/1", "shipped")
    stage.happened("ship", 2)


@recovery(EVERY_SETUP)
async def fork_failed_workflow(stage: Stage):
    await fail_shipment(stage)
    await fork(stage.store, "shipment/1", "shipment/2", before="ship")
    await stage.ends("shipment/2", "shipped")


@recovery(ANY_STORE)
async def delete_and_start_with_an_input(stage: Stage):
    await start(stage.store, "shipment/1")
    await beat()
    await delete(stage.store, "shipment/1")
    await shipment.start(stage.store, 1, False)
    await stage.ends("shipment/1", "shipped")


@served
@workflow
async def checkout(run: Run) -> str:
    async def invoice() -> None:
        await run.sleep("due", timedelta(seconds=0.5))
        await run.step("invoice", do, "invoice")

    shipping = run.step("ship", do, "ship", retry=ONCE)
    for outcome in await asyncio.gather(shipping, invoice(), return_exceptions=True):
        if isinstance(outcome, BaseException):
            raise outcome
    return "shipped"


@recovery((Setup.PLAIN, Setup.SPLIT))
async def revive_failure_that_has_waited(stage: Stage):
    """Nothing shows that "invoice" is no refund, so the retry has to be forced."""
    with stage.arranging():
        world.outage("ship")
        await checkout.start(stage.store, 1)
        await beat()
    await stage.ends("checkout/1", FAILED)
    stage.happened_at_most("ship", 1)
    world.repair()
    await revive(stage.store, "checkout/1", force=True)
    await stage.ends("checkout/1", "shipped")


@served
@workflow
async def prepaid_checkout(run: Run) -> str:
    try:
        return await run.child("checkout", "checkout/1", returns=str)
    except StepFailed as failed:
        raise GiveUp("not shipped") from failed
    except Cancelled:
        await run.step("refund", do, "refund")
        raise


@recovery((Setup.PLAIN, Setup.SPLIT))
async def cancel_failure_that_has_waited(stage: Stage):
    with stage.arranging():
        world.outage("ship")
        await prepaid_checkout.start(stage.store, 1)
        await beat()
    await stage.ends("prepaid_checkout/1", FAILED)
    await cancel(stage.store, "prepaid_checkout/1")
    await stage.ends("prepaid_checkout/1", CANCELLED)
    stage.happened("refund", 1)
    stage.happened_at_most("ship", 1)


# `AttemptLost` and `OutcomeUnknown`


@served
@workflow
async def transfer(run: Run) -> str:
    return await run.step("send", hang_while_down, "send", retry=NEVER_TWICE)


@served
@workflow
async def wire(run: Run) -> str:
    return await run.step("send", hang_while_down, "send", at_most_once=True)


async def cut_off(stage: Stage, payment) -> None:
    with stage.arranging():
        world.outage("send")
        await payment.start(stage.store, 1)
        await stage.happens("send")
        world.repair()
    await stage.deploy()
    await stage.ends(payment.id(1), FAILED)
    stage.happened_at_most("send", 1)


async def is_sent_once_more(stage: Stage, payment: str) -> None:
    await stage.all_end()
    if not stage.has_crashed:  # which may cut off this attempt too
        await stage.ends(payment, "send")
    stage.happened_at_most("send", 2)


async def supply_and_revive(stage: Stage, payment: str) -> None:
    await stage.store.checkpointer.supply(payment, "send", "by hand")
    await revive(stage.store, payment)
    await stage.ends(payment, "by hand")
    stage.happened_at_most("send", 1)


@recovery(ANY_STORE)
async def revive_lost_attempt(stage: Stage):
    await cut_off(stage, transfer)
    await revive(stage.store, "transfer/1", force=True)
    await is_sent_once_more(stage, "transfer/1")


@recovery(ANY_STORE)
async def supply_lost_attempt(stage: Stage):
    await cut_off(stage, transfer)
    await supply_and_revive(stage, "transfer/1")


@recovery(ANY_STORE)
async def fork_before_unknown_outcome(stage: Stage):
    await cut_off(stage, wire)
    await fork(stage.store, "wire/1", "wire/2", before="send")
    await is_sent_once_more(stage, "wire/2")


@recovery(ANY_STORE)
async def supply_unknown_outcome(stage: Stage):
    await cut_off(stage, wire)
    await supply_and_revive(stage, "wire/1")


# A cleanup that fails


@recovery((*ANY_STORE, Setup.DEF))
async def revive_cleanup(stage: Stage):
    world.outage("release")
    await room.start(stage.store, 1)
    await stage.happens("book")
    await cancel(stage.store, "room/1")
    await stage.ends("room/1", FAILED)
    attempts = world.done.count("release")  # a slow `cancel` revives the failed cleanup too
    world.repair()
    await revive(stage.store, "room/1")
    await stage.ends("room/1", CANCELLED)
    stage.happened("release", attempts + 1)


@served
@workflow
async def deposit(run: Run) -> None:
    try:
        await run.awaiting("go", bool)
    except Cancelled:
        await run.step("refund", do, "refund", retry=NEVER_TWICE)
        raise


@story(ANY_STORE)
async def cancel_beside_a_refund_that_must_not_repeat(stage: Stage):
    world.outage("refund")
    await deposit.start(stage.store, 1)
    await stage.suspends("deposit/1")
    await cancel(stage.store, "deposit/1")
    await stage.all_end()
    stage.happened_at_most("refund", 1)


@served
@workflow
async def delivery(run: Run) -> None:
    try:
        try:
            await run.step("ship", do, "ship", retry=ONCE)
        except StepFailed:
            await run.step("post", do, "post", retry=Retry(first=timedelta(minutes=10)))
    except Cancelled:
        await run.step("refund", do, "refund")
        raise


@recovery(ANY_STORE)
async def give_up_a_fallback(stage: Stage):
    world.outage("ship", "post")
    await delivery.start(stage.store, 1)
    await stage.happens("post")
    await cancel(stage.store, "delivery/1")
    await beat()
    await cancel(stage.store, "delivery/1", give_up="post")
    await stage.ends("delivery/1", CANCELLED)
    stage.happened("refund", 1)


@recovery((*ONE_STORE, Setup.QUEUES))
async def retry_in_the_console_during_a_backoff(stage: Stage):
    world.outage("ship", "post")
    await delivery.start(stage.store, 1, queue=world.child_queue)
    await stage.becomes("delivery/1", "retrying")
    world.repair()
    await operations.retry(stage.store, await status(stage.store, "delivery/1"))
    await stage.ends("delivery/1", None)
