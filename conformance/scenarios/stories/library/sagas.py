"""A saga stops its children and refunds, while an operator retries, cancels or gives up."""

import asyncio
from datetime import timedelta

from conformance.scenarios.stories.library.shared import ONCE, room, shipment
from conformance.scenarios.stories.stage import CANCELLED, FAILED, Stage
from conformance.scenarios.stories.story import (
    ANY_STORE,
    EVERY_SETUP,
    def_version_of,
    recovery,
    served,
)
from conformance.scenarios.stories.world import do, world
from durable_core import Retry
from durable_flow import BlockingRun, workflow
from durable_flow.runtime import Run, cancel, revive
from durable_flow.saga import Saga

HOURLY = Retry(first=timedelta(hours=1), most=timedelta(hours=1))


async def book_and_ship(run: Run) -> None:
    await asyncio.gather(
        run.child("room", room, 1, queue=world.child_queue),
        run.child("deliver", shipment, 1, False, queue=world.child_queue),
    )


@served
@workflow
async def package_tour(run: Run) -> None:
    async with Saga(run) as saga:
        saga.undo("refund", do, "refund", retry=HOURLY)
        await run.step("charge", do, "charge", retry=ONCE)
        await book_and_ship(run)


@def_version_of(package_tour)
def def_package_tour(run: BlockingRun) -> None:
    with Saga(run) as saga:
        saga.undo("refund", do, "refund", retry=HOURLY)
        run.step("charge", do, "charge", retry=ONCE)
        run.call(book_and_ship)


async def is_refunded_last(stage: Stage, end: str) -> None:
    await stage.ends("package_tour/1", end)
    await stage.all_end()
    stage.happened("refund", 1)
    later = world.done[world.done.index("refund") :]
    stage.require({"ship", "book"}.isdisjoint(later), "it goes on after the refund")


@recovery(EVERY_SETUP)
async def retry_the_failed_child_of_a_saga(stage: Stage):
    world.outage("ship")
    await package_tour.start(stage.store, 1)
    await stage.ends("shipment/1", FAILED, CANCELLED)
    world.repair()
    await revive(stage.store, "shipment/1", force=True)
    await stage.ends("package_tour/1", FAILED)
    await revive(stage.store, "package_tour/1")
    await is_refunded_last(stage, FAILED)


@recovery(ANY_STORE)
async def cancel_a_saga_as_its_child_fails(stage: Stage):
    world.outage("ship")
    await package_tour.start(stage.store, 1)
    await stage.happens("ship")
    await cancel(stage.store, "package_tour/1")
    await is_refunded_last(stage, CANCELLED)


@recovery(ANY_STORE)
async def give_up_an_undo(stage: Stage):
    with stage.arranging():
        world.outage("charge", "refund")
        await package_tour.start(stage.store, 1)
        await stage.happens("refund")
    await cancel(stage.store, "package_tour/1", give_up="undo: refund")
    await is_refunded_last(stage, CANCELLED)
