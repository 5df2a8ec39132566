"""`run.children`, which puts groups between the parent and over 50 children."""

from conformance.scenarios.stories.library.shared import ONCE
from conformance.scenarios.stories.stage import CANCELLED, FAILED, Stage
from conformance.scenarios.stories.story import (
    ANY_STORE,
    EVERY_SETUP,
    Setup,
    def_version_of,
    recovery,
    served,
    story,
)
from conformance.scenarios.stories.world import beat, do, world
from durable_flow import workflow
from durable_flow.blocking import BlockingRun
from durable_flow.runtime import Run, cancel, revive

MANY = 51


@served
@workflow
async def parcel(run: Run, number: int) -> int:
    await run.step("ship", do, f"ship {number}", retry=ONCE)
    return number


@served
@workflow
async def batch(run: Run, size: int) -> list[int]:
    return await run.children("parcel", parcel, range(size), at_once=size, queue=world.child_queue)


@def_version_of(batch)
def def_batch(run: BlockingRun, size: int) -> list[int]:
    return run.children("parcel", parcel, range(size), at_once=size, queue=world.child_queue)


async def fail_and_revive(stage: Stage, size: int) -> None:
    world.outage("ship 1")
    await batch.start(stage.store, 1, size)
    await stage.ends("batch/1", FAILED)
    world.repair()
    await revive(stage.store, "batch/1")
    await stage.ends("batch/1", list(range(size)))
    for number in range(size):
        stage.happened(f"ship {number}", 2 if number == 1 else 1)


@recovery(EVERY_SETUP)
async def revive_parent_of_children(stage: Stage):
    await fail_and_revive(stage, 2)


@recovery((Setup.CACHED,), is_repetitive=True)
async def revive_parent_of_groups(stage: Stage):
    await fail_and_revive(stage, MANY)


@served
@workflow
async def seat(run: Run, number: int) -> bool:
    return await run.awaiting("go", bool)


@served
@workflow
async def coach(run: Run) -> None:
    await run.children("seat", seat, range(MANY), at_once=2, queue=world.child_queue)


@story((*ANY_STORE, Setup.QUEUES))
async def cancel_parent_of_groups(stage: Stage):
    await coach.start(stage.store, 1)
    await beat()
    await cancel(stage.store, "coach/1")
    await stage.ends("coach/1", CANCELLED)
