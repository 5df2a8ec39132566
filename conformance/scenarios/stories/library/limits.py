"""A slot of a hold or a limit passes from one workflow to the next."""

import asyncio
from contextlib import suppress

from conformance.scenarios.stories.library.shared import (
    ONCE,
    shipment,
)
from conformance.scenarios.stories.stage import (
    FAILED,
    Stage,
)
from conformance.scenarios.stories.story import (
    ANY_STORE,
    EVERY_SETUP,
    ONE_STORE,
    Setup,
    def_version_of,
    recovery,
    served,
    story,
)
from conformance.scenarios.stories.world import beat, do, do_slowly, world
from durable_core import NotAsked
from durable_flow import workflow
from durable_flow.blocking import BlockingRun
from durable_flow.limit import Limit
from durable_flow.runtime import Run, cancel, delete, revive, signal

LOCK = Limit("lock", at_once=1)
SETUPS = *ANY_STORE, Setup.DEF


@served
@workflow
async def holder(run: Run, name: str) -> str:
    return await work_in_hold(run, name, LOCK)


async def work_in_hold(run: Run, name: str, limit: Limit) -> str:
    async with run.hold("lock", limit):
        await run.step("enter", do, f"{name} enters")
        if name == "a":
            await run.awaiting("go", bool)
        await run.step("leave", do, f"{name} leaves", retry=ONCE)
    return name


@def_version_of(holder)
def def_holder(run: BlockingRun, name: str) -> str:
    with run.hold("lock", LOCK):
        run.step("enter", do, f"{name} enters")
        if name == "a":
            run.awaiting("go", bool)
        run.step("leave", do, f"{name} leaves", retry=ONCE)
    return name


async def queue_b_behind_a(stage: Stage) -> None:
    await holder.start(stage.store, "a", "a")
    await stage.happens("a enters")
    await holder.start(stage.store, "b", "b", queue=world.child_queue)
    await beat()
    stage.happened("b enters", 0)


@story(EVERY_SETUP)
async def hold_at_release(stage: Stage):
    await queue_b_behind_a(stage)
    await signal(stage.store, "holder/a", "go", True)
    await stage.ends("holder/b", "b")
    stage.require(world.done.index("a leaves") < world.done.index("b enters"), "two have the lock")


@recovery(SETUPS)
async def cancel_holder(stage: Stage):
    await queue_b_behind_a(stage)
    await cancel(stage.store, "holder/a")
    await stage.ends("holder/b", "b")


@workflow(name="holder")
async def holder_of_a_higher_limit(run: Run, name: str) -> str:
    return await work_in_hold(run, name, Limit("lock", at_once=2))


@recovery(ONE_STORE)
async def raise_the_limit(stage: Stage):
    with stage.arranging():
        await queue_b_behind_a(stage)
    await stage.deploy(holder_of_a_higher_limit)
    await stage.store.scheduler.make_due("holder/b")  # `durable wake`: a deploy wakes no waiter
    await stage.ends("holder/b", "b")
    await signal(stage.store, "holder/a", "go", True)


@story(SETUPS)
async def delete_holder(stage: Stage):
    await queue_b_behind_a(stage)
    await delete(stage.store, "holder/a")
    await stage.ends("holder/b", "b")


@story(ONE_STORE)
async def cancel_next_in_line(stage: Stage):
    async def cancel_b() -> None:
        with suppress(NotAsked):  # it has had its turn
            await cancel(stage.store, "holder/b")

    with stage.arranging():
        await queue_b_behind_a(stage)
        await holder.start(stage.store, "c", "c")
        await beat()
    await asyncio.gather(cancel_b(), signal(stage.store, "holder/a", "go", True))
    await stage.ends("holder/c", "c")


@recovery(SETUPS)
async def revive_holder(stage: Stage):
    world.outage("a leaves")
    with stage.arranging():
        await queue_b_behind_a(stage)
    await signal(stage.store, "holder/a", "go", True)
    await stage.ends("holder/a", FAILED)
    world.repair()
    await revive(stage.store, "holder/a")
    await stage.ends("holder/a", "a")
    await stage.ends("holder/b", "b")


@served
@workflow
async def locked_order(run: Run) -> str:
    async with run.hold("lock", LOCK):
        return await run.child("deliver", shipment, 1, False, queue=world.child_queue)


@recovery((*ANY_STORE, Setup.QUEUES))
async def revive_parent_in_a_hold(stage: Stage):
    world.outage("ship")
    await locked_order.start(stage.store, 1)
    await stage.happens("ship")
    await holder.start(stage.store, "b", "b")
    await stage.ends("locked_order/1", FAILED)
    await stage.ends("holder/b", "b")
    world.repair()
    await revive(stage.store, "locked_order/1")
    await stage.ends("locked_order/1", "shipped")


@served
@workflow
async def limited(run: Run, name: str) -> str:
    await run.step("work", do_slowly, name, limit=LOCK, retry=ONCE)
    return name


@story(ANY_STORE)
async def limit_at_release(stage: Stage):
    for name in "ab":
        await limited.start(stage.store, name, name)
    for name in "ab":
        await stage.ends(limited.id(name), name)
    first, second, *_ = world.done
    stage.require(stage.has_crashed or second == f"{first} ends", "two have the slot")
