"""What the engine records of the steps that a cancellation skips or does not see."""

import asyncio

import pytest
from changed_orders import CANCELLED, KINDS, Shop, rental, saga
from orders import ORDER

from durable_core import (
    Retry,
    Run,
    Worker,
    cancel,
    keys,
    start,
)
from durable_core.history import CancellationPoint


@pytest.fixture
def shop(policy):
    return Shop(policy)


@KINDS
@pytest.mark.parametrize(
    ("steps", "undo", "unseen"),
    [
        ("audit charge pack", "audit charge pack", None),
        ("audit check charge log pack", "audit check charge log pack", None),
        ("audit charge pack thank", "audit charge pack", None),
        ("charge pack thank", "charge pack", None),
        ("bill pack", "bill pack", None),
        ("pack thank", "pack", None),
        ("charge wrap thank", "charge", ["pack"]),
        ("charge thank", "charge", ["pack"]),
        ("audit charge get_risk pack", "audit charge", ["pack"]),
        ("charge audit get_risk pack", "charge", ["pack"]),
    ],
    ids=[
        "added",
        "several added",
        "added at both ends",
        "added last",
        "first renamed",
        "first removed",
        "last renamed",
        "last removed",
        "added with a result",
        "added before one with a result",
    ],
)
async def test_a_step_that_is_not_reached_is_recorded_as_unseen(shop, kind, steps, undo, unseen):
    """RUN-ADDED-SKIP"""
    old, new = kind(shop, "charge", "pack"), kind(shop, *steps.split())
    assert await shop.cancel_after_deploy(old, new) == CANCELLED
    assert shop.done == [f"undo {undo}"]
    assert (await shop.records()).get(keys.UNSEEN) == unseen


async def test_an_early_answer_leaves_no_record_of_a_skip(shop, caplog):
    order = saga(shop, "charge", "pack", later=["thank"])
    shop.outages["pack"] = 1
    await start(shop.store, ORDER)
    await shop.store.checkpointer.supply(ORDER, "shipped", True)
    await Worker(shop.store).settle(order)
    await cancel(shop.store, ORDER)
    assert await shop.work(order) == CANCELLED
    assert shop.done == ["charge", "undo charge"]
    assert not {keys.SKIPPED, keys.UNSEEN} & set(await shop.records())


async def test_a_failed_background_step_leaves_no_record_of_a_skip(shop):
    async def order(run: Run):
        reminder = asyncio.create_task(shop.step(run, "remind"))
        try:
            await saga(shop, "charge", "pack", "label")(run)
        finally:
            reminder.cancel()

    shop.outages["remind"] = 99
    assert await shop.cancel_after_deploy(order, order) == CANCELLED
    assert keys.SKIPPED not in await shop.records()


@pytest.mark.parametrize("cleanup", ["release", "get_deposit"])
async def test_an_added_step_of_a_cleanup_leaves_nothing_unseen(shop, cleanup):
    """RUN-ADDED-SKIP"""

    async def new(run: Run):
        try:
            await shop.step(run, "rent")
        finally:
            await shop.step(run, cleanup, retry=Retry())
        await saga(shop, "charge")(run)

    shop.outages[cleanup] = 1
    assert await shop.cancel_after_deploy(saga(shop, "rent", "charge"), new) == CANCELLED
    assert shop.done == [cleanup, "undo charge"]
    assert keys.UNSEEN not in await shop.records()


async def test_a_deploy_during_the_cleanup_leaves_nothing_unseen(shop):
    """RUN-ADDED-SKIP"""
    assert await shop.cancel_after_deploy(rental(shop), rental(shop)) is None
    assert await shop.work(rental(shop, first=["audit"])) == CANCELLED
    assert shop.done == ["give back"]
    assert keys.UNSEEN not in await shop.records()


@pytest.mark.parametrize("changed", ["", " a", " b"])
async def test_the_cleanup_that_a_deploy_ends_is_recorded_as_unseen(shop, changed, caplog):
    """RUN-ADDED-UNSEEN"""

    def version(changed):
        async def order(run: Run):
            rentals = [rental(shop, ["audit"] * (n == changed), name=n) for n in (" a", " b")]
            await asyncio.gather(*(one(run) for one in rentals))

        return order

    assert await shop.cancel_after_deploy(version(""), version("")) is None
    assert await shop.work(version(changed)) == CANCELLED
    unseen = (await shop.records()).get(keys.UNSEEN, [])
    for name in (" a", " b"):
        is_reported = f"draining{name}" in unseen and f"'draining{name}'" in caplog.text
        assert is_reported == (f"give back{name}" not in shop.done) == (name == changed)


@pytest.mark.parametrize("has_made_trial", [False, True])
async def test_the_choice_of_an_older_worker_stands(shop, has_made_trial):
    """RUN-ADDED-SKIP"""
    await shop.run(saga(shop, "charge"))
    await cancel(shop.store, ORDER)
    supply = shop.store.checkpointer.supply
    if has_made_trial:
        await supply(ORDER, keys.SKIPPED, {"steps": ["audit"], "stop": None})
    await supply(ORDER, keys.CANCELLED, CancellationPoint("audit", shop.clock.now()).as_record())
    assert await shop.work(saga(shop, "audit", "charge")) == CANCELLED
    assert shop.done == ["charge", "undo"]
