"""Workflows that remind people and wait again, or wait for a quorum of them."""

import asyncio
from contextlib import suppress

from conformance.scenarios.applications.application import (
    DAY,
    HOUR,
    Applications,
    Setting,
    Signal,
    Story,
)
from conformance.scenarios.applications.branches import beside, do
from conformance.scenarios.applications.world import Refused, service
from durable_flow.runtime import Again

APPLICATIONS = Applications()
application = APPLICATIONS.add
ON_THE_THIRD_DAY = Setting(signals=[Signal(2 * DAY + HOUR, "approved")])
CHARGES = [f"charge {day}" for day in range(3)]
BOARD = ("ada", "bob", "eve")


def an_approval_ends_the_reminders(story: Story) -> None:
    assert not story.begun_after("approved") & {"remind 1", "remind 2"}
    assert not story.did("pay") or story.came("approved") < story.began("pay")
    assert story.is_cancelled or story.did("pay")
    for day in story.items("remind") - {"0"}:
        assert story.began(f"remind {day}") > int(day) * DAY


@application(an_approval_ends_the_reminders, ON_THE_THIRD_DAY)
async def request_with_reminders(run):
    for day in range(3):
        await do(run, "remind", day)
        if await run.awaiting("approved", bool, timeout=DAY, default=False):
            await do(run, "pay")
            return "paid"
    return "gave up"


@application(an_approval_ends_the_reminders, ON_THE_THIRD_DAY)
def plain_request_with_reminders(run):
    for day in range(3):
        do(run, "remind", day)
        if run.awaiting("approved", bool, timeout=DAY, default=False):
            do(run, "pay")
            return "paid"
    return "gave up"


@application(
    an_approval_ends_the_reminders,
    Setting(signals=[Signal(2 * DAY + HOUR, "approved", once="approved")]),
)
async def request_that_begins_again(run):
    day = await run.input(int | None) or 0
    if await run.awaiting("approved", bool, timeout=DAY, default=False):
        await do(run, "pay")
        return "paid"
    await do(run, "remind", day + 1)
    return Again(day + 1) if day < 2 else "gave up"


@application(an_approval_ends_the_reminders, ON_THE_THIRD_DAY)
async def request_with_asyncio_timeouts(run):
    for day in range(3):
        await do(run, "remind", day)
        try:
            await asyncio.wait_for(run.awaiting("approved", bool), DAY.total_seconds())
        except TimeoutError:
            continue
        await do(run, "pay")
        return "paid"
    return "gave up"


def each_charge_follows_a_grace_period(story: Story) -> None:
    assert story.is_cancelled or story.did("activate") != story.did("suspend")
    assert not story.did("activate") or story.came("card") < story.began("activate")
    assert not story.did("suspend") or story.began("suspend") >= 3 * DAY
    assert not story.did("suspend") or story.came("card") > 3 * DAY
    for day in range(3):
        assert story.began(f"charge {day}") >= day * DAY


@application(
    each_charge_follows_a_grace_period,
    Setting("no new card", refused=CHARGES),
    Setting("a new card", refused=CHARGES, signals=[Signal(2 * DAY + HOUR, "card")]),
)
async def dunning(run):
    for day in range(3):
        with suppress(Refused, ConnectionError):
            await run.step(f"charge {day}", service.charge, day)
            return "paid"
        if await run.awaiting("card", bool, timeout=DAY, default=False):
            await do(run, "activate")
            return "active"
    await do(run, "suspend")
    return "suspended"


def two_votes_decide(story: Story) -> None:
    second_vote = sorted(map(story.came, BOARD))[1]
    assert story.began("enact") > second_vote or not story.did("enact")
    if not story.is_cancelled:
        assert story.did("enact") == (second_vote < DAY)
        assert story.did("enact") != story.did("shelve")
        assert story.is_prompt(story.began("enact"), second_vote) or story.did("shelve")


@application(
    two_votes_decide,
    Setting("two agree", signals=[Signal(HOUR, "eve"), Signal(2 * HOUR, "ada")]),
    Setting("the second is late", signals=[Signal(HOUR, "bob"), Signal(2 * DAY, "eve")]),
)
async def motion_before_a_board(run):
    async def canvass():
        for member in BOARD:
            await do(run, "call", member)

    votes = [
        asyncio.create_task(run.awaiting(member, bool, timeout=DAY, default=False))
        for member in BOARD
    ]
    ayes = 0
    try:
        async with beside(canvass()):
            for vote in asyncio.as_completed(votes):
                ayes += await vote
                if ayes == 2:
                    break
    finally:
        for vote in votes:
            vote.cancel()
    await do(run, "enact" if ayes == 2 else "shelve")
    return "decided"
