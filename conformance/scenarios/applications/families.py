"""Workflows with children, and one that begins again."""

from conformance.scenarios.applications.application import (
    DAY,
    HOUR,
    Applications,
    Setting,
    Story,
)
from conformance.scenarios.applications.world import Refused, service
from durable_core import Cancelled, StepFailed
from durable_flow.runtime import Again

APPLICATIONS = Applications()
application = APPLICATIONS.add


async def parcel(run):
    await run.step("book a van", service.book_van)
    try:
        await run.sleep("loading", HOUR)
        await run.step("ship", service.ship, failures=(Refused,))
    finally:
        await run.step("return the van", service.return_van)
    return "shipped"


def refunded_unless_the_child_shipped(story: Story) -> None:
    assert story.did("book_van") == story.did("return_van")
    assert story.did("charge") == (story.did("ship") != story.did("refund"))


@application(
    refunded_unless_the_child_shipped,
    Setting(),
    Setting("the address is unknown", refused=["ship"]),
    cleanups=["refund", "return_van"],
    children=[parcel],
)
async def order_with_a_child(run):
    await run.step("charge", service.charge)
    try:
        await run.child("parcel", "parcel/1", returns=str)
    except StepFailed, Cancelled:
        await run.step("refund", service.refund)
        return "refunded"
    await run.sleep("trial period", DAY)
    return "shipped"


def scene(run):
    number = run.input(int)
    run.step("rent", service.rent, number)
    try:
        run.step("render", service.render, number)
    finally:
        run.step("give back", service.give_back, number)
    return "rendered"


def every_machine_is_given_back(story: Story) -> None:
    assert story.items("rent") == story.items("give_back")
    assert story.did("cut") <= (story.items("render") == {"1", "2"})
    assert story.is_cancelled or story.did("cut")


@application(every_machine_is_given_back, cleanups=["give_back"], children=[scene])
async def film(run):
    await run.children("scenes", "scene", [1, 2], returns=str)
    await run.step("cut", service.cut)
    return "cut"


def snapshots_are_dropped(story: Story) -> None:
    assert story.items("snapshot") == story.items("drop")
    assert story.is_cancelled or story.items("copy") == {"0", "1"}


@application(snapshots_are_dropped, cleanups=["drop"])
async def nightly_backup(run):
    night = await run.input(int | None) or 0
    await run.sleep("until night", DAY)
    await run.step("snapshot", service.snapshot, night)
    try:
        await run.step("copy", service.copy, night)
    finally:
        await run.step("drop", service.drop, night)
    return Again(night + 1) if night < 1 else "retired"
