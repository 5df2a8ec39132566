"""Workflows that watch their children or their own work, and react meanwhile."""

import asyncio
from itertools import count, pairwise

from conformance.scenarios.applications.application import (
    HOUR,
    NEVER,
    SECOND,
    Applications,
    Setting,
    Signal,
    Story,
)
from conformance.scenarios.applications.branches import beside, do, first_of, messages
from conformance.scenarios.applications.world import Refused
from durable_core import StepFailed

APPLICATIONS = Applications()
application = APPLICATIONS.add
BEAT = 5 * SECOND
SILENCE = 12 * SECOND


async def scan(run):
    return await run.awaiting("infected", bool)


def an_infection_stops_the_upload(story: Story) -> None:
    if story.came("infected") < NEVER and not story.is_cancelled:
        assert story.is_prompt(story.began("quarantine"), story.came("infected") + SECOND)
    assert story.did("quarantine") <= (story.came("infected") < NEVER)


@application(
    an_infection_stops_the_upload,
    Setting(signals=[Signal(HOUR, "infected", to="scan/1")]),
    children=[scan],
)
async def upload_beside_a_scan(run):
    async def upload():
        for part in range(3):
            await do(run, "upload", part)

    async with beside(upload()):
        await run.child("scan", "scan/1", returns=bool)
    await do(run, "quarantine")
    return "quarantined"


async def consumer(run):
    number = await run.input(int)
    await do(run, "connect", number)
    if await run.awaiting(f"exit {number}", bool):
        await do(run, "flush", number, failures=(Refused,))
    return "drained"


def a_failed_child_is_replaced(story: Story) -> None:
    assert not story.did("connect 2")
    assert not story.did("connect 1") or story.began("connect 1") > story.began("flush 0")
    if not story.is_cancelled:
        assert story.did("flush 1")
        assert story.did("reindex")
        assert story.is_prompt(story.began("connect 1"), story.began("flush 0") + 25 * SECOND)


@application(
    a_failed_child_is_replaced,
    Setting(
        signals=[
            Signal(HOUR, "exit 0", to="consumer/0"),
            Signal(2 * HOUR, "exit 1", to="consumer/1"),
        ],
        refused=["flush 0"],
        seconds={"reindex": 55},
    ),
    children=[consumer],
)
async def supervisor(run):
    async with beside(do(run, "reindex")) as reindexing:
        for number in range(3):
            try:
                await run.child(f"consumer {number}", f"consumer/{number}", number, returns=str)
            except StepFailed:
                continue
            break
        await reindexing
    return "drained"


async def renew_forever(run):
    for number in count():
        await run.sleep(f"beat {number}", BEAT)
        await do(run, "renew", number)


def renewed_throughout(story: Story, until: str) -> None:
    """Each renewal follows the last after one beat, from the lock until an effect."""
    renewals = [f"renew {number}" for number in range(len(story.items("renew")) + 1)]
    for last, following in pairwise(["lock", *renewals]):
        needed = min(story.began(following), story.ended(until))
        assert story.is_prompt(needed, story.ended(last) + BEAT)


def the_lease_is_kept_and_released(story: Story) -> None:
    assert story.did("lock") <= story.did("unlock")
    assert all(story.in_order(f"renew {one}", "unlock") for one in story.items("renew"))
    if not story.is_cancelled:
        renewed_throughout(story, until="compact 1")


@application(the_lease_is_kept_and_released, Setting(seconds={"compact 0": 8}), cleanups=["unlock"])
async def compaction_with_a_heartbeat(run):
    try:
        await do(run, "lock")
        async with beside(renew_forever(run)):
            for part in range(2):
                await do(run, "compact", part)
    finally:
        await do(run, "unlock")
    return "compacted"


def only_silence_raises_the_alarm(story: Story) -> None:
    if story.did("alarm"):
        signs = [story.ended("launch"), story.came("ping 1"), story.came("ping 2")]
        before = [at for at in sorted(signs) if at < story.began("alarm")]
        gaps = [later - at for at, later in pairwise([*before, story.began("alarm")])]
        assert max(gaps) >= SILENCE
    assert story.is_cancelled or story.did("alarm")


@application(
    only_silence_raises_the_alarm,
    Setting(
        signals=[Signal(HOUR, None, "ping 1"), Signal(2 * HOUR, None, "ping 2")],
        seconds={"record 0": 4, "record 1": 4},
    ),
)
async def watchdog(run):
    async def record():
        for part in range(2):
            await do(run, "record", part)

    await do(run, "launch")
    async with beside(record()):
        async for _ in messages(run, timeout=SILENCE):
            pass
    await do(run, "alarm")
    return "silent"


async def booking(run):
    place = await run.input(str)
    is_confirmed = False
    try:
        await do(run, "hold", place)
        await run.awaiting(f"free {place}", bool)
        is_confirmed = True
    finally:
        if not is_confirmed:
            await do(run, "release", place)
    return place


def the_loser_is_released_at_once(story: Story) -> None:
    """Both rooms can become free before the parent has heard of either."""
    assert len(story.items("pay")) <= 1
    assert not story.items("pay") & story.items("release")
    assert story.is_cancelled or story.items("pay")
    decided = min(story.began("pay hotel"), story.began("pay inn"), story.came("cancel"))
    for place in story.items("hold") - story.items("release"):
        assert story.is_prompt(story.came(f"free {place}"), decided)


@application(
    the_loser_is_released_at_once,
    Setting(
        signals=[
            Signal(HOUR, "free inn", to="booking/inn"),
            Signal(2 * HOUR, "free hotel", to="booking/hotel"),
        ],
        seconds={"pay inn": 5},
    ),
    cleanups=["release"],
    children=[booking],
)
async def room_from_the_faster_of_two(run):
    def book(place):
        return run.child(place, f"booking/{place}", place, returns=str, cancellable=True)

    async with beside(do(run, "plan_route")):
        place = await first_of(hotel=book("hotel"), inn=book("inn"))
        await do(run, "pay", place)
    await run.sleep("until the trip", 3 * HOUR)
    return place


async def courier(run):
    await run.sleep("pickup", 10 * SECOND)
    await do(run, "dispatch")
    return "dispatched"


def no_courier_after_the_cancellation(story: Story) -> None:
    """`Trial` checks that no step begins after `cancel`, also in a child."""
    assert story.is_cancelled or (story.did("dispatch") and story.did("invoice"))


@application(
    no_courier_after_the_cancellation, Setting(seconds={"invoice": 15}), children=[courier]
)
async def delivery_beside_an_invoice(run):
    await asyncio.gather(run.child("courier", "courier/1", returns=str), do(run, "invoice"))
    return "delivered"
