"""A workflow is not reported as cancelled while a cleanup is skipped or unfinished."""

import asyncio
from contextlib import suppress

import pytest
from combining import in_turn
from timed_world import CACHES, W, World, in_virtual_time, line_marked, seconds, until

from durable_core import Cancelled, Failed
from durable_flow.runtime import Again, cancel, signal, start

CANCELLED = Failed("no", cancelled=True)


class Shop(World):
    def __init__(self, monkeypatch):
        super().__init__(monkeypatch, latency=0.01)
        self.log = []

    async def note(self, what) -> None:
        self.log.append(what)

    def step(self, run, what):
        return run.step(what, self.note, what)

    async def cancelled(self, order, *, cache=None, **options):
        """Cancels `order` while it waits, and returns its end."""
        async with self.working(lambda run: order(self, run), cache=cache) as store:
            await asyncio.sleep(5)
            await cancel(store, W, "no", **options)
            await asyncio.sleep(5)
            return await self.result()


async def first_of(run, name="collected"):
    tasks = [asyncio.create_task(run.awaiting(one, bool)) for one in (name, f"not {name}")]
    try:
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    except BaseException:  # which cleans nothing up
        tasks[0].cancel()
        raise
    for task in tasks:
        task.cancel()
    return next(task for task in tasks if task in done)


# A race


async def returns(shop, run):
    try:
        await first_of(run)
    except Cancelled:  # returns
        await shop.step(run, "refund")
        raise


async def goes_on(shop, run):
    try:
        await first_of(run)
    except Cancelled:  # goes_on
        await shop.step(run, "refund")
        raise
    await shop.step(run, "ship")


async def reads_too_late(shop, run):
    try:
        winner = await first_of(run)
    except Cancelled:  # reads_too_late
        await shop.step(run, "refund")
        raise
    winner.result()


async def around_a_branch(shop, run):
    try:
        await asyncio.gather(first_of(run))
    except Cancelled:  # around_a_branch
        await shop.step(run, "refund")
        raise


async def in_a_branch(shop, run):
    async def branch():
        try:
            await first_of(run)
        except Cancelled:  # in_a_branch
            await shop.step(run, "refund")
            raise

    await asyncio.gather(branch())


async def catches_it_later(shop, run):
    try:
        await first_of(run)
    except Cancelled:  # catches_it_later
        await shop.step(run, "refund")
    with suppress(Cancelled):
        await shop.step(run, "ship")


UNREAD = [returns, goes_on, reads_too_late, around_a_branch, in_a_branch, catches_it_later]


@in_turn(pytest.mark.parametrize("cache", CACHES), pytest.mark.parametrize("order", UNREAD))
@in_virtual_time
async def test_a_race_that_skips_its_handler_keeps_the_workflow_failed(monkeypatch, order, cache):
    """RUN-CANCEL-RACE-SKIPPED"""
    shop = Shop(monkeypatch)
    ended = await shop.cancelled(order, cache=cache)
    assert not ended.cancelled
    assert line_marked(__file__, order.__name__) in ended.reason
    assert shop.log == []


async def reads_it(shop, run):
    try:
        (await first_of(run)).result()
    except Cancelled:
        await shop.step(run, "refund")
        raise


async def makes_another_call(shop, run):
    try:
        await first_of(run)
        await shop.step(run, "ship")
    except Cancelled:
        await shop.step(run, "refund")
        raise


async def reads_it_in_a_later_try(shop, run):
    winner = await first_of(run)
    try:
        winner.result()
    except Cancelled:
        await shop.step(run, "refund")
        raise


async def awaits_it_again(shop, run):
    try:
        winner = await first_of(run)
        winner.result()
    except Cancelled:
        await asyncio.gather(shop.step(run, "refund"))
        with suppress(Cancelled):
            await winner
    raise Cancelled(W, "collected", "no")


async def has_nothing_to_refund(shop, run):
    try:
        (await first_of(run)).result()
    except Cancelled:
        if shop.log is None:
            await shop.step(run, "release")
        raise
    finally:
        await shop.step(run, "refund")


READ = [reads_it, makes_another_call, reads_it_in_a_later_try, awaits_it_again]


@in_turn(
    pytest.mark.parametrize("cache", CACHES),
    pytest.mark.parametrize("order", [*READ, has_nothing_to_refund]),
)
@in_virtual_time
async def test_twin_a_race_that_enters_its_handler_is_cancelled(monkeypatch, order, cache):
    """RUN-CANCEL-RACE-SKIPPED"""
    shop = Shop(monkeypatch)
    assert await shop.cancelled(order, cache=cache) == CANCELLED
    assert shop.log == ["refund"]


# `except asyncio.CancelledError`


async def refund(shop, run):
    await shop.step(run, "refund")


class Payment:
    def __init__(self, run):
        self.run = run

    async def take_back(self):
        await self.ask_bank()

    async def ask_bank(self):
        await self.run.child("refund", "refund/1", returns=int)


async def with_a_step(shop, run):
    try:
        await run.awaiting("packed", bool)
    except asyncio.CancelledError:  # with_a_step
        await shop.step(run, "refund")
        raise


async def with_a_helper(shop, run):
    try:
        await run.awaiting("packed", bool)
    except asyncio.CancelledError:  # with_a_helper
        await refund(shop, run)
        raise


async def with_a_method(shop, run):
    payment = Payment(run)
    try:
        await run.awaiting("packed", bool)
    except asyncio.CancelledError:  # with_a_method
        await payment.take_back()
        raise


async def in_the_second_branch(shop, run):
    async def branch():
        try:
            await run.awaiting("packed", bool)
        except asyncio.CancelledError:  # in_the_second_branch
            await refund(shop, run)
            raise

    await asyncio.gather(run.awaiting("paid", bool), branch())


@pytest.mark.parametrize("order", [with_a_step, with_a_helper, with_a_method, in_the_second_branch])
@in_virtual_time
async def test_a_handler_that_is_passed_by_keeps_the_workflow_failed(monkeypatch, order):
    """RUN-CANCEL-PASSED-BY"""
    ended = await Shop(monkeypatch).cancelled(order)
    assert not ended.cancelled
    assert line_marked(__file__, order.__name__) in ended.reason


async def stop(task):
    task.cancel()
    await asyncio.wait([task])


@in_virtual_time
async def test_twin_a_handler_that_only_stops_a_task_lets_the_workflow_end(monkeypatch):
    """RUN-CANCEL-PASSED-BY"""

    async def order(_, run):
        approval = asyncio.create_task(run.awaiting("approved", bool))
        try:
            await run.awaiting("paid", bool)
        except asyncio.CancelledError:
            await stop(approval)
            raise

    assert await Shop(monkeypatch).cancelled(order) == CANCELLED


# The ways on


async def catches_both(shop, run):
    try:
        await run.awaiting("packed", bool)
    except asyncio.CancelledError, Cancelled:
        await shop.step(run, "refund")
        raise


@pytest.mark.parametrize(("wrong", "mended"), [(returns, reads_it), (with_a_step, catches_both)])
@in_virtual_time
async def test_mended_code_runs_the_cleanup_at_the_next_cancel(monkeypatch, wrong, mended):
    shop = Shop(monkeypatch)
    assert not (await shop.cancelled(wrong)).cancelled
    assert await shop.cancelled(mended) == CANCELLED
    assert shop.log == ["refund"]


@pytest.mark.parametrize("order", [returns, with_a_step])
@in_virtual_time
async def test_dismissing_ends_it_without_the_cleanup(monkeypatch, order):
    shop = Shop(monkeypatch)
    assert f"durable cancel {W} --dismiss" in (await shop.cancelled(order)).reason
    assert await shop.cancelled(order, dismiss=True) == CANCELLED
    assert shop.log == []


# The slower branch of a `gather`


async def sleeps(run):
    await run.sleep("drain", seconds(60))


async def awaits_a_signal(run):
    await run.awaiting("drained", bool)


async def awaits_a_child(run):
    await run.child("drain", "drain/1", returns=int)


async def sleeps_in_a_task(run):
    await asyncio.gather(sleeps(run))


async def sleeps_in_a_shield(run):
    await asyncio.shield(sleeps(run))


async def times_out(run):
    with suppress(TimeoutError):
        await asyncio.wait_for(run.awaiting("never", bool), 60)


DRAINS = [sleeps, awaits_a_signal, awaits_a_child, sleeps_in_a_task, sleeps_in_a_shield, times_out]


@in_turn(pytest.mark.parametrize("cache", CACHES), pytest.mark.parametrize("drain", DRAINS))
@in_virtual_time
async def test_the_workflow_waits_for_the_cleanup_of_its_slower_branch(monkeypatch, drain, cache):
    """RUN-CANCEL-SIBLING-WAITS"""
    shop = Shop(monkeypatch)

    async def rent(run):
        try:
            await run.awaiting("done", bool)
        finally:
            await drain(run)
            await shop.step(run, "give back")

    async def order(run):
        await asyncio.gather(run.awaiting("paid", bool), rent(run))

    async with shop.working(order, cache=cache) as store:
        await until(5)
        await cancel(store, W, "no")
        await until(50)
        assert shop.log == []
        if drain is awaits_a_signal:
            await signal(store, W, "drained", True)
        if drain is awaits_a_child:
            await signal(store, "drain/1", "go", 1)
        assert await shop.result() == CANCELLED
    assert shop.log == ["give back"]


async def heartbeat(run):
    await run.sleep("pause", seconds(3600))


async def beside_a_shield(_, run):
    asyncio.shield(heartbeat(run))
    await run.awaiting("paid", bool)


async def after_leaving_a_task(_, run):
    try:
        await run.awaiting("paid", bool)
    finally:
        _left = asyncio.create_task(heartbeat(run))  # noqa: RUF006


async def beside_a_fallback(_, run):
    async def ask():
        try:
            await asyncio.wait_for(run.awaiting("answer", bool), 1)
        except TimeoutError:
            await heartbeat(run)

    _asking = asyncio.create_task(ask())  # noqa: RUF006
    await run.awaiting("paid", bool)


@pytest.mark.parametrize("order", [beside_a_shield, after_leaving_a_task, beside_a_fallback])
@in_virtual_time
async def test_twin_a_sleep_in_the_background_does_not_keep_it_open(monkeypatch, order):
    """RUN-CANCEL-SIBLING-WAITS"""
    assert await Shop(monkeypatch).cancelled(order) == CANCELLED


# `Again`


def reminding(shop):
    async def order(run):
        try:
            await run.awaiting("renewed", bool)
        except Cancelled:
            await shop.step(run, "mail")
        return Again(None)

    return order


@pytest.mark.parametrize("cache", CACHES)
@in_virtual_time
async def test_again_after_the_deadline_ends_the_workflow(monkeypatch, cache):
    """RUN-CANCEL-AGAIN-DEADLINE"""
    shop = Shop(monkeypatch)
    await start(shop.store, W, deadline=seconds(5))
    async with shop.working(reminding(shop), cache=cache):
        await until(7)
        assert shop.log == ["mail"]
        assert await shop.result() == Failed("its deadline has passed", cancelled=True)


@in_virtual_time
async def test_twin_again_after_a_cancel_goes_on_until_the_deadline(monkeypatch):
    """RUN-CANCEL-AGAIN-DEADLINE"""
    shop = Shop(monkeypatch)
    await start(shop.store, W, deadline=seconds(60))
    async with shop.working(reminding(shop)) as store:
        await until(5)
        await cancel(store, W, "no")
        await until(50)
        assert shop.log == ["mail"]
        assert await shop.result() == Failed("its deadline has passed", cancelled=True)
    assert shop.log == ["mail", "mail"]
