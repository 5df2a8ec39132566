"""`answer` tells its sender whether the signal of a `finish_on` counts."""

import asyncio
from contextlib import suppress

import pytest
from combining import in_pairs
from saga_shop import Checkout, each_cache
from timed_family import ORDER
from timed_world import in_virtual_time, seconds

from durable_core import Cancelled, Finished, GiveUp, NotAsked
from durable_flow.runtime import answer, cancel, signal

COLLECTED = ("charge", "invoice")


async def directly(shop, run, saga):
    await saga.finish_on("collected", bool, timeout=seconds(1000))


async def beside_a_step(shop, run, saga):
    shop.durations["pack"] = 20
    await asyncio.gather(saga.finish_on("collected", bool), shop.step(run, "pack"))


async def after_a_caught_exception(shop, run, saga):
    shop.down.add("text")
    with suppress(ConnectionError):
        await run.step("text", shop.do, "text")
    await saga.finish_on("collected", bool)


async def after_a_reminder(shop, run, saga):
    with suppress(GiveUp):
        return await saga.finish_on("collected", bool, timeout=seconds(1))
    await saga.finish_on("collected", bool)


async def beside_a_child(shop, run, saga):
    @shop.define
    async def parcel(run):
        shop.durations["pack"] = 20
        await shop.step(run, "pack")

    packing = run.child("pack", "parcel/1", returns=object)
    await asyncio.gather(saga.finish_on("collected", bool), packing)


PLACES = [directly, beside_a_step, after_a_caught_exception, after_a_reminder, beside_a_child]


def rental(place=directly):
    shop = Checkout()
    shop.dispatch = lambda run, saga: place(shop, run, saga)
    return shop


async def counts(shop, workflow=ORDER):
    try:
        return (await answer(shop.store, workflow, "collected", True)).first
    except NotAsked:
        return False


def is_collected(shop):
    money = tuple(action for action in shop.books if action != "pack")
    assert money in (COLLECTED, shop.REFUNDED)
    return money == COLLECTED


@pytest.mark.parametrize("place", PLACES)
@pytest.mark.parametrize("request_", ["cancel", "deadline"])
@pytest.mark.parametrize("is_answer_first", [False, True])
@in_virtual_time
async def test_it_is_refused_after_a_cancellation_that_no_worker_has_seen(
    is_answer_first, request_, place
):
    """RUN-SAGA-ANSWER"""
    shop = rental(place)
    async with shop.worker():
        await shop.start(5, deadline=seconds(10) if request_ == "deadline" else None)
    if is_answer_first:
        assert await counts(shop)
    await (shop.cancel(10) if request_ == "cancel" else shop.after(10))
    assert await counts(shop) == is_answer_first
    async with shop.worker():
        assert await shop.after(200) is not None
    assert is_collected(shop) == is_answer_first
    assert await counts(shop) == is_answer_first


@in_pairs(
    each_cache, pytest.mark.parametrize("place", PLACES), pytest.mark.parametrize("pause", [0, 2])
)
@in_virtual_time
async def test_it_is_refused_while_a_worker_handles_the_cancellation(pause, place, cache):
    shop = rental(place)
    shop.durations["refund"] = 10
    async with shop.worker(cache=cache):
        await shop.start(5)
        await shop.cancel(pause)
        assert not await counts(shop)
        assert (await shop.after(100)).cancelled
    assert not is_collected(shop)


@pytest.mark.parametrize("request_", ["cancel", "deadline"])
@pytest.mark.parametrize("side", ["before", "after"])
@in_virtual_time
async def test_the_write_decides_a_race_with_a_cancellation(side, request_):
    """RUN-SAGA-ANSWER"""
    shop = rental()
    async with shop.worker():
        await shop.start(5, deadline=seconds(10) if request_ == "deadline" else None)
    arrive = shop.store.arrive

    async def overtake():
        await (cancel(shop.store, ORDER) if request_ == "cancel" else asyncio.sleep(10))

    async def racing(workflow, key, value, **options):
        if key == "collected" and side == "before":
            await overtake()
        recorded = await arrive(workflow, key, value, **options)
        if key == "collected" and side == "after":
            await overtake()
        return recorded

    shop.store.arrive = racing
    is_accepted = await counts(shop)
    del shop.store.arrive
    assert is_accepted == (side == "after") == await counts(shop)
    async with shop.worker():
        await shop.after(30)
    assert is_collected(shop) == is_accepted == await counts(shop)


@in_virtual_time
async def test_it_counts_until_a_worker_has_recorded_the_timeout():
    late, too_late = rental(), rental()
    await late.run_order()
    async with too_late.worker():
        await too_late.start(2000)
    assert await counts(late)
    assert not await counts(too_late)
    async with late.worker():
        assert await late.after(5) == Finished(None)


@in_virtual_time
async def test_it_counts_if_a_signal_has_preceded_the_cancellation():
    shop = rental(beside_a_step)
    async with shop.worker():
        await shop.start(5)
    await signal(shop.store, ORDER, "collected", True, once="event 1")
    await shop.cancel(1)
    assert await counts(shop)
    async with shop.worker():
        await shop.after(200)
    assert is_collected(shop)


@in_virtual_time
async def test_it_is_refused_once_a_failure_beside_it_undoes_the_block():
    """RUN-SAGA-ANSWER"""

    async def screened(shop, run, saga):
        async def screen():
            await run.sleep("screen", seconds(5))
            raise GiveUp("fraud")

        await asyncio.gather(saga.finish_on("collected", bool), screen())

    shop = rental(screened)
    shop.durations["refund"] = 20
    async with shop.worker():
        await shop.start(5.5)
        assert not await counts(shop)
        await shop.after(30)
    assert not is_collected(shop)


def as_child(shop, wrap):
    @shop.define
    async def parcel(run):
        await shop.order(run)

    @shop.define
    async def order(run):
        await wrap(run.child("rent", "parcel/1", returns=object))

    return "parcel/1"


@pytest.mark.parametrize("request_", ["cancel", "deadline"])
@pytest.mark.parametrize("is_answer_first", [False, True])
@in_virtual_time
async def test_the_cancellation_of_a_parent_counts_too(is_answer_first, request_):
    """RUN-SAGA-ANSWER"""
    shop = rental()
    child = as_child(shop, lambda call: call)
    async with shop.worker():
        await shop.start(5, deadline=seconds(10) if request_ == "deadline" else None)
    if is_answer_first:
        assert await counts(shop, child)
        await asyncio.sleep(1)
    await (shop.cancel(10) if request_ == "cancel" else shop.after(10))
    assert await counts(shop, child) == is_answer_first
    async with shop.worker():
        await shop.after(100)
    assert is_collected(shop) == is_answer_first == await counts(shop, child)


@pytest.mark.parametrize("is_child", [False, True])
@in_virtual_time
async def test_a_shield_takes_no_answer_that_was_refused(is_child):
    """RUN-SAGA-ANSWER"""
    shop = rental()

    async def beside_the_rental(run):
        rented = asyncio.shield(shop.order(run))
        with suppress(Cancelled):
            await run.awaiting("closed", bool)
        await rented

    shop.functions["order"] = beside_the_rental
    workflow = as_child(shop, asyncio.shield) if is_child else ORDER
    async with shop.worker():
        await shop.start(5)
    await shop.cancel(1)
    assert not await counts(shop, workflow)
    async with shop.worker():
        await shop.after(30)
        assert shop.books == ("charge",)
        assert await counts(shop, workflow)
        await shop.after(30)
    assert is_collected(shop)


@in_virtual_time
async def test_twin_an_ordinary_wait_takes_an_answer_after_a_cancellation():
    shop = Checkout(above=lambda run: run.awaiting("collected", bool))
    await shop.run_order()
    await shop.cancel(1)
    assert await counts(shop)
