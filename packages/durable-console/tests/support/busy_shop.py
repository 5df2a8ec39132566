"""A store with tags, a tree, queues, a schedule, a limit, a slow step and a crashed worker."""

import asyncio
from contextlib import asynccontextmanager
from datetime import timedelta

from durable_core import Cancelled, GiveUp
from durable_flow.limit import Limit
from durable_flow.runtime import Run, Worker, delete, start, status
from durable_flow.schedule import schedule, trigger

RENDERER = Limit("renderer", at_once=1)


async def order(run: Run) -> None:
    async with asyncio.TaskGroup() as group:
        for name in ("a", "b"):
            group.create_task(run.child(name, f"parcel/{name}", returns=object))


async def parcel(run: Run) -> object:
    if run.workflow == "parcel/a":
        return await run.child("label", "label/a", returns=object)
    return "packed"


async def label(run: Run) -> float:
    return await run.awaiting("weight", float)


async def mail(run: Run) -> None:
    raise GiveUp(f"no customer {await run.input(str)} in the address book")


async def report(_run: Run) -> str:
    return "sent"


BODIES = {body.__name__: body for body in (order, parcel, label, mail, report)}


async def fill(store) -> None:
    """Leaves nothing running. `train/1` is due in a queue without a worker."""
    await start(store, "order/1", tags={"customer": "Ann Lee", "region": "eu"})
    for number, name in enumerate(("Ann Lee", "Bob", "Cleo")):
        await start(store, f"mail/{number}", name, tags={"customer": name})
    await schedule(store, "report", "0 8 1 1 *", zone="Europe/Berlin")
    await trigger(store, "report")
    await Worker(store, name="web-1", log_messages=False).settle(BODIES)
    await start(store, "train/1", queue="gpu")


@asynccontextmanager
async def rendering(store, advance=lambda _: None):
    """While it lasts, one video is in a slow step and holds the slot for which another waits."""
    may_end = asyncio.Event()

    async def render() -> None:
        await may_end.wait()

    async def video(run: Run) -> None:
        await run.step("render", render, limit=RENDERER)

    async def until_it_lists(workflow, wanted):
        while wanted not in [wait.type for wait in (await status(store, workflow)).waiting]:
            advance(timedelta(seconds=0.5))
            await asyncio.sleep(0.01)

    async with Worker(store, name="web-2").running({**BODIES, "video": video}):
        try:
            async with asyncio.timeout(60):
                await start(store, "video/1")
                await until_it_lists("video/1", "running")
                await start(store, "video/2")
                await until_it_lists("video/2", "limit")
            yield
        finally:
            may_end.set()


async def delete_a_holder(store):
    """Deletes `deploy/1`, whose slot stays taken while `region/1` rolls back."""

    async def region(run: Run) -> None:
        try:
            await run.awaiting("go", bool)
        except Cancelled:
            await run.awaiting("rolled back", bool)

    async def deploy(run: Run) -> None:
        async with run.hold("lock", Limit("production", at_once=1)):
            await run.child("eu", "region/1", returns=object)

    await start(store, "deploy/1")
    await Worker(store).settle([deploy, region])
    await delete(store, "deploy/1")
