"""The workflows and beginnings that stories of several subjects use."""

from conformance.scenarios.stories.stage import FAILED, Stage
from conformance.scenarios.stories.story import def_version_of, served
from conformance.scenarios.stories.world import do, world
from durable_core import Cancelled, Retry, StepFailed
from durable_flow import workflow
from durable_flow.blocking import BlockingRun
from durable_flow.runtime import Run

ONCE = Retry(attempts=1)
NEVER_TWICE = Retry(attempts=1, count_lost=True)


@served
@workflow
async def shipment(run: Run, waits: bool) -> str:
    await run.step("ship", do, "ship", retry=ONCE)
    if waits:
        await run.awaiting("go", bool)
    return "shipped"


@def_version_of(shipment)
def def_shipment(run: BlockingRun, waits: bool) -> str:
    run.step("ship", do, "ship", retry=ONCE)
    if waits:
        run.awaiting("go", bool)
    return "shipped"


@served
@workflow
async def order(run: Run, waits: bool) -> str:
    return await run.child("deliver", shipment, 1, waits, queue=world.child_queue)


@def_version_of(order)
def def_order(run: BlockingRun, waits: bool) -> str:
    return run.child("deliver", shipment, 1, waits, queue=world.child_queue)


@served
@workflow
async def room(run: Run) -> str:
    try:
        await run.step("book", do, "book", retry=ONCE)
        await run.awaiting("go", bool)
    except Cancelled:
        await run.step("release", do, "release", retry=ONCE)
        raise
    return "booked"


@def_version_of(room)
def def_room(run: BlockingRun) -> str:
    try:
        run.step("book", do, "book", retry=ONCE)
        run.awaiting("go", bool)
    except Cancelled:
        run.step("release", do, "release", retry=ONCE)
        raise
    return "booked"


@served
@workflow
async def trip(run: Run) -> str:
    try:
        return await run.child("room", room, 1, queue=world.child_queue)
    except StepFailed as failed:
        return failed.kind


@def_version_of(trip)
def def_trip(run: BlockingRun) -> str:
    try:
        return run.child("room", room, 1, queue=world.child_queue)
    except StepFailed as failed:
        return failed.kind


async def room_is_released(stage: Stage) -> None:
    await stage.all_end()
    stage.require("release" in world.done or "book" not in world.done, "the room stays booked")


async def arrange_failure(stage: Stage, failing, value: object = None, *, at: str) -> None:
    """Starts a workflow with the key 1, lets it fail at an action, and ends the outage."""
    with stage.arranging():
        world.outage(at)
        await failing.start(stage.store, 1, value)
        await stage.ends(failing.id(1), FAILED)
        await stage.all_end()
        world.repair()
