"""Workflows with a branch or a child that has to run to its end after `cancel`."""

import asyncio
from contextlib import suppress

from conformance.scenarios.applications.application import (
    HOUR,
    MINUTE,
    Applications,
    Setting,
    Signal,
    Story,
)
from conformance.scenarios.applications.branches import do
from conformance.scenarios.applications.supervisors import renew_forever, renewed_throughout

APPLICATIONS = Applications()
application = APPLICATIONS.add


def both_sides_or_neither(story: Story) -> None:
    assert story.did("debit") == story.did("credit")
    assert story.is_cancelled or story.did("send_receipt")


@application(both_sides_or_neither, cleanups=["debit", "credit"])
async def shielded_transfer(run):
    async def both_sides():
        await do(run, "debit")
        await run.sleep("clearing", MINUTE)
        await do(run, "credit")

    await do(run, "check")
    await asyncio.shield(both_sides())
    await run.sleep("end of day", HOUR)
    await do(run, "send_receipt")
    return "transferred"


@application(both_sides_or_neither, cleanups=["debit", "credit"])
async def shielded_transfer_with_a_time_limit(run):
    async def both_sides():
        await do(run, "debit")
        await run.sleep("clearing", MINUTE)
        await do(run, "credit")

    await do(run, "check")
    await asyncio.wait_for(asyncio.shield(both_sides()), HOUR.total_seconds())
    await run.sleep("end of day", HOUR)
    await do(run, "send_receipt")
    return "transferred"


async def approval(run):
    await do(run, "request")
    return await run.awaiting("approved", bool)


def only_an_approved_order_ships(story: Story) -> None:
    """Above all it ends after `cancel`, although the approval may never come."""
    assert story.ended("ship") >= story.came("approved")
    assert story.is_cancelled or story.did("ship") != story.did("decline")


@application(
    only_an_approved_order_ships,
    Setting("approved", signals=[Signal(10 * MINUTE, "approved", to="approval/1")]),
    Setting("nobody answers"),
    cleanups=["request"],
    children=[approval],
)
async def order_with_a_shielded_approval(run):
    approved = asyncio.create_task(run.child("approval", "approval/1", returns=bool))
    outcome = "decline"
    with suppress(TimeoutError):
        await asyncio.wait_for(asyncio.shield(approved), HOUR.total_seconds())
        outcome = "ship"
    await do(run, outcome)
    return outcome


async def on_host(run):
    await do(run, await run.input(str))
    return "done"


def the_file_is_removed(story: Story) -> None:
    assert story.did("download") <= story.did("remove")
    assert story.in_order("download", "convert", "remove")
    assert story.is_cancelled or story.did("convert")


@application(the_file_is_removed, cleanups=["remove"], children=[on_host])
async def conversion_on_another_host(run):
    def there(action):
        return run.child(action, f"on_host/{action}", action, returns=str)

    try:
        await there("download")
        await there("convert")
    finally:
        await asyncio.shield(there("remove"))
    return "converted"


def the_lease_is_kept_through_the_cleanup(story: Story) -> None:
    assert story.did("lock") <= story.did("unlock")
    if story.began("restore") < story.came("cancel"):
        assert story.did("tidy")
        renewed_throughout(story, until="tidy")


@application(
    the_lease_is_kept_through_the_cleanup,
    Setting(seconds={"tidy": 10}),
    cleanups=["renew", "tidy", "unlock"],
)
async def restore_with_a_shielded_heartbeat(run):
    heartbeat = None
    try:
        await do(run, "lock")
        heartbeat = asyncio.create_task(renew_forever(run))
        asyncio.shield(heartbeat)
        try:
            await do(run, "restore")
            await do(run, "verify")
        finally:
            await do(run, "tidy")
    finally:
        if heartbeat is not None:
            heartbeat.cancel()
        await do(run, "unlock")
    return "restored"
