"""Workflows that an operator stops, pauses or redirects while they work."""

import asyncio

from conformance.scenarios.applications.application import (
    HEARING,
    HOUR,
    MINUTE,
    NEVER,
    Applications,
    Setting,
    Signal,
    Story,
)
from conformance.scenarios.applications.branches import NOT_HEARD, beside, do, first_of, messages
from conformance.scenarios.applications.world import service
from durable_core import StepFailed
from durable_flow.runtime import Again

APPLICATIONS = Applications()
application = APPLICATIONS.add
STOPPED = Setting(signals=[Signal(HOUR, "stop")])


def no_mail_after_the_stop(story: Story) -> None:
    assert not story.begun_after("stop")
    if not story.is_cancelled and story.came("stop") == NEVER:
        assert story.items("mail") == {"0", "1", "2", "3"}


@application(no_mail_after_the_stop, STOPPED)
async def campaign(run):
    """Its steps have no `retry=`, so an outage retries the workflow."""
    async with beside(run.awaiting("stop", bool)) as stop:
        for number in range(4):
            if stop.done() and stop.result():
                return "stopped"
            await run.step(f"mail {number}", service.mail, number)
    return "sent"


@application(no_mail_after_the_stop, STOPPED)
async def campaign_in_pages(run):
    page = await run.input(int | None) or 0
    async with beside(run.awaiting("stop", bool)) as stop:
        for number in (2 * page, 2 * page + 1):
            await do(run, "mail", number)
            if stop.done() and stop.result():
                return "stopped"
    return Again(1) if page == 0 else "sent"


def nothing_is_copied_in_a_pause(story: Story) -> None:
    for batch in story.begun_after("pause"):
        assert story.began(batch) >= story.came("resume")
    assert story.is_cancelled or story.items("copy") == {"0", "1", "2"}


@application(
    nothing_is_copied_in_a_pause,
    Setting(signals=[Signal(HOUR, None, "pause"), Signal(2 * HOUR, None, "resume")]),
)
async def migration_that_can_be_paused(run):
    may_run = asyncio.Event()
    may_run.set()

    async def obey():
        async for command in messages(run):
            if command == "pause":
                may_run.clear()
            else:
                may_run.set()

    async with beside(obey()):
        for batch in range(3):
            await may_run.wait()
            await do(run, "copy", batch)
    return "migrated"


def no_attempt_after_the_skip(story: Story) -> None:
    skipped = story.came("skip")
    attempts = [at for at, effect in story.attempts if effect == "sync"]
    if not story.setbacks:  # a replay may begin the step again, until the signal interrupts it
        assert all(at < skipped + HEARING for at in attempts)
    assert story.is_cancelled or story.did("report")
    if story.returned("skipped"):
        assert story.is_prompt(story.began("file_ticket"), skipped)
    assert not story.returned("failed") or attempts[-1] < skipped + HEARING


@application(
    no_attempt_after_the_skip,
    Setting(signals=[Signal(HOUR, "skip")], down=["sync"], seconds={"report": 20}),
)
async def sync_whose_retries_can_be_skipped(run):
    async with beside(do(run, "report")) as reporting:
        try:
            outcome = await first_of(synced=do(run, "sync"), skipped=run.awaiting("skip", bool))
        except StepFailed:
            outcome = "failed"
        await do(run, "file_ticket")
        await reporting
    return outcome


def no_stale_build_goes_on(story: Story) -> None:
    assert not story.ended_after("b") & {"build a", "publish a"}
    assert not story.ended_after("c") & {"build b", "publish b"}
    assert story.is_cancelled or story.did("publish c")


@application(
    no_stale_build_goes_on,
    Setting(signals=[Signal(10 * MINUTE, None, "b"), Signal(20 * MINUTE, None, "c")]),
    known_break_after_cancel=NOT_HEARD,
)
async def preview_of_the_latest_commit(run):
    async def preview(commit):
        await do(run, "build", commit)
        await do(run, "publish", commit)

    building = asyncio.create_task(preview("a"))
    try:
        async for commit in messages(run, timeout=HOUR):
            building.cancel()
            building = asyncio.create_task(preview(commit))
        await building
    finally:
        building.cancel()
    return "idle"
