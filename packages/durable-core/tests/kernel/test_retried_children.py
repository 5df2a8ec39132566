"""A failed child is retried through its parent, once for each retry of that."""

import asyncio
from contextlib import suppress
from datetime import timedelta

import pytest
from services import CANCELLED, HOUR, ID, ONCE, has_failed

from durable_conformance.memory import MemoryDurable
from durable_core import (
    Cancelled,
    Finished,
    GiveUp,
    StepFailed,
    Worker,
    cancel,
    delete,
    revive,
    signal,
    status,
)
from durable_core.errors import RetryRefused

CHILD = "ship/1"
SECOND = timedelta(seconds=1)


@pytest.fixture(autouse=True)
def _with_a_child(w):
    w.functions["ship"] = lambda run: w.step(run, "ship", retry=ONCE)


def ship(run, key="ship", child=CHILD):
    return run.child(key, child, returns=object)


def refunding(w, handled, work=ship):
    async def main(run):
        try:
            return await work(run)
        except handled:
            await w.step(run, "refund")
            raise

    return main


@pytest.mark.parametrize("is_supplied", [False, True])
async def test_a_child_does_not_ship_what_its_parent_has_refunded(w, is_supplied):
    await w.start(refunding(w, StepFailed), ship=1)
    if is_supplied:
        await w.store.checkpointer.supply(CHILD, "label", "by hand")
    with pytest.raises(RetryRefused, match="Retry the parent") as refused:
        await revive(w.store, CHILD)
    assert refused.value.parent == ID
    for _ in range(2):
        assert await w.store.revive(CHILD)  # as SQL does
        await w.work()
    assert (await w.result(CHILD)).reason.count("retry the parent") == 1
    assert w.done == ["refund"]


async def test_the_refusal_names_the_outermost_parent_whose_retry_reaches_the_child(w):
    w.functions["middle"] = ship
    await w.start(lambda run: ship(run, "middle", "middle/1"), ship=1)
    with pytest.raises(RetryRefused) as refused:
        await revive(w.store, CHILD)
    await revive(w.store, refused.value.parent)
    assert await w.work() == Finished("ship")


@pytest.mark.parametrize("first", [ID, CHILD])
@pytest.mark.parametrize("has_turn_between", [False, True])
async def test_sql_that_retries_the_whole_family_runs_the_child_once(w, first, has_turn_between):
    await w.start(ship, ship=1)
    for workflow in first, ID, CHILD:
        await w.store.revive(workflow)
        if has_turn_between:
            await w.work()
    assert (await w.work(), w.tried) == (Finished("ship"), ["ship", "ship"])


async def test_not_even_force_retries_the_child_of_a_parent_that_has_finished(w):
    async def main(run):
        with suppress(StepFailed):
            await ship(run)

    await w.start(main, ship=1)
    with pytest.raises(RetryRefused, match="has ended without it"):
        await revive(w.store, CHILD, force=True)


@pytest.mark.parametrize("operation", ["retry", "cancel"])
async def test_a_parent_takes_the_result_of_a_child_that_was_forced(w, operation):
    await w.start(refunding(w, Cancelled), ship=1)
    await revive(w.store, CHILD, force=True)
    await w.work()
    await getattr(w, operation)()
    assert (await w.work(), w.done) == (Finished("ship"), ["ship"])


async def test_force_does_not_reach_a_child_that_has_refunded(w):
    w.functions["ship"] = refunding(w, StepFailed, w.functions["ship"])
    await w.start(ship, ship=1)
    await revive(w.store, ID, force=True)
    assert (has_failed(await w.work(), "A retry is refused"), w.done) == (True, ["refund"])
    await revive(w.store, CHILD, force=True)
    await w.retry()
    assert await w.work() == Finished("ship")


def with_a_late_sibling(w):
    """The child "late/1" fails after its parent, which never sees that."""

    async def late(run):
        await run.sleep("pack", HOUR)
        await w.step(run, "late", retry=ONCE)
        try:
            await run.awaiting("delivered", bool)
        except Cancelled:
            await w.step(run, "recall")
            raise

    async def both(run):
        await asyncio.gather(ship(run), ship(run, "late", "late/1"))

    w.functions["late"] = late
    return refunding(w, Cancelled, both)


async def test_one_retry_reaches_a_child_that_has_failed_after_its_parent(w):
    await w.start(with_a_late_sibling(w), ship=1, late=1)
    await w.work(1)
    await w.retry()
    await w.work()
    await signal(w.store, "late/1", "delivered", True)
    assert (await w.work(), sorted(w.done)) == (Finished(None), ["late", "ship"])


async def test_a_retry_is_not_kept_for_a_child_that_fails_later(w):
    await w.start(with_a_late_sibling(w), ship=1, late=1)
    await w.retry()
    assert has_failed(await w.work(2), "late")
    assert w.tried.count("late") == 1


async def test_the_refund_waits_for_such_a_child_if_it_was_forced(w):
    await w.start(with_a_late_sibling(w), ship=1, late=1)
    await w.work(1)
    await revive(w.store, "late/1", force=True)
    await w.work()
    await w.cancel()
    assert (await w.work(), w.done) == (CANCELLED, ["late", "recall", "refund"])


async def test_a_child_for_which_the_parent_no_longer_waits_is_not_retried(w):
    async def main(run):
        task = asyncio.create_task(run.child("ship", CHILD, returns=object, cancellable=False))
        if not is_deployed:
            await task
        await asyncio.sleep(0)
        task.cancel()
        await w.step(run, "refund")
        await run.awaiting("closed", bool)

    is_deployed = False
    await w.start(main, ship=1)
    is_deployed = True
    await w.retry()
    assert (await w.work(), w.done) == (None, ["refund"])


async def test_a_cancelled_parent_that_stays_failed_stops_its_children(w):
    async def main(run):
        running = asyncio.create_task(ship(run))
        await run.sleep("check", HOUR)
        raise GiveUp(f"no stock for {running.get_name()}")

    w.functions["ship"] = lambda run: run.awaiting("packed", bool)
    await w.start(main)
    await w.work(1)
    await w.cancel()
    assert has_failed(await w.work(), "--dismiss")
    assert (await w.result(CHILD)).cancelled


async def test_the_failed_cleanup_of_a_cancelled_child_is_retried_alone(w):
    w.functions["ship"] = refunding(w, Cancelled, lambda run: run.awaiting("packed", bool))
    await w.start(ship, refund=3)
    await w.cancel()
    assert await w.work(3) == CANCELLED
    w.down.clear()
    await revive(w.store, CHILD)
    await w.work()
    assert w.done == ["refund"]


async def test_the_child_of_a_cleanup_runs_again_for_a_retry_and_not_for_a_cancel(w):
    async def main(run):
        try:
            await run.awaiting("paid", bool)
        finally:
            await ship(run)

    await w.start(main, ship=1)
    for _ in range(2):
        await w.cancel()
        assert has_failed(await w.work())
    await w.retry()
    assert (await w.work(), w.tried) == (CANCELLED, ["ship", "ship"])


@pytest.mark.parametrize("end", [None, cancel, delete])
async def test_a_supplied_result_stands_for_the_child(w, end):
    await w.start(ship, ship=1)
    if end is not None:
        await end(w.store, CHILD)
        await w.work()
    await w.store.checkpointer.supply(ID, "ship", "by hand")
    await w.retry()
    assert (await w.work(), w.done) == (Finished("by hand"), [])


async def test_a_crash_does_not_use_up_the_retry_of_a_child(w):
    await w.start(ship, ship=1)
    await revive(w.store, CHILD, force=True)
    assert await w.store.begin(SECOND, HOUR)  # by a worker that dies
    await w.work(2)
    assert (await status(w.store, CHILD)).state == "finished"


async def test_a_child_that_has_caught_an_exception_does_not_repeat_its_step_after_a_crash(w):
    async def child(run):
        with suppress(ConnectionError):
            return await w.step(run, "ship")

    async def main(run):
        if await ship(run) is None:
            await w.step(run, "refund")

    finish = w.store.finish

    async def die(*_, **__):
        w.store.finish = finish

    w.functions["ship"] = child
    w.store.finish = die
    await w.start(main, ship=1)
    assert (await w.work(3), w.tried) == (Finished(None), ["ship", "refund"])


async def test_a_cancellation_takes_the_place_of_a_child_that_was_cancelled_before(w):
    w.functions["ship"] = lambda run: run.awaiting("packed", bool)
    await w.start(refunding(w, Cancelled))
    await cancel(w.store, CHILD)
    assert has_failed(await w.work())
    await w.cancel()
    assert (await w.work(), w.done) == (CANCELLED, ["refund"])


async def test_an_operator_can_give_up_a_failed_child_that_no_worker_serves(w, caplog):
    def ship_elsewhere(run):
        return run.child("ship", CHILD, returns=object, queue="depot")

    await w.start(refunding(w, Cancelled, ship_elsewhere), ship=1)
    await Worker(MemoryDurable(memory=w.store.memory, queue="depot")).settle(w.functions)
    assert has_failed(await w.work())
    await w.cancel()
    assert await w.work(1) is None
    assert caplog.text.count(f"failed child {CHILD}. To stop waiting: durable cancel") == 1
    await cancel(w.store, ID, "stop", give_up="ship")
    assert await w.work() == CANCELLED
    assert w.done == ["refund"]
