"""`result_of` beside each way in which the awaited workflow can end."""

import asyncio
from functools import partial

from conformance.scenarios.stories.library.shared import (
    room,
    shipment,
)
from conformance.scenarios.stories.limitations import deletion_misses
from conformance.scenarios.stories.stage import (
    CANCELLED,
    FAILED,
    Stage,
    summary,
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
from conformance.scenarios.stories.world import after, beat, do, world
from durable_flow import workflow
from durable_flow.blocking import BlockingRun
from durable_flow.runtime import Run, cancel, delete, revive, signal
from durable_flow.waiting import result_of


@served
@workflow
async def watcher(run: Run, awaited: str) -> str:
    return summary(await result_of(run, "end", awaited, str))


@def_version_of(watcher)
def def_watcher(run: BlockingRun, awaited: str) -> str:
    return summary(run.call(result_of, "end", awaited, str))


async def watch_beside(stage: Stage, action, expected: str) -> None:
    """One waiter begins before an action on the room, and one after it."""
    with stage.arranging():
        await room.start(stage.store, 1, queue=world.child_queue)
        await beat()
    await asyncio.gather(
        watcher.start(stage.store, 1, "room/1"),
        after(0.5, action),
        after(1, partial(watcher.start, stage.store, 2, "room/1")),
    )
    await stage.ends("watcher/1", expected)
    await stage.ends("watcher/2", expected)


@story(EVERY_SETUP)
async def result_of_beside_finish(stage: Stage):
    await watch_beside(stage, partial(signal, stage.store, "room/1", "go", True), "booked")


@story(EVERY_SETUP)
async def result_of_beside_cancel(stage: Stage):
    await watch_beside(stage, partial(cancel, stage.store, "room/1"), CANCELLED)


@story(EVERY_SETUP, excuses=(deletion_misses("room/1", "append"),))
async def result_of_beside_delete(stage: Stage):
    await watch_beside(stage, partial(delete, stage.store, "room/1"), FAILED)


@story(EVERY_SETUP)
async def result_of_beside_failure(stage: Stage):
    world.outage("ship")
    await shipment.start(stage.store, 1, False, queue=world.child_queue)
    await beat()
    await watcher.start(stage.store, 1, "shipment/1")
    await stage.ends("watcher/1", FAILED)


@recovery(EVERY_SETUP)
async def result_of_revived_workflow(stage: Stage):
    world.outage("ship")
    await shipment.start(stage.store, 1, True, queue=world.child_queue)
    await stage.ends("shipment/1", FAILED)
    world.repair()
    await revive(stage.store, "shipment/1")
    await watcher.start(stage.store, 1, "shipment/1")
    await beat(10)
    await signal(stage.store, "shipment/1", "go", True)
    await stage.ends("watcher/1", "shipped")


@served
@workflow
async def patient_watcher(run: Run) -> str:
    first = await result_of(run, "end", "shipment/1", str)
    await run.step("note", do, summary(first))
    await run.awaiting("revived", bool)
    return summary(await result_of(run, "end 2", "shipment/1", str))


@recovery(ONE_STORE)
async def wait_again_under_another_name(stage: Stage):
    world.outage("ship")
    await shipment.start(stage.store, 1, False)
    await patient_watcher.start(stage.store, 1)
    await stage.happens(FAILED)
    await stage.ends("shipment/1", FAILED)
    world.repair()
    await revive(stage.store, "shipment/1")
    await signal(stage.store, "patient_watcher/1", "revived", True)
    await stage.ends("patient_watcher/1", "shipped")


@served
@workflow
async def rival(run: Run, other: str) -> str:
    await run.awaiting("go", bool)
    return f"the other is {summary(await result_of(run, 'end', other, str))}"


@recovery(ANY_STORE)
async def cancel_one_of_a_deadlock(stage: Stage):
    with stage.arranging():
        await rival.start(stage.store, 1, "rival/2")
        await rival.start(stage.store, 2, "rival/1")
    for key in 1, 2:
        await rival.signal(stage.store, key, "go", True)
    await beat()
    await cancel(stage.store, "rival/1")
    await stage.ends("rival/2", "the other is cancelled")
