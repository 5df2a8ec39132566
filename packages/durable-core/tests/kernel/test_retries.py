"""Rule 6, for operators: a retry or a cancellation withdraws a failure, unless it was answered."""

import asyncio

import pytest
from services import CANCELLED, HOUR, ID, ONCE, has_failed

from durable_core import Cancelled, Finished, StepFailed
from durable_core.errors import RetryRefused


async def test_a_retry_runs_only_the_failed_items_of_each(w):
    async def main(run):
        return await run.each("item", w.do, "abcd", at_once=2, retry=ONCE)

    assert has_failed(await w.start(main, a=1, c=1))
    assert await w.retry()
    assert (await w.work(), w.done) == (Finished(list("abcd")), list("bdac"))


@pytest.mark.parametrize("operation", ["retry", "cancel"])
async def test_a_failed_parent_follows_its_child(w, operation):
    async def main(run):
        try:
            await run.child("child", "ship/1", returns=str)
        except Cancelled:
            await w.step(run, "refund")
            raise

    w.functions["ship"] = lambda run: w.step(run, "ship", retry=ONCE)
    await w.start(main, ship=2)
    assert await w.retry()  # in vain
    assert has_failed(await w.work(1))
    await getattr(w, operation)()
    expected = (Finished(None), ["ship"]) if operation == "retry" else (CANCELLED, ["refund"])
    assert (await w.work(1), w.done) == expected


async def test_a_retry_does_not_change_one_of_a_steps_failures_and_a_cancellation_does(w):
    async def main(run):
        try:
            await w.step(run, "charge", failures=(ConnectionError,))
        except Cancelled:
            await w.step(run, "release")
            raise

    await w.start(main, charge=1)
    await w.retry()
    assert has_failed(await w.work())
    await w.cancel()
    assert (await w.work(), w.tried) == (CANCELLED, ["charge", "release"])


async def test_a_supplied_result_settles_an_unknown_outcome(w):
    assert has_failed(await w.start(lambda run: w.step(run, "pay", at_most_once=True), pay=1))
    await w.retry()
    assert has_failed(await w.work(), "OutcomeUnknown")
    await w.store.checkpointer.supply(ID, "pay", "paid")
    await w.retry()
    assert (await w.work(), w.tried) == (Finished("paid"), ["pay"])


async def test_a_failure_that_later_code_has_answered_is_not_withdrawn_by_a_wakeup(w):
    """The worker dies as the workflow fails, and the next one has a handler."""
    handled = ()
    fail = w.store.fail

    async def die(*_, **__):
        w.store.fail = fail

    async def main(run):
        try:
            await w.step(run, "ship", retry=ONCE)
        except handled:
            await w.step(run, "refund")
        await run.sleep("pause", HOUR / 2)

    w.store.fail = die
    await w.start(main, ship=1)
    handled = StepFailed
    assert (await w.work(3), w.done) == (Finished(None), ["refund"])


async def test_a_retry_does_not_wait_for_a_child_that_the_failure_has_cancelled(w):
    async def main(run):
        async with asyncio.TaskGroup() as group:
            group.create_task(run.child("bill", "bill/1", returns=bool, cancellable=True))
            await run.sleep("pack", HOUR / 2)
            await w.step(run, "ship", retry=ONCE)

    w.functions["bill"] = lambda run: run.awaiting("paid", bool)
    await w.start(main, ship=1)
    await w.work(1)
    with pytest.raises(RetryRefused, match="cancelled a child"):
        await w.retry()
    assert (await w.result("bill/1")).cancelled


async def test_a_failure_does_not_wait_for_a_step_that_it_has_cancelled(w):
    async def main(run):
        heartbeat = asyncio.create_task(run.step("beat", asyncio.Event().wait))
        try:
            await w.step(run, "ship", retry=ONCE)
        finally:
            heartbeat.cancel()

    async with asyncio.timeout(30):
        assert has_failed(await w.start(main, ship=1))
