"""Workflows that undo what they have done when a later step fails, or when they are cancelled.

A compensation is registered before its step, and does nothing if there is nothing to undo.
"""

import asyncio
from contextlib import AsyncExitStack, ExitStack

from conformance.scenarios.applications.application import (
    DAY,
    HOUR,
    MINUTE,
    Applications,
    Setting,
    Story,
)
from conformance.scenarios.applications.world import Refused, service
from durable_core import Cancelled, Retry, StepFailed

APPLICATIONS = Applications()
application = APPLICATIONS.add
RETRY = Retry(first=MINUTE, attempts=3)
TRIP = ("flight", "hotel", "car")
NO_CAR = Setting("no car is left", refused=["book car"])
DELIVERED = Setting("it is delivered", signals=[(2 * DAY, "delivered", True)])


def refunded_unless_shipped(story: Story) -> None:
    if story.did("ship"):
        assert not story.did("refund")
    elif story.did("charge"):
        assert story.did("refund")
    assert not story.returned("shipped") or story.did("ship")


@application(refunded_unless_shipped, cleanups=["refund"])
async def order(run):
    try:
        await run.step("charge", service.charge)
        await run.sleep("packing", HOUR)
        await run.step("ship", service.ship)
    except Cancelled:
        await run.step("refund", service.refund)
        raise
    await run.sleep("trial period", 14 * DAY)
    await run.step("ask for a review", service.ask)
    return "shipped"


@application(
    refunded_unless_shipped,
    DELIVERED,
    Setting("the carrier is down", down=["ship"]),
    cleanups=["refund"],
)
async def order_that_catches_everything(run):
    try:
        await run.step("charge", service.charge)
        await run.step("ship", service.ship)
    except Exception, Cancelled:
        await run.step("refund", service.refund, retry=RETRY)
        return "refunded"
    await run.awaiting("delivered", bool)
    return "shipped"


@application(
    refunded_unless_shipped,
    DELIVERED,
    Setting("it is sold out", refused=["ship"]),
    cleanups=["refund", "apologize"],
)
def plain_order(run):
    try:
        run.step("charge", service.charge)
        run.sleep("packing", HOUR)
        run.step("ship", service.ship, failures=(Refused,))
    except StepFailed:
        run.step("apologize", service.apologize)
        run.step("refund", service.refund, retry=RETRY)
        return "refunded"
    except Cancelled:
        run.step("refund", service.refund, retry=RETRY)
        raise
    run.awaiting("delivered", bool)
    return "shipped"


def all_or_nothing(story: Story) -> None:
    if story.returned("booked"):
        assert story.items("book") == set(TRIP)
        assert not story.items("unbook")
    else:
        assert story.items("book") <= story.items("unbook")
    assert all(story.in_order(f"book {item}", f"unbook {item}") for item in TRIP)


@application(all_or_nothing, Setting(), NO_CAR, cleanups=["unbook"])
async def trip(run):
    begun = []

    async def compensate():
        for item in reversed(begun):
            await run.step(f"unbook {item}", service.unbook, item, retry=RETRY)

    try:
        for item in TRIP:
            begun.append(item)
            await run.step(item, service.book, item, failures=(Refused,), retry=RETRY)
    except StepFailed:
        await compensate()
        return "not booked"
    except Cancelled:
        await compensate()
        raise
    return "booked"


@application(
    all_or_nothing,
    Setting(),
    Setting("no car is left", refused=["book car"], may_fail=True),
    cleanups=["unbook"],
    is_revived=True,  # an exit stack catches what one callback raises, and calls the next
)
async def trip_with_an_exit_stack(run):
    async with AsyncExitStack() as undo:
        for item in TRIP:
            undo.push_async_callback(run.step, f"unbook {item}", service.unbook, item)
            await run.step(item, service.book, item, failures=(Refused,))
        await run.sleep("cooling off", DAY)
        undo.pop_all()
    return "booked"


@application(all_or_nothing, NO_CAR, cleanups=["unbook"], is_revived=True)
def plain_trip_with_an_exit_stack(run):
    try:
        with ExitStack() as undo:
            for item in TRIP:
                undo.callback(run.step, f"unbook {item}", service.unbook, item, retry=RETRY)
                run.step(item, service.book, item, failures=(Refused,))
            undo.pop_all()
    except StepFailed:
        return "not booked"
    return "booked"


@application(all_or_nothing, Setting(), NO_CAR, cleanups=["unbook"])
async def trip_that_is_undone_in_parallel(run):
    is_booked = False
    try:
        await run.each("book", service.book, TRIP, failures=(Refused,), retry=RETRY)
        await run.sleep("cooling off", DAY)
        is_booked = True
    except StepFailed:
        return "not booked"
    finally:
        if not is_booked:
            async with asyncio.TaskGroup() as group:
                for item in TRIP:
                    group.create_task(run.step(f"unbook {item}", service.unbook, item, retry=RETRY))
    return "booked"


def no_money_is_lost(story: Story) -> None:
    if story.did("withdraw"):
        assert story.did("deposit") != story.did("pay_back")
    else:
        assert not story.did("deposit")


@application(
    no_money_is_lost,
    Setting(),
    Setting("the account is closed", refused=["deposit"], may_fail=True),
    Setting("the other bank is down", down=["deposit"], may_fail=True),
    cleanups=["pay_back"],
)
async def transfer(run):
    await run.step("withdraw", service.withdraw, retry=RETRY)
    try:
        await run.step("deposit", service.deposit, failures=(Refused,), retry=RETRY)
    except StepFailed, Cancelled:
        await run.step("pay back", service.pay_back, retry=RETRY)
        raise
    await run.step("receipt", service.send_receipt)
    return "transferred"


def access_ends(story: Story) -> None:
    assert story.did("grant") <= story.did("revoke")
    assert story.did("revoke") == story.did("say_goodbye")
    assert story.in_order("grant", "bill 0", "bill 1", "revoke")


@application(
    access_ends,
    Setting(),
    Setting("the card has expired", refused=["bill 1"]),
    cleanups=["revoke", "say_goodbye"],
)
async def subscription(run):
    try:
        await run.step("grant", service.grant)
        for month in range(2):
            await run.sleep(f"month {month}", 30 * DAY)
            await run.step(f"bill {month}", service.bill, month, failures=(Refused,))
    except StepFailed:
        return "unpaid"
    finally:
        await run.step("revoke", service.revoke)
        await run.step("goodbye", service.say_goodbye)
    return "expired"


def notified_once(story: Story) -> None:
    sent = story.did("text") + story.did("mail")
    assert sent == 1 if story.returned("notified") else sent <= 1


@application(notified_once, Setting("there is no phone", refused=["text"]))
async def notification_with_a_fallback(run):
    try:
        await run.step("text", service.text, failures=(Refused,))
    except StepFailed:
        await run.step("mail", service.mail, retry=RETRY, cancellable=True)
    await run.sleep("time to read", HOUR)
    return "notified"
