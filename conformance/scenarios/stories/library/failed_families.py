"""An operator cancels a family in which a child has failed."""

import asyncio

from conformance.scenarios.stories.library.revivals import payout
from conformance.scenarios.stories.library.shared import ONCE, arrange_failure
from conformance.scenarios.stories.stage import CANCELLED, FAILED, Stage
from conformance.scenarios.stories.story import ANY_STORE, ONE_STORE, recovery, served
from conformance.scenarios.stories.world import beat, do, do_until_released, world
from durable_core import Cancelled
from durable_flow import workflow
from durable_flow.runtime import Run, cancel, revive, signal

# The child of a cleanup


@served
@workflow
async def membership(run: Run) -> None:
    try:
        await run.awaiting("go", bool)
    except Cancelled:
        await run.child("pay back", payout, 1, False)
        raise


async def arrange_failed_cleanup(stage: Stage) -> None:
    with stage.arranging():
        world.outage("check")
        await membership.start(stage.store, 1)
        await stage.suspends("membership/1")
        await cancel(stage.store, "membership/1")
        await stage.ends("membership/1", FAILED)
        await stage.all_end()


@recovery(ANY_STORE)
async def give_up_the_child_of_a_cleanup(stage: Stage):
    await arrange_failed_cleanup(stage)
    await cancel(stage.store, "membership/1", give_up="pay back")
    await stage.ends("membership/1", CANCELLED)
    await stage.all_end()
    stage.happened_at_most("check", 1)


@recovery(ANY_STORE)
async def cancel_again_after_a_counted_step_has_failed(stage: Stage):
    await arrange_failed_cleanup(stage)
    with stage.arranging():
        world.outage("pay")
        await revive(stage.store, "payout/1", force=True)
        await stage.ends("payout/1", FAILED)
        await stage.all_end()
    await cancel(stage.store, "membership/1")
    await stage.all_end()
    stage.happened_at_most("pay", 1)


# A descendant that is running


@served
@workflow
async def crate(run: Run, item: str) -> None:
    if item == "late":
        await run.awaiting("go", bool)
    await run.step("load", do_until_released, f"load {item}", retry=ONCE)


@served
@workflow
async def freight(run: Run) -> None:
    async with asyncio.TaskGroup() as group:
        for item in "early", "late":
            group.create_task(run.child(item, crate, item, item))


@served
@workflow
async def sale(run: Run, is_large: bool) -> str:
    try:
        if is_large:
            await run.child("deliver", freight, 1)
        else:
            await run.child("deliver", crate, "early", "early")
    except Cancelled:
        await run.step("refund", do, "refund")
        raise
    return "sold"


async def cancel_during_a_step(stage: Stage) -> None:
    await cancel(stage.store, "sale/1")
    await beat(5)  # time for a cleanup that does not wait
    world.released.set()


async def arrange_failed_freight(stage: Stage, *down: str) -> None:
    """The early crate fails the family, and then the late one begins to load."""
    with stage.arranging():
        world.outage("load early", *down)
        await sale.start(stage.store, 1, True)
        await stage.ends("sale/1", FAILED)
        await stage.suspends("crate/late")
        await signal(stage.store, "crate/late", "go", True)
        await stage.happens("load late")


async def refunds_last(stage: Stage) -> None:
    await stage.ends("sale/1", CANCELLED)
    await stage.all_end()
    stage.require(world.done[-1] == "refund", "the refund is not the last step")


@recovery(ONE_STORE)
async def cancel_parent_while_its_revived_child_runs(stage: Stage):
    await arrange_failure(stage, sale, False, at="load early")
    with stage.arranging():
        await revive(stage.store, "sale/1")
        await stage.happens("load early", 2)
    await cancel_during_a_step(stage)
    await stage.all_end()
    if stage.has_crashed and "refund" in world.done:  # the child's step was lost
        await refunds_last(stage)
    else:
        await stage.ends("sale/1", "sold")


@recovery(ONE_STORE)
async def cancel_root_while_a_grandchild_runs(stage: Stage):
    await arrange_failed_freight(stage)
    await cancel_during_a_step(stage)
    await refunds_last(stage)


@recovery(ONE_STORE)
async def cancel_root_while_a_revived_grandchild_runs(stage: Stage):
    await arrange_failed_freight(stage, "load late")
    with stage.arranging():
        await stage.all_end()
        world.repair()
        await revive(stage.store, "crate/early", force=True)
        await stage.happens("load early", 2)
    await cancel_during_a_step(stage)
    await refunds_last(stage)


# A child that fails after its cancellation


@served
@workflow
async def locker(run: Run) -> None:
    await run.step("lock", do, "lock", retry=ONCE)
    try:
        await run.step("fill", do_until_released, "fill")
    finally:
        await run.step("unlock", do, "unlock", retry=ONCE)


@served
@workflow
async def loan(run: Run) -> None:
    try:
        await run.awaiting("bought", bool)
    except Cancelled:
        await run.step("remind", do, "remind")
        await run.awaiting("returned", bool)
        raise


@served
@workflow
async def rental(run: Run) -> None:
    await asyncio.gather(run.child("store", locker, 1), run.child("lend", loan, 1))


@recovery(ONE_STORE)
async def cleanup_of_a_child_fails_while_another_waits(stage: Stage):
    with stage.arranging():
        world.outage("lock")
        await rental.start(stage.store, 1)
        await stage.ends("rental/1", FAILED)
        await stage.suspends("loan/1")
        world.outage("unlock")
        await revive(stage.store, "rental/1")
        await stage.happens("fill")
    await cancel(stage.store, "rental/1")
    await stage.happens("remind")
    world.released.set()
    await stage.ends("locker/1", FAILED, CANCELLED)
    await beat(5)  # time for a loop
    stage.happened_at_most("unlock", 2)
    await stage.suspends("loan/1")
    await signal(stage.store, "loan/1", "returned", True)
    await stage.ends("rental/1", CANCELLED)
