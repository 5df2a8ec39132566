"""Jobs, and keys that start again."""

import asyncio
from functools import partial

from conformance.scenarios.stories.library.shared import (
    arrange_failure,
    room,
)
from conformance.scenarios.stories.stage import (
    CANCELLED,
    FAILED,
    Stage,
)
from conformance.scenarios.stories.story import (
    ANY_STORE,
    ONE_STORE,
    recovery,
    served,
    story,
)
from conformance.scenarios.stories.world import after, beat, do, world
from durable_flow.blocking import BlockingClient
from durable_flow.jobs._waiting_key import enqueue_or_join
from durable_flow.runtime import cancel, delete, revive

client = BlockingClient("sqlite:///never-opened.db")  # its thread would run in real time


@client.job(name="index")
async def index() -> None:
    await do(f"index {world.done.count('edit')}")


async def alert() -> None:
    await do("alert")


@client.job(name="export", on_failure=alert)
async def export() -> None:
    await do("export")


served(index.workflow)
served(export.workflow)


async def edit_twice(stage: Stage) -> None:
    for _ in range(2):
        await do("edit")
        await enqueue_or_join(stage.store, "index/waiting:1", {}, [], {})  # `delay(waiting_key=1)`
        await beat()


@story(ONE_STORE)
async def waiting_key_beside_finish(stage: Stage):
    await edit_twice(stage)
    await stage.happens("index 2")


@story(ONE_STORE)
async def waiting_key_beside_failure(stage: Stage):
    world.outage("index 1")
    await edit_twice(stage)
    await stage.happens("index 2")


@recovery(ANY_STORE)
async def revived_job_fails_again(stage: Stage):
    world.outage("export")
    await export.workflow.start(stage.store, 1, {})
    await stage.ends("export/1", FAILED)
    await revive(stage.store, "export/1")
    await stage.happens("alert", 2)
    await stage.all_end()
    stage.happened("alert", 2)


@recovery(ANY_STORE)
async def cancel_failed_job(stage: Stage):
    await arrange_failure(stage, export.workflow, {}, at="export")
    await cancel(stage.store, "export/1")
    await stage.ends("export/1", CANCELLED)
    await stage.all_end()
    stage.happened_at_most("export", 1)
    stage.happened_at_most("alert", 1)


@recovery(ANY_STORE)
async def delete_failed_job_and_enqueue_it_again(stage: Stage):
    world.outage("export")
    await export.workflow.start(stage.store, 1, {})
    await stage.ends("export/1", FAILED)
    world.repair()
    await delete(stage.store, "export/1")
    await export.workflow.start(stage.store, 1, {})
    await stage.ends("export/1", None)
    stage.happened("export", 2)


@story(ONE_STORE)
async def start_next_twice_at_once(stage: Stage):
    both = await asyncio.gather(*(room.start_next(stage.store, "k") for _ in range(2)))
    stage.require(sum(one.is_new for one in both) == 1, f"the callers get {both}")
    await room.signal(stage.store, "k#1", "go", True)
    await stage.ends("room/k#1", "booked")


@story(ONE_STORE)
async def start_next_with_replace(stage: Stage):
    await room.start_next(stage.store, "k")
    await beat()
    replace = partial(room.start_next, stage.store, "k", replace=True)
    await asyncio.gather(replace(), after(1, replace))
    last = await room.current(stage.store, "k")
    await room.signal(stage.store, last, "go", True)
    await stage.ends(room.id(last), "booked")
