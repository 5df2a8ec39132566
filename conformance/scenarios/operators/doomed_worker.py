"""A worker process that dies just before the store has the failure of a parent.

Run as `python -m conformance.scenarios.operators.doomed_worker PLACE`.
"""

import asyncio
import os
import signal
import sys

from conformance.scenarios.place import MINUTE, Place
from conformance.scenarios.stories.world import do, world
from durable_core import GiveUp
from durable_flow import workflow
from durable_flow.runtime import Run, Worker, result


async def ship() -> None:
    if "ship" in world.down:
        raise GiveUp("no carrier takes it")
    await do("ship")


@workflow
async def refunding_child(run: Run) -> None:
    is_shipped = False
    try:
        await run.step("ship", ship)
        is_shipped = True
    finally:
        if not is_shipped:
            await run.step("refund", do, "refund")


@workflow
async def parent(run: Run) -> None:
    await run.child("deliver", refunding_child, 1)


async def work_and_die(place: Place) -> None:
    world.outage("ship")
    async with place.open() as store:
        fail = type(store).fail

        async def die_at_the_parent(self, turn, *args, **options):
            if turn.holder.workflow == "parent/1":
                await result(store, "refunding_child/1", wait=MINUTE)
                os.kill(os.getpid(), signal.SIGKILL)
            return await fail(self, turn, *args, **options)

        type(store).fail = die_at_the_parent
        await parent.start(store, 1)
        await Worker(store).run([parent, refunding_child])


if __name__ == "__main__":
    asyncio.run(work_and_die(Place.told(sys.argv[1])))
