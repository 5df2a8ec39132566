"""Workflows whose blocks look like cleanups and are none, and cleanups that keep failing."""

from contextlib import asynccontextmanager, contextmanager
from datetime import timedelta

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


def shipped_or_refunded(story: Story) -> None:
    is_shipped = bool(story.items("ship"))
    assert not (is_shipped and story.did("refund"))
    if story.is_cancelled and story.did("charge"):
        assert is_shipped or story.did("refund")


@application(
    shipped_or_refunded,
    Setting("the van is full", refused=["ship van"]),
    Setting(
        "the van is full, and the post is down",
        refused=["ship van"],
        down=["ship post"],
        given_up="post",
        may_fail=True,
    ),
    cleanups=["refund", "ship"],
)
async def order_with_a_second_carrier(run):
    try:
        await run.step("charge", service.charge)
        try:
            await run.step("van", service.ship, "van", failures=(Refused,))
        except StepFailed:
            await run.step("post", service.ship, "post", retry=RETRY)
    except Cancelled:
        await run.step("refund", service.refund)
        raise
    return "shipped"


@application(
    shipped_or_refunded,
    Setting("the van is full", refused=["ship van"], may_fail=True),
    cleanups=["refund", "apologize"],
    known_break="a workflow that fails after a protected block never gets `Cancelled`",
)
async def order_that_apologizes_and_fails(run):
    try:
        await run.step("charge", service.charge)
        try:
            await run.step("van", service.ship, "van", failures=(Refused,))
        except StepFailed:
            await run.step("apologize", service.apologize, retry=RETRY)
            raise
    except Cancelled:
        await run.step("refund", service.refund)
        raise
    return "shipped"


def everybody_is_reached(story: Story) -> None:
    assert story.is_cancelled or story.items("mail") == {"ada", "bob", "eve"}


@application(
    everybody_is_reached,
    Setting("the bulk service says no", refused=["broadcast"]),
    known_break="a fallback in `except` is protected like a refund, so it goes on after `cancel`",
)
async def newsletter_with_a_fallback(run):
    try:
        await run.step("broadcast", service.broadcast, failures=(Refused,))
    except StepFailed:
        for reader in ("ada", "bob", "eve"):
            await run.step(f"mail {reader}", service.mail, reader, retry=RETRY)
    await run.sleep("time to read", HOUR)
    return "sent"


def captured_or_voided(story: Story) -> None:
    assert story.did("authorize") == (story.did("capture") or story.did("void"))
    assert not (story.did("capture") and story.did("void"))


@asynccontextmanager
async def payment(run):
    await run.step("authorize", service.authorize)
    try:
        yield
        await run.step("capture", service.capture, retry=RETRY)
    except Cancelled:
        await run.step("void", service.void)
        raise


@application(captured_or_voided, cleanups=["void"])
async def order_inside_a_payment(run):
    async with payment(run):
        await run.step("reserve", service.reserve)
    await run.sleep("packing", HOUR)
    return "paid"


@contextmanager
def plain_payment(run):
    run.step("authorize", service.authorize)
    try:
        yield
        run.step("capture", service.capture, retry=RETRY)
    except Cancelled:
        run.step("void", service.void)
        raise


@application(captured_or_voided, cleanups=["void"])
def plain_order_inside_a_payment(run):
    with plain_payment(run):
        run.step("reserve", service.reserve)
    run.sleep("packing", HOUR)
    return "paid"


def refunded_once_the_bank_is_back(story: Story) -> None:
    """A charge that a cancellation cuts short may have taken effect, so it is refunded too."""
    assert story.did("refund")
    assert story.did("charge") or story.is_cancelled


@application(
    refunded_once_the_bank_is_back,
    Setting("the bank is down", refused=["ship"], down=["refund"], is_mended=True),
    Setting(
        "the bank is down until after the deadline",
        refused=["ship"],
        down=["refund"],
        is_mended=True,
        deadline=DAY,
    ),
    cleanups=["refund"],
    known_timed_break="`cancel` and a crash in the first attempt after a revival skip the refund",
)
async def order_whose_refund_keeps_failing(run):
    try:
        await run.step("charge", service.charge)
        await run.step("ship", service.ship, failures=(Refused,))
    except StepFailed, Cancelled:
        await run.step("refund", service.refund, retry=RETRY)
    return "refunded"


async def first_supplier(run):
    try:
        await run.step("online", service.order_online, failures=(Refused,))
    except StepFailed:
        await run.step("fax", service.order_by_fax, retry=RETRY)
    return "ordered"


def bought_once(story: Story) -> None:
    orders = sum(map(story.did, ["order_online", "order_by_fax", "order_elsewhere"]))
    assert orders == 1 if story.returned("bought") else orders <= 1


def plan_b_was_due(story: Story) -> None:
    """RUN-CANCEL-CHILD: plan B follows a cancellation only if the child had already failed."""
    bought_once(story)
    if story.did("order_elsewhere") and story.began("order_elsewhere") > story.came("cancel"):
        last_fax = max(at for at, effect in story.attempts if effect == "order_by_fax")
        assert story.came("cancel") > last_fax + timedelta(seconds=1)  # the steps are brief


@application(
    bought_once,
    Setting("the shop says no", refused=["order_online"]),
    Setting(
        "the shop says no, and the fax is down", refused=["order_online"], down=["order_by_fax"]
    ),
    cleanups=["order_by_fax"],
    children=[first_supplier],
    known_timed_break="a fallback in `except` is protected, so it is retried after `cancel`",
)
async def purchase_with_a_plan_b(run):
    try:
        await run.child("first", "first_supplier/1", returns=str)
    except StepFailed:
        await run.step("second", service.order_elsewhere)
    return "bought"
