"""A workflow is cancelled after a deploy has added a step before its recorded calls."""

import asyncio
from contextlib import suppress
from datetime import timedelta

import pytest
from changed_orders import CANCELLED, KINDS, Shop, rental, saga
from orders import HOUR, ORDER

from durable_core import (
    Cancelled,
    Finished,
    Retry,
    Run,
    Worker,
    cancel,
    keys,
    revive,
    signal,
    start,
)
from durable_core.history import cancellation_point, cancellation_warnings


@pytest.fixture
def shop(policy):
    return Shop(policy)


@KINDS
@pytest.mark.parametrize(
    ("steps", "undo"),
    [
        ("audit charge pack", "audit charge pack"),
        ("audit check charge log pack", "audit check charge log pack"),
        ("audit charge pack thank", "audit charge pack"),
        ("charge pack thank", "charge pack"),
        ("bill pack", "bill pack"),
        ("pack thank", "pack"),
        ("charge wrap thank", "charge"),
        ("charge thank", "charge"),
        ("audit charge get_risk pack", "audit charge"),
        ("charge audit get_risk pack", "charge"),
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
async def test_a_step_is_skipped_only_on_the_way_to_a_recorded_one(shop, kind, steps, undo):
    """RUN-ADDED-SKIP"""
    old, new = kind(shop, "charge", "pack"), kind(shop, *steps.split())
    assert await shop.cancel_after_deploy(old, new) == CANCELLED
    assert shop.done == [f"undo {undo}"]


@KINDS
async def test_the_log_names_what_the_cleanup_has_not_seen(shop, kind, caplog):
    """RUN-ADDED-UNSEEN"""
    await shop.cancel_after_deploy(kind(shop, "charge"), kind(shop, "get_risk", "charge"))
    assert shop.done == ["undo"]
    [warning] = caplog.messages
    assert warning.startswith("order/1: is cancelled before its replay has reached 'charge'")


async def test_the_log_names_the_skipped_steps(shop, caplog):
    await shop.cancel_after_deploy(saga(shop, "charge"), saga(shop, "audit", "charge"))
    [warning] = caplog.messages
    assert warning.startswith("order/1: is cancelled, and skips 'audit'")


async def test_behind_a_patch_a_step_with_a_result_hides_nothing(shop, caplog):
    async def new(run: Run):
        if await run.patched("risk"):
            await shop.step(run, "get_risk")
        await saga(shop, "charge")(run)

    assert await shop.cancel_after_deploy(saga(shop, "charge"), new) == CANCELLED
    assert (shop.done, caplog.messages) == (["undo charge"], [])


async def test_unchanged_code_skips_nothing_on_the_way_to_an_early_answer(shop, caplog):
    order = saga(shop, "charge", "pack", later=["thank"])
    shop.outages["pack"] = 1
    await start(shop.store, ORDER)
    await shop.store.checkpointer.supply(ORDER, "shipped", True)
    await Worker(shop.store).settle(order)
    await cancel(shop.store, ORDER)
    assert await shop.work(order) == CANCELLED
    assert shop.done == ["charge", "undo charge"]


async def test_unchanged_code_does_not_skip_a_background_step_that_has_failed(shop):
    async def order(run: Run):
        reminder = asyncio.create_task(shop.step(run, "remind"))
        try:
            await saga(shop, "charge", "pack", "label")(run)
        finally:
            reminder.cancel()

    shop.outages["remind"] = 99
    assert await shop.cancel_after_deploy(order, order) == CANCELLED


async def in_a_task(shop, run):
    await asyncio.gather(shop.step(run, "audit"), shop.step(run, "check"))


async def for_each(shop, run):
    await run.each("audit", shop.act_later, map(str, range(300)))


async def of_the_library(shop, run):
    await run.tag("tag", {"state": "new"})
    await run.tell("tell", "new")


async def with_options(shop, run):
    await shop.step(run, "audit", at_most_once=True, timeout=HOUR)


@pytest.mark.parametrize("added", [in_a_task, for_each, of_the_library, with_options])
async def test_other_calls_without_a_result_are_skipped_too(shop, added):
    async def new(run: Run):
        await added(shop, run)
        await saga(shop, "charge")(run)

    assert await shop.cancel_after_deploy(saga(shop, "charge"), new) == CANCELLED
    assert shop.done == ["undo charge"]


async def test_parallel_branches_each_skip_theirs(shop):
    def version(*steps):
        async def parcel(run, name, packed):
            for step in steps:
                await shop.step(run, f"{step} {name}")
            packed.append(name)

        async def order(run: Run):
            packed = []
            try:
                await asyncio.gather(*(parcel(run, name, packed) for name in "abc"))
                await run.awaiting("shipped", bool)
            except Cancelled:
                await shop.step(run, f"undo {''.join(sorted(packed))}")
                raise

        return order

    old, new = version("pick", "pack"), version("check", "pick", "audit", "pack")
    assert await shop.cancel_after_deploy(old, new) == CANCELLED
    assert shop.done == ["undo abc"]


def sleeper(shop, *, sleeps=True, steps=()):
    async def order(run: Run):
        await shop.step(run, "charge")
        for step in steps:
            await shop.step(run, step)
        try:
            if sleeps:
                await run.sleep("trial", timedelta(days=14))
            await shop.step(run, "thank")
        except Cancelled as cancelled:
            await shop.step(run, f"undo at {cancelled.key}")
            raise

    return order


async def test_a_recorded_sleep_is_reached_too(shop):
    """RUN-ADDED-SKIP"""
    new = sleeper(shop, steps=["audit"])
    assert await shop.cancel_after_deploy(sleeper(shop), new) == CANCELLED
    assert shop.done == ["undo at trial"]


async def test_a_removed_sleep_does_not_let_the_workflow_finish(shop):
    """RUN-ADDED-SKIP"""
    assert await shop.cancel_after_deploy(sleeper(shop), sleeper(shop, sleeps=False)) == CANCELLED
    assert shop.done == ["undo at thank"]


async def test_a_loop_behind_a_removed_step_ends(shop):
    async def new(run: Run):
        await saga(shop, *(f"poll {number}" for number in range(1_100)))(run)

    assert await shop.cancel_after_deploy(saga(shop, "charge"), new) == CANCELLED
    assert shop.done == ["undo"]


async def test_a_workflow_does_not_finish_without_the_skipped_step(shop):
    """RUN-ADDED-SKIP: all its other calls have results."""
    await shop.run(saga(shop, "charge"))
    await shop.store.checkpointer.supply(ORDER, "shipped", True)
    await cancel(shop.store, ORDER)
    assert await shop.work(saga(shop, "audit", "charge")) == CANCELLED
    assert shop.done == ["charge", "undo audit charge"]


async def test_a_recorded_last_step_does_not_excuse_the_skipped_one(shop, caplog):
    """RUN-ADDED-SKIP"""

    async def new(run: Run):
        await shop.step(run, "audit")
        await shop.step(run, "charge")

    assert await shop.cancel_after_deploy(saga(shop, "charge"), new) == CANCELLED
    assert caplog.messages[-1].endswith("because it has made all its calls but 'audit'")


async def test_an_answer_that_has_come_is_seen_if_a_call_is_left(shop):
    await shop.run(saga(shop, "charge"))
    await signal(shop.store, ORDER, "shipped", True)
    await cancel(shop.store, ORDER)
    assert await shop.work(saga(shop, "audit", "charge", later=["thank"])) == CANCELLED
    assert cancellation_point(await shop.records()).call == "thank"


async def test_a_workflow_that_catches_cancelled_goes_on_as_usual(shop):
    async def new(run: Run):
        try:
            await saga(shop, "audit", "charge")(run)
        except Cancelled:
            await run.sleep("a while", HOUR)
            await shop.step(run, "survey")

    assert await shop.cancel_after_deploy(saga(shop, "charge"), new) == Finished(None)
    assert shop.done == ["undo audit charge", "survey"]


@pytest.mark.parametrize("retry", [None, Retry(first=100 * HOUR, most=100 * HOUR)])
async def test_an_added_step_that_keeps_failing_is_skipped(shop, retry):
    """RUN-ADDED-SKIP: whether the workflow has failed at it, or it waits for its retry."""

    async def new(run: Run):
        await shop.step(run, "audit", retry=retry)
        await saga(shop, "charge")(run)

    await shop.run(saga(shop, "charge"))
    shop.outages["audit"] = 99
    await signal(shop.store, ORDER, "shipped", True)
    await shop.work(new)
    await cancel(shop.store, ORDER)
    assert await shop.work(new) == CANCELLED
    assert shop.done == ["charge", "undo charge"]


async def test_a_cancellation_during_one_added_step_skips_the_next(shop):
    async def cancel_meanwhile() -> None:
        await cancel(shop.store, ORDER)
        shop.clock.advance(timedelta(seconds=10))  # so that the pass looks for it

    async def new(run: Run):
        await run.step("check", cancel_meanwhile)
        await saga(shop, "audit", "charge")(run)

    await shop.run(saga(shop, "charge"))
    await signal(shop.store, ORDER, "shipped", True)
    assert await shop.work(new) == CANCELLED
    assert shop.done == ["charge", "undo audit charge"]


async def test_an_added_step_that_fails_during_the_cancellation_is_not_compensated(shop):
    """RUN-ADDED-FAILURE"""

    async def cancel_and_fail() -> None:
        await cancel(shop.store, ORDER)
        shop.clock.advance(timedelta(seconds=10))  # so that the pass looks for it
        raise ConnectionError

    async def new(run: Run):
        try:
            await run.step("check", cancel_and_fail)
        except ConnectionError:
            return await shop.step(run, "complain")
        return await saga(shop, "charge")(run)

    await shop.run(saga(shop, "charge"))
    await signal(shop.store, ORDER, "shipped", True)
    assert await shop.work(new) == CANCELLED
    assert shop.done == ["charge", "undo charge"]


@pytest.mark.parametrize("cleanup", ["release", "get_deposit"])
async def test_an_added_step_of_a_cleanup_runs(shop, cleanup):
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


async def test_a_trial_does_not_run_a_cleanup_for_a_step_that_it_skips(shop):
    """RUN-ADDED-SKIP"""

    async def new(run: Run):
        await shop.step(run, "rent")
        try:
            await shop.step(run, "train")
        finally:
            await shop.step(run, "release")

    assert await shop.cancel_after_deploy(saga(shop, "charge"), new) == CANCELLED
    assert shop.done == []


async def test_a_trial_gets_past_an_added_cleanup_which_then_runs(shop):
    async def new(run: Run):
        try:
            await shop.step(run, "audit")
        finally:
            await shop.step(run, "release")
        await saga(shop, "charge")(run)

    assert await shop.cancel_after_deploy(saga(shop, "charge"), new) == CANCELLED
    assert shop.done == ["release", "undo charge"]


async def test_a_removed_step_does_not_block_a_cleanup_that_keeps_failing(shop):
    """RUN-ADDED-FAILURE"""

    async def new(run: Run):
        try:
            await shop.step(run, "rent")
        finally:
            try:
                await shop.step(run, "release")
            except ConnectionError:
                await shop.step(run, "complain")
        await run.awaiting("shipped", bool)

    shop.outages["release"] = 99
    ended = await shop.cancel_after_deploy(saga(shop, "rent", "charge"), new)
    assert "has not reached 'charge'" in ended.reason
    await revive(shop.store, ORDER)
    assert (await shop.work(new), shop.done) == (CANCELLED, ["complain"])


async def test_a_deploy_during_the_cleanup_does_not_end_it(shop):
    """RUN-ADDED-SKIP"""
    assert await shop.cancel_after_deploy(rental(shop), rental(shop)) is None
    assert await shop.work(rental(shop, first=["audit"])) == CANCELLED
    assert shop.done == ["give back"]


@pytest.mark.parametrize(
    ("added", "unseen"),
    [
        ({"first": ["get_risk"]}, ["rent", "draining"]),
        ({"then": ["audit"]}, ["draining"]),
    ],
    ids=["with a result", "after the last record"],
)
async def test_a_cleanup_that_a_deploy_ends_is_reported(shop, added, unseen, caplog):
    """RUN-ADDED-UNSEEN"""
    assert await shop.cancel_after_deploy(rental(shop), rental(shop)) is None
    assert await shop.work(rental(shop, **added)) == CANCELLED
    listed = ", ".join(map(repr, unseen))
    assert listed in caplog.messages[-1]
    [warning] = cancellation_warnings(await shop.records())
    assert listed in warning


@pytest.mark.parametrize("changed", ["", " a", " b"])
async def test_a_deploy_that_ends_the_cleanup_of_one_branch_is_reported(shop, changed, caplog):
    """RUN-ADDED-UNSEEN"""

    def version(changed):
        async def order(run: Run):
            rentals = [rental(shop, ["audit"] * (n == changed), name=n) for n in (" a", " b")]
            await asyncio.gather(*(one(run) for one in rentals))

        return order

    assert await shop.cancel_after_deploy(version(""), version("")) is None
    assert await shop.work(version(changed)) == CANCELLED
    for name in (" a", " b"):
        is_reported = f"'draining{name}'" in caplog.text
        assert is_reported == (f"give back{name}" not in shop.done) == (name == changed)


async def test_a_step_inside_a_step_of_the_cleanup_is_not_reported(shop, caplog):
    """RUN-ADDED-UNSEEN: no replay reaches it."""

    async def order(run: Run):
        async def drain() -> None:
            await shop.step(run, "stop")

        try:
            await asyncio.gather(run.awaiting("go", bool), run.awaiting("paid", bool))
        finally:
            await run.step("drain", drain)
            await run.sleep("draining", 2 * HOUR)

    assert await shop.cancel_after_deploy(order, order) == CANCELLED
    assert (shop.done, caplog.messages) == (["stop"], [])


@pytest.mark.parametrize("returns", [None, str])
async def test_unchanged_code_does_not_skip_a_step_that_has_timed_out(shop, returns, caplog):
    """RUN-ADDED-SKIP"""

    async def hang():
        await asyncio.Event().wait()

    hang.__annotations__["return"] = returns

    async def order(run: Run):
        try:
            async with asyncio.timeout(0.01):
                await run.step("use voucher", hang)
        except TimeoutError:
            pass
        else:
            return
        await saga(shop, "charge")(run)

    assert await shop.cancel_after_deploy(order, order) == CANCELLED
    assert (shop.done, caplog.messages) == (["undo charge"], [])


async def test_unchanged_code_is_not_reported_if_cancelled_comes_at_a_failed_step(shop, caplog):
    """RUN-ADDED-UNSEEN: the chosen call is the one after it."""

    async def cancel_and_fail() -> None:
        await cancel(shop.store, ORDER)
        shop.clock.advance(timedelta(seconds=10))  # so that the pass looks for it
        raise ConnectionError

    async def order(run: Run):
        with suppress(ConnectionError):
            await run.step("notify", cancel_and_fail)
        await shop.step(run, "charge")

    assert await shop.run(order) == CANCELLED
    assert (shop.done, caplog.messages) == ([], [])


async def test_a_crash_after_any_record_changes_nothing():
    """RUN-ADDED-SKIP"""
    reference = Shop()
    steps = ("audit", "charge", "log", "get_risk", "pack")
    await reference.cancel_after_deploy(saga(reference, "charge", "pack"), saga(reference, *steps))
    records = await reference.records()
    later = list(records)[list(records).index(keys.CANCEL) + 1 :]
    for kept in range(later.index("undo audit charge") + 1):
        shop = Shop()
        await shop.run(saga(shop, "charge", "pack"))
        await cancel(shop.store, ORDER)
        for key in later[:kept]:
            await shop.store.checkpointer.supply(ORDER, key, records[key])
        assert await shop.work(saga(shop, *steps)) == CANCELLED
        assert shop.done == ["charge", "pack", "undo audit charge"]
