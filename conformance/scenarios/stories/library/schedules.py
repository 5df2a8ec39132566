"""An operator pauses, triggers, cancels and deletes a schedule."""

from datetime import timedelta

from conformance.scenarios.stories.stage import CANCELLED, Stage
from conformance.scenarios.stories.story import ONE_STORE, recovery, served, story
from conformance.scenarios.stories.world import beat, do, world
from durable_flow import workflow
from durable_flow.runtime import Run, cancel, delete
from durable_flow.schedule import pause, resume, schedule, trigger


@served
@workflow
async def report(run: Run, name: str) -> None:
    await run.step("report", do, name)


async def declare(stage: Stage, name: str) -> None:
    await schedule(stage.store, report, every=timedelta(seconds=2), input=name)


async def remove(stage: Stage) -> None:
    await delete(stage.store, "schedule:report")


@story(ONE_STORE)
async def trigger_paused_schedule(stage: Stage):
    await schedule(stage.store, report, "0 8 * * *", input="report")
    await beat()
    await pause(stage.store, report)
    await beat()
    await stage.ends(await trigger(stage.store, report), None)
    stage.happened("report", 1)
    await remove(stage)


@recovery(ONE_STORE)
async def pause_and_resume_schedule(stage: Stage):
    await declare(stage, "report")
    await beat()
    await pause(stage.store, report)
    await beat()
    await resume(stage.store, report)
    await stage.happens("report", world.done.count("report") + 1)
    await remove(stage)


@story(ONE_STORE)
async def change_schedule(stage: Stage):
    await declare(stage, "old")
    await beat()
    await declare(stage, "new")
    await stage.happens("new")
    await remove(stage)


@recovery(ONE_STORE)
async def delete_cancelled_schedule_to_begin_again(stage: Stage):
    await declare(stage, "old")
    await beat()
    await cancel(stage.store, "schedule:report")
    await stage.ends("schedule:report", CANCELLED)
    await remove(stage)
    await declare(stage, "new")
    await stage.happens("new")
    await remove(stage)
