"""A cancelled parent whose child has failed waits for what still runs, and nothing loops."""

import asyncio
import re
import shlex
from contextlib import suppress
from itertools import count, pairwise

import pytest
from combining import in_turn
from timed_family import ONCE, ORDER, Family, fanned_out, gathered, grouped, one_parcel, send
from timed_world import CACHES, in_virtual_time, now, seconds

from durable_core import Cancelled, Finished, JsonCodec, Retry, StepFailed
from durable_flow.runtime import cancel, delete, revive, status

COUNTED = Retry(attempts=1, count_lost=True)


@in_turn(
    pytest.mark.parametrize("cache", CACHES, ids=["replayed", "cached"]),
    pytest.mark.parametrize("levels", [2, 3]),
    pytest.mark.parametrize("body", [gathered, grouped, fanned_out]),
)
@in_virtual_time
async def test_the_refund_follows_the_steps_of_revived_children(body, levels, cache):
    """RUN-CANCEL-FAMILY"""
    family = Family(body, levels=levels)
    async with family.worker(cache=cache):
        await family.start()
        await family.revive()
        assert (await family.cancel()).cancelled
    assert family.done == ["ship a", "ship b", "refund"]


@pytest.mark.parametrize("levels", [2, 3])
@in_turn(
    pytest.mark.parametrize("item", "ab"), pytest.mark.parametrize("body", [grouped, gathered])
)
@in_virtual_time
async def test_the_refund_follows_a_sibling_that_was_retried_by_its_id(body, item, levels):
    """RUN-CANCEL-FAMILY"""
    family = Family(body, levels=levels)

    @family.define
    async def parcel(run):
        if run.workflow == "parcel/b":  # fails after its parent
            await run.sleep("pack", seconds(0.5))
        await family.parcel(run)

    async with family.worker():
        await family.start()
        await family.revive(f"parcel/{item}")
        assert (await family.cancel()).cancelled
    assert family.done == [f"ship {item}", "refund"]
    assert not await family.store.workflows(state="failed")


@in_virtual_time
async def test_the_refund_follows_a_grandchild_whose_parent_ends_without_a_cleanup():
    """RUN-CANCEL-FAMILY"""

    async def body(run):
        sending = asyncio.create_task(send(run, "a"))
        await asyncio.wait([sending, asyncio.create_task(family.step(run, "label"))], timeout=0.1)
        raise TypeError("a bug")

    family = Family(body, levels=3)
    family.down.clear()
    async with family.worker():
        await family.start()
        assert await family.state() == "failed"
        assert (await family.cancel()).cancelled
    assert family.done == ["label", "ship a", "refund"]


class PrivateAttempts:
    """The default codec reads all that this one writes, except the records of failed attempts."""

    def encode(self, value):
        is_attempt = isinstance(value, dict) and "attempt" in value
        return "!" * is_attempt + JsonCodec().encode(value)

    def decode(self, encoded):
        return JsonCodec().decode(encoded.removeprefix("!"))


@pytest.mark.parametrize("codec", [None, PrivateAttempts()], ids=["same codec", "other codec"])
@in_virtual_time
async def test_an_overdue_parent_waits_for_a_child_that_runs_in_another_queue(codec):
    """RUN-CANCEL-FAMILY"""

    async def body(run):
        await send(run, "a", queue="host")

    family = Family(body)
    async with family.worker(), family.worker("host", codec):
        await family.start(deadline=seconds(5))
        await family.revive()
        await asyncio.sleep(30)
    assert family.done == ["ship a", "refund"]


@pytest.mark.parametrize("levels", [2, 3])
@in_virtual_time
async def test_a_revived_parent_gets_the_result_of_a_child_that_finishes(levels):
    """RUN-CANCEL-REVIVED"""
    family = Family(levels=levels)
    family.functions["parcel"] = family.ship
    async with family.worker():
        await family.start()
        await family.revive()
        assert await family.cancel() == Finished(None)
    assert family.done == ["ship a"]


@pytest.mark.parametrize("revived", [ORDER, "parcel/a"])
@in_virtual_time
async def test_a_revived_call_beside_the_chosen_one_raises_cancelled(revived):
    """RUN-CANCEL-REVIVED"""

    async def body(run):
        await asyncio.gather(run.awaiting("paid", bool), send(run, "a"))

    family = Family(body)
    async with family.worker():
        await family.start()
        await family.revive(revived)
        assert (await family.cancel()).cancelled
    assert family.done == ["ship a", "refund"]


def branches_that_clean_up():
    async def branch(run, item):
        try:
            await send(run, item)
        except Cancelled:
            await family.step(run, f"restock {item}")
            raise

    async def body(run):
        await asyncio.gather(branch(run, "a"), branch(run, "b"))

    family = Family(body)
    return family


@pytest.mark.parametrize("children", ["running", "waiting", "failed"])
@in_virtual_time
async def test_each_branch_cleans_up_whose_child_had_failed(children):
    """RUN-CANCEL-REVIVED"""
    family = branches_that_clean_up()
    async with family.worker():
        await family.start()
        if children != "failed":
            await family.revive()
        await asyncio.sleep(30 if children == "waiting" else 0)
        assert (await family.cancel()).cancelled
    assert sorted(family.done[-3:]) == ["refund", "restock a", "restock b"]


@pytest.mark.parametrize("cleanup", ["waits", "returns"])
@in_virtual_time
async def test_twin_the_wait_does_not_change_which_call_is_chosen(cleanup, caplog):
    async def send_or_restock(run):
        try:
            await send(run, "a")
        except Cancelled:
            await family.step(run, "restock")
            raise

    async def body(run):
        await asyncio.gather(run.awaiting("paid", bool), send_or_restock(run))

    family = Family(body)

    @family.define
    async def parcel(run):
        with suppress(Cancelled):
            await family.parcel(run)
        if cleanup == "waits":
            await run.awaiting("returned", bool)

    async with family.worker():
        await family.start()
        caplog.clear()
        assert (await family.cancel()).cancelled
    assert (family.done, caplog.messages) == (["restock", "refund"], [])


@in_virtual_time
async def test_twin_a_branch_whose_waiting_child_still_finishes_does_not_clean_up():
    family = branches_that_clean_up()
    family.durations.clear()

    @family.define
    async def parcel(run):
        with suppress(Cancelled if run.workflow == "parcel/b" else ()):
            await family.parcel(run)

    async with family.worker():
        await family.start()
        await family.revive()
        assert (await family.cancel()).cancelled
    assert family.done[2:] == ["restock a", "refund"]


@in_virtual_time
async def test_twin_a_branch_whose_child_has_finished_by_hand_does_not_clean_up():
    family = branches_that_clean_up()
    family.functions["parcel"] = family.ship
    family.durations.clear()
    async with family.worker():
        await family.start()
        await family.revive("parcel/b")
        assert (await family.cancel()).cancelled
    assert family.done == ["ship b", "restock a", "refund"]


@in_virtual_time
async def test_a_failed_parent_warns_of_a_child_that_has_finished_since(caplog):
    """RUN-CANCEL-REVIVED"""
    family = Family()
    family.functions["parcel"] = family.ship
    async with family.worker():
        await family.start()
        await family.revive("parcel/a")
        assert (await family.cancel()).cancelled
    assert family.done == ["ship a", "refund"]
    assert caplog.text.count("its child parcel/a was retried and has finished") == 1


@in_virtual_time
async def test_the_interval_of_the_looks_doubles_up_to_a_minute():
    """RUN-CANCEL-FAMILY"""
    passes = []

    async def body(run):
        passes.append(now())
        await one_parcel(run)

    family = Family(body)
    family.durations["ship a"] = 250
    async with family.worker():
        await family.start()
        await family.revive()
        passes.clear()
        await family.cancel(wait=200)
        listed = await status(family.store, ORDER)
    intervals = [round(later - earlier) for earlier, later in pairwise(passes)]
    assert intervals == [1, 1, 2, 4, 8, 16, 32, 60, 60]
    assert listed.state == "sleeping"
    assert [wait.key for wait in listed.waiting if wait.kind == "child"] == ["a"]


@in_virtual_time
async def test_a_look_wakes_no_child():
    family = Family(gathered)
    passes = []

    @family.define
    async def parcel(run):
        passes.append(run.workflow)
        try:
            await family.parcel(run)
        except Cancelled:
            await run.awaiting("returned", bool)
            raise

    async with family.worker():
        await family.start()
        await family.revive("parcel/b")
        await family.cancel(wait=0.5)
        passes.clear()
        await asyncio.sleep(15)
        assert not passes
        await asyncio.sleep(30)
    assert family.done == ["ship b", "refund"]


@in_virtual_time
async def test_a_shielded_heartbeat_goes_on_while_the_parent_waits():
    async def beat(run):
        for number in count():
            await run.sleep(f"pause {number}", seconds(2))
            await run.step(f"beat {number}", family.do, "beat")

    async def body(run):
        asyncio.shield(beat(run))
        await send(run, "b")

    family = Family(body)
    async with family.worker():
        await family.start()
        await family.revive()
        assert (await family.cancel()).cancelled
    assert family.done[: family.done.index("ship b")].count("beat") >= 9


@pytest.mark.parametrize("is_caught", [False, True])
@in_virtual_time
async def test_a_long_wait_is_logged_once_and_giving_the_call_up_ends_it(is_caught, caplog):
    """RUN-CANCEL-FAMILY"""

    async def body(run):
        with suppress(StepFailed if is_caught else ()):
            await run.children("send", "parcel", ["a"], returns=object)
        await run.awaiting("paid", bool)

    family = Family(body)
    family.durations["ship a"] = 500
    async with family.worker():
        await family.start()
        [child] = await family.store.workflows(prefix="parcel/")
        await family.revive(child.workflow)
        caplog.clear()
        assert await family.cancel(wait=200) is None
        assert (await family.cancel(wait=1, give_up=offered_name(caplog))).cancelled
        assert len(caplog.messages) == 1
    assert family.done == ["refund"]


@pytest.mark.parametrize("is_revived", [False, True])
@in_virtual_time
async def test_twin_a_parent_does_not_wait_for_a_queue_without_a_worker(is_revived):
    """RUN-CANCEL-FAMILY"""

    async def body(run):
        await send(run, "a", queue="host")

    family = Family(body)
    async with family.worker():
        async with family.worker("host"):
            await family.start()
        if is_revived:
            await family.revive()
        assert (await family.cancel(wait=0.5)).cancelled
    assert family.done == ["refund"]


@pytest.mark.parametrize("is_split", [False, True])
@in_virtual_time
async def test_twin_a_parent_does_not_wait_for_a_cleanup_that_takes_weeks(is_split):
    family = Family(gathered, levels=3, is_split=is_split)
    family.down.remove("ship b")
    family.durations.clear()

    @family.define
    async def parcel(run):
        try:
            await family.parcel(run)
        except Cancelled:
            await run.awaiting("returned", bool)
            raise

    async with family.worker():
        await family.start()
        assert (await family.cancel(wait=0.5)).cancelled
    assert family.done == ["ship b", "refund"]


@pytest.mark.parametrize("is_revived", [False, True])
@in_virtual_time
async def test_a_parent_on_a_split_store_warns_of_a_child_that_may_run(is_revived, caplog):
    """RUN-CANCEL-FAMILY"""
    family = Family(is_split=True)
    async with family.worker():
        await family.start()
        if is_revived:
            await family.revive()
        assert (await family.cancel(wait=1)).cancelled
    assert caplog.text.count("although parcel/a may still run a step") == is_revived


# A child whose `finally` fails after its cancellation


def with_failing_unlock(body, retry=ONCE, **options):
    """Parcel "a" cannot unlock, and the cleanup of "b" waits."""
    family = Family(body, **options)
    family.down = {"lock", "unlock"}

    @family.define
    async def parcel(run):
        if run.workflow == "parcel/b":
            with suppress(Cancelled):
                await run.awaiting("bought", bool)
            await run.awaiting("returned", bool)
            return
        await family.step(run, "lock")
        try:
            await family.ship(run)
        finally:
            await family.step(run, "unlock", retry)

    return family


async def revive_after_the_lock_has_failed(family):
    await family.start()
    family.down.remove("lock")
    await family.revive()


@pytest.mark.parametrize(("stop", "levels"), [(cancel, 2), (cancel, 3), (delete, 3)])
@in_virtual_time
async def test_a_parent_that_waits_for_another_child_does_not_revive_it(stop, levels):
    """RUN-CHILD-FAILED-AGAIN"""
    family = with_failing_unlock(gathered, levels=levels)
    async with family.worker():
        await revive_after_the_lock_has_failed(family)
        await stop(family.store, ORDER)
        await asyncio.sleep(10)
    assert family.tried["unlock"] == 1


@in_virtual_time
async def test_a_parent_that_has_cancelled_its_task_does_not_revive_it():
    """RUN-CHILD-FAILED-AGAIN"""

    async def body(run):
        with suppress(TimeoutError):
            async with asyncio.timeout(5):
                await send(run, "a", cancellable=True)
        await run.awaiting("paid", bool)

    family = with_failing_unlock(body)
    async with family.worker():
        await revive_after_the_lock_has_failed(family)
        await asyncio.sleep(10)
    assert family.tried["unlock"] == 1


@pytest.mark.parametrize(("retry", "attempts"), [(ONCE, 2), (COUNTED, 1)], ids=["plain", "counted"])
@in_virtual_time
async def test_the_end_of_the_parent_retries_it_once_unless_it_is_counted(retry, attempts):
    """RUN-CHILD-FAILED-AGAIN"""
    family = with_failing_unlock(one_parcel, retry)
    async with family.worker():
        await revive_after_the_lock_has_failed(family)
        assert (await family.cancel()).cancelled
    assert family.tried["unlock"] == attempts


# The child of a cleanup


async def shielded(run):
    await asyncio.shield(send(run, "a"))


async def many(run):
    await run.children("send", "parcel", ["a"] + ["c"] * 50, returns=object)


def cleaning_up_with(cleanup, **options):
    family = Family(**options)
    family.functions["parcel"] = family.ship

    @family.define
    async def order(run):
        try:
            await run.awaiting("paid", bool)
        except Cancelled:
            await cleanup(run)
            await family.step(run, "mail")
            raise

    return family


async def fail_in_the_cleanup(family):
    await family.start()
    family.down.add("ship a")
    assert not (await family.cancel(wait=1)).cancelled
    family.down.remove("ship a")


@pytest.mark.parametrize("is_split", [False, True])
@pytest.mark.parametrize("cleanup", [one_parcel, shielded, grouped, fanned_out, many])
@in_virtual_time
async def test_the_offer_to_give_up_a_failed_child_does_not_run_it_again(cleanup, is_split, caplog):
    """RUN-REVIVED-GIVE-UP"""
    family = cleaning_up_with(cleanup, is_split=is_split)
    family.durations.clear()
    async with family.worker():
        await fail_in_the_cleanup(family)
        assert (await family.cancel(wait=1, give_up=offered_name(caplog))).cancelled
    assert family.tried["ship a"] == 1


def offered_name(caplog):
    return shlex.split(re.findall(r"--give-up[ =]('[^']+'|\w+)", caplog.text)[-1])[0]


@pytest.mark.parametrize("has_other_branch", [False, True])
@in_virtual_time
async def test_a_shielded_child_is_given_up_before_cancelled_is_raised(has_other_branch):
    """RUN-REVIVED-GIVE-UP"""

    async def body(run):
        others = [run.awaiting("paid", bool)] if has_other_branch else []
        await asyncio.gather(*others, shielded(run))

    family = Family(body)
    async with family.worker():
        await family.start()
        assert (await family.cancel(give_up="a")).cancelled
    assert family.done == ["refund"]


@in_virtual_time
async def test_twin_a_child_that_is_given_up_while_it_runs_gives_its_result():
    """RUN-REVIVED-GIVE-UP"""
    family = cleaning_up_with(one_parcel)
    async with family.worker():
        await fail_in_the_cleanup(family)
        await family.revive("parcel/a")
        assert (await family.cancel(give_up="a")).cancelled
    assert family.done == ["ship a", "mail"]


@pytest.mark.parametrize("is_split", [False, True])
@pytest.mark.parametrize(("retry", "attempts"), [(COUNTED, 1), (ONCE, 2)], ids=["counted", "twin"])
@in_virtual_time
async def test_a_second_cancel_repeats_no_counted_step_of_a_child(retry, attempts, is_split):
    """RUN-REVIVED-CANCEL"""
    family = cleaning_up_with(one_parcel, is_split=is_split)
    family.durations.clear()
    family.down.add("pay")

    @family.define
    async def parcel(run):
        await family.ship(run)
        await family.step(run, "pay", retry)

    async with family.worker():
        await fail_in_the_cleanup(family)
        await family.revive("parcel/a")
        await family.cancel(wait=1)
        assert family.tried["pay"] == attempts
        family.down.clear()
        await family.revive()
    assert family.done == ["ship a", "pay", "mail"]


@in_virtual_time
async def test_a_second_cancel_does_not_use_the_revival_of_another_step():
    """RUN-STEP-LOST-REVIVE"""

    async def cleanup(run):
        try:
            await family.step(run, "refund", COUNTED)
        finally:
            await family.step(run, "unlock")

    family = cleaning_up_with(cleanup)
    family.down = {"refund", "unlock"}
    async with family.worker():
        await fail_in_the_cleanup(family)
        family.down.clear()
        await family.revive()
        await family.cancel(wait=1)
        assert family.done == ["unlock"]
        await revive(family.store, ORDER, force=True)
        await asyncio.sleep(1)
    assert family.done == ["unlock", "refund", "mail"]


@pytest.mark.parametrize("is_followed", [True, False])
@in_virtual_time
async def test_a_retry_is_offered_only_if_it_reaches_the_child(is_followed, caplog):
    """RUN-CANCEL-WAITS"""

    async def cleanup(run):
        try:
            await one_parcel(run)
        finally:
            if is_followed:
                await family.step(run, "close")

    family = cleaning_up_with(cleanup)
    async with family.worker():
        await fail_in_the_cleanup(family)
        assert ("To retry it" in caplog.text) is not is_followed
        await family.store.revive(ORDER)
        await asyncio.sleep(1)
    assert family.tried["ship a"] == (1 if is_followed else 2)
