"""Workflows in which signals, timers and steps race, while other steps run."""

import asyncio

from conformance.scenarios.applications.application import (
    HOUR,
    MINUTE,
    NEVER,
    SECOND,
    Applications,
    Setting,
    Signal,
    Story,
)
from conformance.scenarios.applications.branches import NOT_HEARD, beside, do, first_of, messages

APPLICATIONS = Applications()
application = APPLICATIONS.add
TIME_TO_PAY = 15 * SECOND


def a_paid_order_does_not_expire(story: Story) -> None:
    assert story.did("reserve") <= (story.did("ship") != story.did("release"))
    assert not story.did("ship") or story.came("paid") < story.began("ship")
    if story.came("paid") < story.ended("reserve") + TIME_TO_PAY:
        assert story.is_cancelled or story.did("ship")


@application(
    a_paid_order_does_not_expire,
    Setting("it is paid late", signals=[Signal(HOUR, "paid")], seconds={"pack": 15}),
    cleanups=["release"],
)
async def order_that_is_packed_meanwhile(run):
    is_shipped = False
    try:
        await do(run, "reserve")
        async with beside(do(run, "pack")) as packing:
            paid, expiry = run.awaiting("paid", bool), run.sleep("expiry", TIME_TO_PAY)
            if await first_of(paid=paid, expiry=expiry) == "expiry":
                return "expired"
            await packing
        await do(run, "ship")
        is_shipped = True
        return "shipped"
    finally:
        if not is_shipped:
            await do(run, "release")


def an_abort_stops_the_pipeline(story: Story) -> None:
    assert story.ended_after("abort") <= {"roll_back"}
    if story.returned("aborted"):
        assert story.did("roll_back")
        assert story.is_prompt(story.began("roll_back"), story.came("abort"))
    assert story.returned("deployed") <= (story.did("switch") and not story.did("roll_back"))


@application(
    an_abort_stops_the_pipeline,
    Setting(signals=[Signal(HOUR, "abort")]),
    cleanups=["roll_back"],
    known_break_after_cancel=NOT_HEARD,
)
async def deployment_with_an_abort_button(run):
    async def pipeline():
        for stage in ("build", "migrate", "switch"):
            await do(run, stage)

    winner = None
    try:
        winner = await first_of(deployed=pipeline(), aborted=run.awaiting("abort", bool))
        return winner
    finally:
        if winner != "deployed":
            await do(run, "roll_back")


def the_earlier_word_counts(story: Story) -> None:
    is_vetoed = story.came("veto") < story.came("go")
    assert not story.did("publish" if is_vetoed else "withdraw")
    assert story.is_cancelled or story.did("withdraw" if is_vetoed else "publish")


@application(
    the_earlier_word_counts,
    Setting("a veto comes first", signals=[Signal(HOUR, "veto"), Signal(2 * HOUR, None, "go")]),
)
async def release_that_can_be_vetoed(run):
    await do(run, "build")
    await do(run, "sign")
    winner = await first_of(veto=run.awaiting("veto", bool), go=run.receive("go", str, after=None))
    await do(run, "withdraw" if winner == "veto" else "publish")
    return winner


def one_quote_is_accepted(story: Story) -> None:
    assert story.items("accept") <= story.items("quote")
    assert len(story.items("accept")) <= 1
    assert story.returned("ordered") <= bool(story.items("accept"))
    assert not story.ended_after("withdrawn") & {"quote near", "quote far"}


@application(
    one_quote_is_accepted,
    Setting(signals=[Signal(HOUR, "withdrawn")]),
    Setting("the first is slow", signals=[Signal(HOUR, "withdrawn")], seconds={"quote near": 30}),
    known_break_after_cancel=NOT_HEARD,
)
async def hedged_request(run):
    async def hedge():
        await run.sleep("patience", 6 * SECOND)
        await do(run, "quote", "far")

    withdrawn = run.awaiting("withdrawn", bool)
    winner = await first_of(near=do(run, "quote", "near"), far=hedge(), withdrawn=withdrawn)
    if winner == "withdrawn":
        return "withdrawn"
    await do(run, "accept", winner)
    return "ordered"


def no_timely_bid_is_lost(story: Story) -> None:
    closing = story.ended("announce") + 20 * SECOND
    timely = [bid for bid in (10, 20) if story.came(str(bid)) < closing]
    assert story.is_cancelled or len(story.items("sell")) == 1
    for price in story.items("sell"):
        assert int(price) >= max(timely, default=0)
        assert price == "0" or story.came(price) < NEVER


@application(
    no_timely_bid_is_lost,
    Setting(
        signals=[Signal(30 * MINUTE, None, 10), Signal(HOUR, None, 20)], seconds={"stream": 20}
    ),
)
async def auction_with_a_live_stream(run):
    bids = [0]

    async def take_bids():
        async for bid in messages(run, int):
            bids.append(bid)

    await do(run, "announce")
    async with asyncio.TaskGroup() as group:
        group.create_task(do(run, "stream"))
        await first_of(bids=take_bids(), closed=run.sleep("closing", 20 * SECOND))
    await do(run, "sell", max(bids))
    return "sold"
