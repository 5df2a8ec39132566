"""A parent and its child: results, cancellations, deadlines and deletions."""

import asyncio
from contextlib import suppress
from datetime import timedelta

from conformance.scenarios.stories.library.shared import (
    arrange_failure,
    order,
    room,
    room_is_released,
    shipment,
    trip,
)
from conformance.scenarios.stories.limitations import (
    deletion_misses,
    report_crosses_deletion,
    start_crosses_deletion,
    wakeup_crosses_deletion,
)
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
from conformance.scenarios.stories.world import beat, hang_while_down, world
from durable_core import NotAsked
from durable_flow import workflow
from durable_flow.runtime import Again, Run, cancel, delete, revive, signal


@recovery(EVERY_SETUP)
async def wake_parent_beside_the_end_of_its_child(stage: Stage):
    await order.start(stage.store, 1, False)
    await beat()
    await stage.store.scheduler.make_due("order/1")
    await stage.ends("order/1", "shipped")
    stage.happened("ship", 1)


@story(EVERY_SETUP)
async def cancel_parent(stage: Stage):
    await trip.start(stage.store, 1)
    await beat()
    await cancel(stage.store, "trip/1")
    await stage.ends("trip/1", CANCELLED)
    await room_is_released(stage)


@story(EVERY_SETUP)
async def cancel_child(stage: Stage):
    await trip.start(stage.store, 1)
    await stage.happens("book")
    await cancel(stage.store, "room/1")
    await stage.ends("trip/1", "Cancelled")
    await room_is_released(stage)


@story(
    EVERY_SETUP,
    excuses=(deletion_misses("trip/1", "claim"), start_crosses_deletion("room/1")),
)
async def delete_parent(stage: Stage):
    await trip.start(stage.store, 1)
    await beat()
    await delete(stage.store, "trip/1")
    await beat(10)
    await room_is_released(stage)


@recovery(EVERY_SETUP)
async def cancel_then_delete_a_starting_family(stage: Stage):
    await trip.start(stage.store, 1)
    await beat()
    await cancel(stage.store, "trip/1")
    await stage.all_end()
    await delete(stage.store, "trip/1")
    await delete(stage.store, "room/1")
    await beat(10)
    await room_is_released(stage)


@story(EVERY_SETUP)
async def delete_child(stage: Stage):
    await trip.start(stage.store, 1)
    await stage.happens("book")
    await delete(stage.store, "room/1")
    await stage.ends("trip/1", "Deleted")


async def arrange_booked_trip(stage: Stage) -> None:
    with stage.arranging():
        await trip.start(stage.store, 1)
        await stage.happens("book")
        await stage.suspends("room/1")
        await stage.suspends("trip/1")


async def book_again(stage: Stage) -> None:
    await trip.start(stage.store, 1)
    await stage.happens("book", 2)
    await signal(stage.store, "room/1", "go", True)
    await stage.ends("trip/1", "booked")
    stage.happened("release", 1)


@story(
    EVERY_SETUP,
    excuses=(deletion_misses("trip/1", "arrive", stalls=2), report_crosses_deletion("trip/1")),
)
async def delete_parent_and_start_it_again(stage: Stage):
    await arrange_booked_trip(stage)
    await delete(stage.store, "trip/1")
    await book_again(stage)


@recovery(EVERY_SETUP, excuses=(wakeup_crosses_deletion("trip/1"),))
async def repeat_an_interrupted_deletion(stage: Stage):
    await arrange_booked_trip(stage)
    with suppress(TimeoutError):
        async with asyncio.timeout(1):  # interrupts the call that stalls
            await delete(stage.store, "trip/1")
    await delete(stage.store, "trip/1")
    await room_is_released(stage)


@recovery(EVERY_SETUP)
async def repeat_an_interrupted_cancellation(stage: Stage):
    await arrange_failure(stage, order, False, at="ship")
    with suppress(TimeoutError):
        async with asyncio.timeout(1):
            await cancel(stage.store, "order/1")
    with suppress(NotAsked):  # the first call has done enough
        await cancel(stage.store, "order/1")
    await stage.ends("order/1", CANCELLED)


@recovery(EVERY_SETUP)
async def cancel_then_delete_and_start_again(stage: Stage):
    await arrange_booked_trip(stage)
    await cancel(stage.store, "trip/1")
    await stage.all_end()
    await delete(stage.store, "trip/1")
    await delete(stage.store, "room/1")
    await book_again(stage)


@story((*ONE_STORE, Setup.DEF, Setup.QUEUES))
async def deadline_of_parent(stage: Stage):
    await trip.start(stage.store, 1, deadline=timedelta(seconds=0.5))
    await stage.ends("trip/1", CANCELLED)
    await room_is_released(stage)


@recovery(EVERY_SETUP)
async def cancel_parent_whose_child_fails(stage: Stage):
    world.outage("ship")
    await order.start(stage.store, 1, False)
    await beat()
    await cancel(stage.store, "order/1")
    await stage.ends("order/1", CANCELLED)


@recovery(EVERY_SETUP)
async def revive_cleanup_of_child(stage: Stage):
    await arrange_booked_trip(stage)
    world.outage("release")
    await cancel(stage.store, "trip/1")
    await stage.ends("room/1", FAILED)
    attempts = world.done.count("release")  # a slow cancellation revives the failed cleanup too
    world.repair()
    await revive(stage.store, "room/1")
    await stage.ends("room/1", CANCELLED)
    await stage.ends("trip/1", CANCELLED)
    stage.happened("release", attempts + 1)


@served
@workflow
async def hurried_trip(run: Run, cancellable: bool) -> str:
    with suppress(TimeoutError):
        async with asyncio.timeout(0.5):
            return await run.child(
                "room", room, 1, cancellable=cancellable, queue=world.child_queue
            )
    await run.awaiting("go", bool)
    return "too late"


@story((*ANY_STORE, Setup.QUEUES))
async def cancellable_child_times_out(stage: Stage):
    await hurried_trip.start(stage.store, 1, True)
    await beat(15)
    if "book" in world.done:
        await stage.happens("release")
    await signal(stage.store, "hurried_trip/1", "go", True)
    await stage.ends("hurried_trip/1", "too late")


@story((*ANY_STORE, Setup.QUEUES))
async def parent_ends_before_its_child(stage: Stage):
    await hurried_trip.start(stage.store, 1, False)
    await signal(stage.store, "hurried_trip/1", "go", True)
    await stage.ends("hurried_trip/1", "too late")
    await room_is_released(stage)


@served
@workflow
async def countdown(run: Run, left: int) -> Again[int] | str:
    return Again(left - 1) if left else "lift-off"


@served
@workflow
async def launches(run: Run, left: int) -> Again[int] | str:
    outcome = await run.child("countdown", countdown, left, 1, queue=world.child_queue)
    return Again(left - 1) if left else outcome


@story((*ANY_STORE, Setup.QUEUES))
async def parent_and_child_return_again(stage: Stage):
    await launches.start(stage.store, 1, 1)
    await stage.ends("launches/1", "lift-off")


@served
@workflow
async def busy_order(run: Run) -> str:
    """Awaits its child beside a running step, so that the pass does not suspend."""
    search = asyncio.create_task(run.step("search", hang_while_down, "search", cancellable=True))
    try:
        return await run.child("deliver", shipment, 1, False)
    finally:
        search.cancel()


@story(ANY_STORE)
async def child_ends_beside_a_running_step(stage: Stage):
    world.outage("search")
    await busy_order.start(stage.store, 1)
    await stage.ends("busy_order/1", "shipped")
