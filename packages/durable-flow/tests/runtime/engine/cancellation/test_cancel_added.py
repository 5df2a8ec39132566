"""A workflow is cancelled after a deploy has added a step before its recorded calls."""

import asyncio
from contextlib import suppress
from datetime import timedelta

import pytest
from changed_orders import CANCELLED, KINDS, Shop, missed_by, rental, saga
from combining import POLICIES, in_turn
from orders import HOUR, ORDER

from durable_core import Cancelled, Retry, keys
from durable_flow.runtime import Run, Worker, cancel, result, revive, signal, start
from durable_flow.runtime.history import cancellation_warnings


@pytest.fixture
def shop(policy):
    return Shop(policy)


@KINDS
@in_turn(
    pytest.mark.parametrize(
        ("steps", "missed"),
        [
            ("audit charge pack", "'charge', 'pack'"),
            ("get_risk charge pack", "'charge', 'pack'"),
            ("charge audit pack", "'pack'"),
            ("bill pack", "'charge', 'pack'"),
            ("charge wrap thank", "'pack'"),
            ("charge thank", "'pack'"),
        ],
        ids=["added", "with a result", "between", "first renamed", "last renamed", "last removed"],
    ),
    POLICIES,
)
async def test_a_cancellation_that_would_miss_a_recorded_call_is_refused(shop, kind, steps, missed):
    """RUN-ADDED-REFUSED: however often it is cancelled or retried, until the code is back."""
    old, new = kind(shop, "charge", "pack"), kind(shop, *steps.split())
    assert missed_by(await shop.cancel_after_deploy(old, new)) == missed
    for again in cancel, revive:
        await again(shop.store, ORDER)
        assert missed_by(await shop.work(new)) == missed
    await revive(shop.store, ORDER)
    assert await shop.work(old) == CANCELLED
    assert shop.done == ["undo charge pack"]


@KINDS
@in_turn(
    pytest.mark.parametrize(
        ("steps", "undo"),
        [("charge pack thank", "undo charge pack"), ("pack thank", "undo pack")],
        ids=["added last", "first removed"],
    ),
    POLICIES,
)
async def test_twin_a_change_that_leaves_no_call_ahead_is_not_refused(shop, kind, steps, undo):
    """RUN-ADDED-REFUSED"""
    old, new = kind(shop, "charge", "pack"), kind(shop, *steps.split())
    assert await shop.cancel_after_deploy(old, new) == CANCELLED
    assert shop.done == [undo]


@in_turn(KINDS, POLICIES)
async def test_the_cleanup_runs_without_the_calls_once_one_is_given_up(shop, kind, caplog):
    """RUN-ADDED-UNSEEN"""
    new = kind(shop, "audit", "charge", "pack")
    refused = await shop.cancel_after_deploy(kind(shop, "charge", "pack"), new)
    assert "`durable cancel order/1 --give-up charge`" in refused.reason
    caplog.clear()
    await cancel(shop.store, ORDER, give_up="charge")
    assert (await shop.work(new), shop.done) == (CANCELLED, ["undo"])
    for [warning] in caplog.messages, cancellation_warnings(await shop.records()):
        assert "cleanup has not seen 'charge', 'pack'" in warning


async def test_to_give_up_the_added_step_does_not_give_up_the_refund(shop):
    """RUN-ADDED-UNSEEN"""
    await shop.run(saga(shop, "charge"))
    await cancel(shop.store, ORDER, give_up="audit")
    assert missed_by(await shop.work(saga(shop, "audit", "charge"))) == "'charge'"


async def test_a_dismissal_ends_it_without_its_cleanup(shop):
    """RUN-CANCEL-DISMISS"""
    new = saga(shop, "audit", "charge")
    await shop.cancel_after_deploy(saga(shop, "charge"), new)
    await cancel(shop.store, ORDER, dismiss=True)
    assert (await shop.work(new), shop.done) == (CANCELLED, [])


async def test_behind_a_patch_a_step_with_a_result_hides_nothing(shop, caplog):
    async def new(run: Run):
        if await run.patched("risk"):
            await shop.step(run, "get_risk")
        await saga(shop, "charge")(run)

    assert await shop.cancel_after_deploy(saga(shop, "charge"), new) == CANCELLED
    assert (shop.done, caplog.messages) == (["undo charge"], [])


async def test_twin_an_early_answer_is_not_missed(shop, caplog):
    order = saga(shop, "charge", "pack", later=["thank"])
    shop.outages["pack"] = 1
    await start(shop.store, ORDER)
    await shop.store.checkpointer.supply(ORDER, "shipped", True)
    await Worker(shop.store).settle(order)
    await cancel(shop.store, ORDER)
    assert await shop.work(order) == CANCELLED
    assert shop.done == ["charge", "undo charge"]


async def test_twin_a_background_step_that_has_failed_hides_nothing(shop):
    async def order(run: Run):
        reminder = asyncio.create_task(shop.step(run, "remind"))
        try:
            await saga(shop, "charge", "pack", "label")(run)
        finally:
            reminder.cancel()

    shop.outages["remind"] = 99
    assert await shop.cancel_after_deploy(order, order) == CANCELLED
    assert shop.done == ["undo charge pack label"]


async def in_a_task(shop, run):
    await asyncio.gather(shop.step(run, "audit"), shop.step(run, "check"))


async def for_each(shop, run):
    await run.each("audit", shop.act_later, map(str, range(300)))


async def of_the_library(shop, run):
    await run.tag("tag", {"state": "new"})
    await run.tell("tell", "new")


async def with_options(shop, run):
    await shop.step(run, "audit", at_most_once=True, timeout=HOUR)


async def a_wait(shop, run):
    await run.awaiting("approved", bool)


async def a_sleep(shop, run):
    await run.sleep("think", HOUR)


@in_turn(
    pytest.mark.parametrize(
        "added", [in_a_task, for_each, of_the_library, with_options, a_wait, a_sleep]
    ),
    POLICIES,
)
async def test_a_patch_lets_a_refused_cancellation_clean_up(shop, added):
    """RUN-ADDED-REFUSED"""
    is_patched = False

    async def new(run: Run):
        if not is_patched or await run.patched("added"):
            await added(shop, run)
        await saga(shop, "charge")(run)

    assert missed_by(await shop.cancel_after_deploy(saga(shop, "charge"), new)) == "'charge'"
    is_patched = True
    await revive(shop.store, ORDER)
    assert (await shop.work(new), shop.done) == (CANCELLED, ["undo charge"])


@in_turn(pytest.mark.parametrize("changed", ["a", "b", "c", "abc"]), POLICIES)
async def test_a_call_is_missed_although_other_branches_have_got_further(shop, changed):
    """RUN-ADDED-REFUSED: a refused pass leaves the order as it is, so the next is refused too."""

    def version(changed):
        async def parcel(run, name, packed):
            for step in ["pick", "audit", "pack"] if name in changed else ["pick", "pack"]:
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

    missed = missed_by(await shop.cancel_after_deploy(version(""), version(changed)))
    assert sorted(missed.split(", ")) == [f"'pack {name}'" for name in changed]
    await revive(shop.store, ORDER)
    assert missed_by(await shop.work(version(changed))) == missed
    await revive(shop.store, ORDER)
    assert (await shop.work(version("")), shop.done) == (CANCELLED, ["undo abc"])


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


@in_turn(pytest.mark.parametrize("change", [{"steps": ["audit"]}, {"sleeps": False}]), POLICIES)
async def test_a_recorded_sleep_is_missed_too(shop, change):
    """RUN-ADDED-REFUSED"""
    ended = await shop.cancel_after_deploy(sleeper(shop), sleeper(shop, **change))
    assert (missed_by(ended), shop.done) == ("'trial'", [])


async def test_a_missed_child_is_cancelled_with_the_whole_cleanup(shop):
    """RUN-ADDED-REFUSED"""

    async def parcel(run: Run):
        await run.awaiting("delivered", bool)

    async def work(*steps):
        async def order(run: Run):
            for step in steps:
                await shop.step(run, step)
            try:
                await run.child("ship", "parcel/1", returns=None)
            except Cancelled:
                await shop.step(run, "refund")
                raise

        await Worker(shop.store).settle({"order": order, "parcel": parcel})
        return await result(shop.store, ORDER)

    await start(shop.store, ORDER)
    await work()
    await cancel(shop.store, ORDER)
    assert missed_by(await work("audit")) == "'ship'"
    await revive(shop.store, ORDER)
    assert (await work(), shop.done) == (CANCELLED, ["refund"])
    assert (await result(shop.store, "parcel/1")).cancelled


@in_turn(
    pytest.mark.parametrize("retry", [None, Retry(attempts=1), Retry(100 * HOUR, 100 * HOUR)]),
    POLICIES,
)
async def test_an_added_step_that_keeps_failing_does_not_hide_the_charge(shop, retry):
    """RUN-ADDED-REFUSED: whether the workflow has failed at it, or it waits for its retry."""
    is_patched = False

    async def new(run: Run):
        if not is_patched or await run.patched("audit"):
            await shop.step(run, "audit", retry=retry)
        await saga(shop, "charge", later=["thank"])(run)

    await shop.run(saga(shop, "charge"))
    shop.outages["audit"] = 99
    await signal(shop.store, ORDER, "shipped", True)
    await shop.work(new)
    await cancel(shop.store, ORDER)
    assert missed_by(await shop.work(new)) == "'charge'"
    is_patched = True
    await revive(shop.store, ORDER)
    assert await shop.work(new) == CANCELLED
    assert shop.done == ["charge", "undo charge"]


@in_turn(pytest.mark.parametrize("cleanup", ["release", "get_deposit"]), POLICIES)
async def test_an_added_step_of_a_cleanup_runs_only_by_force(shop, cleanup):
    """RUN-HISTORY"""

    async def new(run: Run):
        try:
            await shop.step(run, "rent")
        finally:
            await shop.step(run, cleanup, retry=Retry())
        await saga(shop, "charge")(run)

    shop.outages[cleanup] = 1
    assert await shop.cancel_after_deploy(saga(shop, "rent", "charge"), new) is None
    assert (shop.done, await revive(shop.store, ORDER, force=True)) == ([], True)
    assert await shop.work(new) == CANCELLED
    assert shop.done == [cleanup, "undo charge"]


async def test_a_deploy_during_the_cleanup_does_not_change_what_it_undoes(shop):
    """RUN-ADDED-REFUSED"""
    shop.outages["undo charge"] = 3
    old = saga(shop, "charge")
    assert not (await shop.cancel_after_deploy(old, old)).cancelled
    await revive(shop.store, ORDER)
    assert missed_by(await shop.work(saga(shop, "fee", "charge"))) == "'charge'"
    await revive(shop.store, ORDER)
    assert (await shop.work(old), shop.done) == (CANCELLED, ["undo charge"])


@pytest.mark.parametrize(
    ("added", "missed"),
    [({"first": ["audit"]}, "'rent'"), ({"then": ["audit"]}, "'draining'")],
    ids=["before a record", "after the last record"],
)
@in_turn(pytest.mark.parametrize("is_given_up", [False, True]), POLICIES)
async def test_a_deploy_does_not_end_a_cleanup(shop, added, missed, is_given_up):
    """RUN-ADDED-REFUSED, RUN-ADDED-UNSEEN"""
    assert await shop.cancel_after_deploy(rental(shop), rental(shop)) is None
    assert missed_by(await shop.work(rental(shop, **added))) == missed
    if is_given_up:
        await cancel(shop.store, ORDER, give_up=missed.strip("'"))
        assert (await shop.work(rental(shop, **added)), shop.done) == (CANCELLED, [])
        [warning] = cancellation_warnings(await shop.records())
        assert missed in warning
    else:
        await revive(shop.store, ORDER)
        assert (await shop.work(rental(shop)), shop.done) == (CANCELLED, ["give back"])


@in_turn(pytest.mark.parametrize("changed", ["", " a", " b"]), POLICIES)
async def test_a_deploy_does_not_end_the_cleanup_of_one_branch(shop, changed):
    """RUN-ADDED-REFUSED"""

    def version(changed):
        async def order(run: Run):
            rentals = [rental(shop, ["audit"] * (n == changed), name=n) for n in (" a", " b")]
            await asyncio.gather(*(one(run) for one in rentals))

        return order

    assert await shop.cancel_after_deploy(version(""), version("")) is None
    if changed:
        assert missed_by(await shop.work(version(changed))) == f"'rent{changed}'"
        await revive(shop.store, ORDER)
    assert await shop.work(version("")) == CANCELLED
    assert sorted(shop.done) == ["give back a", "give back b"]


async def test_twin_a_step_inside_a_step_of_the_cleanup_is_not_missed(shop, caplog):
    """RUN-ADDED-REFUSED: no replay reaches it."""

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


async def test_twin_a_step_inside_a_step_that_waits_for_its_retry_is_not_missed(shop):
    """RUN-ADDED-REFUSED"""

    async def order(run: Run):
        async def pack() -> None:
            await shop.step(run, "label")
            raise ConnectionError

        try:
            await run.step("pack", pack, retry=Retry(100 * HOUR, 100 * HOUR))
        except Cancelled:
            await shop.step(run, "refund")
            raise

    assert (await shop.cancel_after_deploy(order, order), shop.done) == (CANCELLED, ["refund"])


@in_turn(pytest.mark.parametrize("returns", [None, str]), POLICIES)
async def test_twin_a_step_that_has_timed_out_is_not_taken_for_an_added_one(shop, returns, caplog):
    """RUN-ADDED-REFUSED"""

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


async def test_twin_cancelled_may_come_at_a_failed_step(shop, caplog):
    """RUN-ADDED-REFUSED: the chosen call is the one after it."""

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
    """RUN-ADDED-UNSEEN"""

    async def give_up(shop):
        await shop.run(saga(shop, "charge", "pack"))
        await cancel(shop.store, ORDER, give_up="pack")
        return saga(shop, "charge", "audit", "pack")

    reference = Shop()
    await reference.work(await give_up(reference))
    records = await reference.records()
    later = list(records)[list(records).index(keys.CANCEL) + 1 :]
    for kept in range(later.index("undo charge") + 1):
        shop = Shop()
        new = await give_up(shop)
        for key in later[:kept]:
            await shop.store.checkpointer.supply(ORDER, key, records[key])
        assert await shop.work(new) == CANCELLED
        assert shop.done == ["charge", "pack", "undo charge"]
