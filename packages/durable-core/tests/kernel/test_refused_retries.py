"""Rule 6, for operators: a retry after a compensation is refused, and how they go on from there."""

import asyncio
from contextlib import suppress

import pytest
from services import CANCELLED, HOUR, ID, ONCE, has_failed

from durable_core import Cancelled, Finished, GiveUp, Retry, StepFailed, cancel, revive
from durable_core.errors import RetryRefused

COUNTED = Retry(attempts=1, count_lost=True)


def shipping(w, cause):
    """Returns a workflow that ships, or fails in some way until the outage is over."""

    async def ship_or_give_up() -> None:
        if w.down.get("ship"):
            raise GiveUp("no such address")
        await w.do("ship")

    async def ship(run):
        if cause == "bug" and w.down.get("ship"):
            raise KeyError("address")
        if cause == "child":
            await run.child("ship", "ship/1", returns=str)
        elif cause == "give up":
            await run.step("ship", ship_or_give_up)
        elif cause == "each":
            await run.each("item", w.do, ["ship"], retry=ONCE)
        else:
            await w.step(run, "ship", retry=None if cause == "own exception" else ONCE)

    w.functions["ship"] = lambda run: w.step(run, "ship", retry=ONCE)
    return ship


CAUSES = ["policy", "own exception", "give up", "each", "child", "bug"]


def in_except(w, ship):
    async def main(run):
        try:
            await ship(run)
        except Exception:
            await w.step(run, "refund")
            raise

    return main


def in_finally(w, ship):
    async def main(run):
        try:
            await ship(run)
        finally:
            await w.step(run, "refund")

    return main


def in_another_branch(w, ship):
    async def main(run):
        task = asyncio.create_task(ship(run))
        await asyncio.wait([task])
        if task.exception():
            await w.step(run, "refund")
        await task

    return main


async def fail_and_refund(w, form=in_except, cause="policy"):
    await w.start(form(w, shipping(w, cause)), ship=9)
    assert has_failed(await w.work(3))
    assert w.done == ["refund"]
    w.down.clear()


@pytest.mark.parametrize("cause", CAUSES)
@pytest.mark.parametrize("form", [in_except, in_finally])
async def test_the_client_and_the_worker_refuse_and_force_ships(w, form, cause):
    await fail_and_refund(w, form, cause)
    with pytest.raises(RetryRefused, match="has run 'refund' since its failure") as refused:
        await w.retry()
    assert refused.value.may_force
    assert await w.store.revive(ID)  # as SQL does
    assert has_failed(await w.work(3))
    assert w.done == ["refund"]
    assert await revive(w.store, ID, force=True)
    assert (await w.work(1), w.done) == (Finished(None), ["refund", "ship"])


async def test_a_refund_in_another_branch_is_neither_contradicted_nor_repeated(w):
    await fail_and_refund(w, in_another_branch)
    with pytest.raises(RetryRefused) as refused:
        await w.retry()
    assert refused.value.repeats == ("ship",)
    await w.cancel()
    assert (has_failed(await w.work(), "--dismiss"), w.done) == (True, ["refund"])


async def test_force_keeps_the_idempotency_key_and_counts_once(w):
    seen = set()

    async def ship(run):
        seen.add(run.idempotency_key("ship"))
        await w.step(run, "ship", retry=ONCE)

    await w.start(in_finally(w, ship), ship=2)
    await revive(w.store, ID, force=True)
    assert has_failed(await w.work())
    await w.store.revive(ID)
    assert has_failed(await w.work(), "A retry is refused")
    assert (w.tried, len(seen)) == (["ship", "refund", "ship"], 1)


async def test_force_is_refused_if_it_could_withdraw_nothing(w):
    await w.start(in_except(w, lambda run: w.step(run, "ship", failures=(OSError,))), ship=1)
    with pytest.raises(RetryRefused, match="Start a new run"):
        await revive(w.store, ID, force=True)


async def test_a_bug_after_the_refund_is_retried_and_ships_nothing(w):
    async def main(run):
        try:
            await w.step(run, "ship", retry=ONCE)
        except StepFailed:
            await w.step(run, "refund")
            return templates["apology"]

    templates = {}
    await w.start(main, ship=1)
    assert has_failed(await w.work(3), "KeyError")
    templates["apology"] = "sorry"
    assert await w.retry()
    assert (await w.work(), w.done) == (Finished("sorry"), ["refund"])


async def test_a_refusal_does_not_outlast_its_failure(w):
    async def main(run):
        with suppress(handled):
            await in_except(w, shipping(w, "policy"))(run)
        await w.step(run, "mail")
        raise GiveUp("no survey")

    handled = ()
    await w.start(main, ship=1)
    handled = StepFailed
    await w.store.revive(ID)
    assert has_failed(await w.work(), "no survey")
    assert await w.retry()


async def test_a_failed_refund_is_retried_and_the_step_before_it_is_not(w):
    await w.start(in_except(w, shipping(w, "policy")), ship=1, refund=3)
    assert has_failed(await w.work(3), "refund")
    assert await w.retry()
    assert (has_failed(await w.work(), "ship"), w.done) == (True, ["refund"])


# Cancellation


@pytest.mark.parametrize("cause", ["policy", "own exception", "child"])
async def test_a_cancellation_leaves_it_failed_unless_it_dismisses(w, cause):
    await fail_and_refund(w, cause=cause)
    await w.cancel()
    assert has_failed(await w.work(), "--dismiss")
    await cancel(w.store, ID, "stop", dismiss=True)
    assert (await w.work(), w.done) == (CANCELLED, ["refund"])


def refunding(w, work, **options):
    async def main(run):
        try:
            await work(run)
        except Cancelled:
            await w.step(run, "refund", **options)
            raise

    return main


async def test_dismiss_skips_no_cleanup_that_can_run(w):
    await w.start(refunding(w, shipping(w, "policy")), ship=1)
    await cancel(w.store, ID, "stop", dismiss=True)
    assert (await w.work(), w.done) == (CANCELLED, ["refund"])


async def test_a_cancellation_does_not_pass_over_the_refund_of_a_workflow_that_gave_up(w):
    async def work(run):
        await w.step(run, "charge")
        raise GiveUp("out of stock")

    await w.start(refunding(w, work))
    await w.cancel()
    assert has_failed(await w.work(), "undo its steps by hand")


@pytest.mark.parametrize(("retry", "is_repeated"), [(ONCE, True), (COUNTED, False)])
async def test_a_second_cancel_retries_a_failed_cleanup_unless_it_is_counted(w, retry, is_repeated):
    await w.start(refunding(w, lambda run: run.sleep("rent", 9 * HOUR), retry=retry), refund=1)
    for _ in range(2):
        await w.cancel()
        await w.work()
    assert w.done == ["refund"] * is_repeated
    await w.retry()
    assert (await w.work(), w.done) == (CANCELLED, ["refund"])


@pytest.mark.parametrize("operation", ["retry", "cancel"])
async def test_no_refund_is_added_to_the_voucher_that_has_replaced_it(w, operation):
    async def main(run):
        try:
            await run.awaiting("shipped", bool)
        except Cancelled:
            try:
                await w.step(run, "refund", retry=ONCE)
            except StepFailed:
                await w.step(run, "voucher")
                raise
            raise

    await w.start(main, refund=1)
    await w.cancel()
    await w.work()
    with suppress(RetryRefused):
        await getattr(w, operation)()
    assert (has_failed(await w.work()), w.done) == (True, ["voucher"])


async def test_a_refused_retry_names_the_branch_whose_cleanup_has_not_run(w, caplog):
    async def rent(run, name, hours):
        try:
            await run.sleep(name, hours * HOUR)
            await w.step(run, f"use {name}", retry=ONCE)
        finally:
            await w.step(run, f"give back {name}")

    w.down["use a"] = 1
    await w.start(lambda run: asyncio.gather(rent(run, "a", 0.5), rent(run, "b", 9)))
    assert has_failed(await w.work(1))
    assert "and no cleanup has run around rent (" in caplog.text
    with pytest.raises(RetryRefused, match="no cleanup has run around rent"):
        await w.retry()
