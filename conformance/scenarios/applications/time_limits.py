"""Workflows with asyncio timeouts around waits, children, retries and their own queues."""

import asyncio

from conformance.scenarios.applications.application import (
    DAY,
    HOUR,
    MINUTE,
    NEVER,
    SECOND,
    Applications,
    Setting,
    Signal,
    Story,
)
from conformance.scenarios.applications.branches import RETRY, beside, do, messages
from conformance.scenarios.applications.supervisors import booking
from durable_core import Retry

APPLICATIONS = Applications()
application = APPLICATIONS.add
TIME_TO_CONFIRM = 15 * SECOND
QUIET = 10 * MINUTE
LINES = ("a", "b", "c")


def a_timely_code_is_accepted(story: Story) -> None:
    limit = story.ended("text_code") + TIME_TO_CONFIRM
    if story.did("activate"):
        assert story.came("code") < min(story.began("activate"), HOUR)
    if story.did("lock_out"):
        assert limit <= min(story.came("code"), story.began("lock_out"))
        assert story.is_prompt(story.began("lock_out"), limit)
    assert story.is_cancelled or story.did("activate") != story.did("lock_out")


@application(
    a_timely_code_is_accepted,
    Setting("it suspends", signals=[Signal(HOUR, "code")]),
    Setting("a step outlasts it", signals=[Signal(HOUR, "code")], seconds={"provision": 15}),
)
async def sign_up_with_a_code(run):
    await do(run, "text_code")
    async with beside(do(run, "provision")):
        try:
            async with asyncio.timeout(TIME_TO_CONFIRM.total_seconds()):
                await run.awaiting("code", bool)
            outcome = "activate"
        except TimeoutError:
            outcome = "lock_out"
    await do(run, outcome)
    return outcome


def each_line_is_flushed_once_and_in_time(story: Story) -> None:
    batches = [one.split() for one in story.effects if one.startswith("flush ")]
    flushed = [line for batch in batches for line in batch[1:]]
    assert flushed == list(LINES[: len(flushed)])
    assert story.is_cancelled or flushed == list(LINES)
    for batch in batches:
        assert story.began(" ".join(batch)) < story.came(batch[-1]) + QUIET + 5 * MINUTE


@application(
    each_line_is_flushed_once_and_in_time,
    Setting(signals=[Signal(hours * HOUR, None, line) for hours, line in enumerate(LINES, 1)]),
)
async def batcher(run):
    lines = asyncio.Queue()

    async def collect():
        async for line in messages(run):
            lines.put_nowait(line)

    async with beside(collect()):
        batch = []
        while LINES[-1] not in batch:
            batch = [await lines.get()]
            try:
                while len(batch) < 2:
                    batch.append(await asyncio.wait_for(lines.get(), QUIET.total_seconds()))
            except TimeoutError:
                pass
            await do(run, "flush", *batch)
    return "closed"


def the_retries_end_with_the_time_limit(story: Story) -> None:
    limit = story.ended("open") + 2 * MINUTE
    for at, effect in story.attempts:
        assert effect != "fetch" or story.is_prompt(at, limit)
    if not story.is_cancelled:
        assert story.began("use_cached") >= limit
        assert story.is_prompt(story.began("use_cached"), limit)


@application(the_retries_end_with_the_time_limit, Setting(down=["fetch"]))
async def rates_with_a_time_limit(run):
    await do(run, "open")
    source = "live"
    try:
        async with asyncio.timeout(120):
            await do(run, "fetch", retry=Retry(first=4 * RETRY.first, attempts=20))
    except TimeoutError:
        source = "cached"
    await do(run, f"use_{source}")
    return source


def one_bed_for_the_night(story: Story) -> None:
    is_booked = story.did("hold hotel") and not story.did("release hotel")
    assert not (is_booked and story.did("book_hostel"))
    assert story.is_cancelled or is_booked or story.did("book_hostel")
    assert not is_booked or story.came("free hotel") < NEVER
    assert not story.did("book_hostel") or story.came("free hotel") > HOUR


@application(
    one_bed_for_the_night,
    Setting(signals=[Signal(2 * HOUR, "free hotel", to="booking/hotel")]),
    cleanups=["release"],
    children=[booking],
)
async def hotel_or_else_a_hostel(run):
    hotel = run.child("hotel", "booking/hotel", "hotel", returns=str, cancellable=True)
    try:
        place = await asyncio.wait_for(hotel, HOUR.total_seconds())
    except TimeoutError:
        place = "hostel"
    if place == "hostel":
        await do(run, "book_hostel")
    await run.sleep("until the trip", DAY)
    return place
