"""A cancellation waits for a shielded child no longer than the timeout around it."""

import asyncio
from contextlib import suppress
from itertools import count

import anyio
import pytest
from timed_orders import CANCELLED, TimedOrders
from timed_world import CACHES, W, answered, in_virtual_time, now, seconds

from durable_conformance.testing import replay
from durable_core.contract import Wait
from durable_flow.runtime import Run, start
from durable_flow.runtime.hooks.wait import Pause
from durable_flow.runtime.run.current import hooks_of
from durable_flow.waiting import result_of

TIMEOUT = 10
LATE = 60
FAULTS = [(None, None), (None, CACHES[1]), (6, None)]


async def lasting(run: Run):
    """A child that takes as many seconds as its input says."""
    await run.sleep("work", seconds(await run.input(int)))
    return "done"


def child(run, duration=LATE, name="child"):
    return run.child(name, f"room/{name}", duration, returns=str)


async def by_wait_for(work):
    return await asyncio.wait_for(asyncio.shield(work), TIMEOUT)


async def by_timeout(work):
    async with asyncio.timeout(TIMEOUT):
        return await asyncio.shield(work)


async def by_anyio(work):
    with anyio.fail_after(TIMEOUT):
        return await asyncio.shield(work)


async def by_wait(work):
    await asyncio.wait([asyncio.shield(work)], timeout=TIMEOUT)


async def by_outer_task(work):
    async def shielding():
        return await asyncio.shield(work)

    return await asyncio.wait_for(asyncio.create_task(shielding()), TIMEOUT)


async def by_shielded_scope(work):
    with anyio.move_on_after(TIMEOUT, shield=True):
        return await work


async def inside_the_shield(work):
    return await asyncio.shield(asyncio.wait_for(work, TIMEOUT))


OUTSIDE = [by_wait_for, by_timeout, by_anyio, by_wait, by_outer_task]


def gathered(run):
    return asyncio.gather(child(run), child(run, name="second"))


def fanned_out(run):
    return run.children("child", "room", [LATE] * 3, returns=str, at_once=2)


async def in_a_function(run):
    return (await child(run)).upper()


async def check_ends_in_time(order, crash_at=None, cache=None):
    shop = TimedOrders(cache)
    assert await shop.run(order, child=lasting, crash_at=crash_at) == CANCELLED
    assert TIMEOUT <= now() < TIMEOUT + 5
    assert await replay(shop.store, W, order)


@pytest.mark.parametrize(
    ("limit", "work", "crash_at", "cache"),
    [
        *((by_wait_for, child, *fault) for fault in FAULTS[1:]),
        *((one, child, None, None) for one in [*OUTSIDE, by_shielded_scope, inside_the_shield]),
        *((by_wait_for, one, None, None) for one in [gathered, fanned_out, in_a_function]),
    ],
)
@in_virtual_time
async def test_a_cancellation_waits_no_longer_than_the_timeout(limit, work, crash_at, cache):
    """RUN-CANCEL-SHIELD-TIMEOUT"""

    async def order(run: Run):
        with suppress(TimeoutError):
            await limit(work(run))
        await answered(run)

    await check_ends_in_time(order, crash_at, cache)


def acknowledged(run):
    return run.awaiting("acknowledged", bool)


def end_of_another(run):
    return result_of(run, "other", "unserved/1", str)


def of_a_library(run):
    hooks = hooks_of(run)

    async def look():
        assert now() < LATE, "the timeout has not ended the wait"
        return Pause(Wait("time", "parcel", hooks.notes.claim.now() + seconds(LATE), "parcel"))

    return hooks.waits.call("parcel", look)


@pytest.mark.parametrize("is_told_first", [False, True])
@pytest.mark.parametrize(
    ("work", "crash_at"),
    [(child, 6), *((one, None) for one in [child, acknowledged, end_of_another, of_a_library])],
)
@in_virtual_time
async def test_a_cleanup_waits_no_longer_than_the_timeout(work, crash_at, is_told_first):
    """RUN-CANCEL-SHIELD-TIMEOUT"""
    shop = TimedOrders()

    async def order(run: Run):
        try:
            await (answered(run) if is_told_first else run.sleep("convert", seconds(0.5)))
        finally:
            with suppress(TimeoutError):
                await by_wait_for(work(run))
        await answered(run)

    await start(shop.store, "unserved/1", queue="host")
    assert await shop.run(order, child=lasting, crash_at=crash_at) == CANCELLED
    assert TIMEOUT <= now() < TIMEOUT + 5
    assert await replay(shop.store, W, order)


async def beside_a_wait(run, duration):
    async with asyncio.timeout(TIMEOUT):
        await asyncio.gather(asyncio.shield(child(run, duration)), answered(run))


async def in_a_branch(run, duration):
    with suppress(TimeoutError):
        await asyncio.gather(by_wait_for(child(run, duration)), answered(run))


async def in_a_shielded_branch(run, duration):
    with suppress(TimeoutError):
        await asyncio.gather(inside_the_shield(child(run, duration)), answered(run))


async def cleaning_up(run, duration, name):
    try:
        await run.awaiting(f"{name} converted", bool)
    finally:
        with suppress(TimeoutError):
            await by_wait_for(child(run, duration, name))


async def in_gather(run, duration):
    await asyncio.gather(cleaning_up(run, 1, "first"), cleaning_up(run, duration, "child"))


async def in_group(run, duration):
    async with asyncio.TaskGroup() as group:
        group.create_task(cleaning_up(run, 1, "first"))
        group.create_task(cleaning_up(run, duration, "child"))


@pytest.mark.parametrize("crash_at", [None, 6])
@pytest.mark.parametrize(
    "body", [beside_a_wait, in_a_branch, in_a_shielded_branch, in_gather, in_group]
)
@in_virtual_time
async def test_a_function_that_has_ended_waits_no_longer_than_the_timeout(body, crash_at):
    """RUN-CANCEL-SHIELD-TIMEOUT"""
    await check_ends_in_time(lambda run: body(run, LATE), crash_at)


@in_virtual_time
async def test_a_branch_handles_its_timeout_after_the_function_has_ended():
    """RUN-CANCEL-SHIELD-TIMEOUT"""
    shop = TimedOrders()

    async def order(run: Run):
        async def convert():
            try:
                await run.awaiting("converted", bool)
            finally:
                try:
                    await by_wait_for(child(run))
                except TimeoutError:
                    await shop.step(run, "alert")

        await asyncio.gather(answered(run), convert())

    assert (await shop.run(order, child=lasting), shop.done) == (CANCELLED, ["alert"])


@pytest.mark.parametrize("has_deadline", [False, True])
@in_virtual_time
async def test_a_loop_that_reports_on_a_child_with_asyncio_wait_ends(has_deadline, caplog):
    """The guide's form for a child that goes on after a timeout."""
    shop = TimedOrders()

    async def order(run: Run):
        review = asyncio.create_task(child(run))
        for number in count():
            done, _ = await asyncio.wait([review], timeout=2)
            if done:
                return review.result()
            await shop.step(run, f"report {number}")

    if has_deadline:
        ended = await shop.run(order, None, child=lasting, deadline=seconds(5))
    else:
        ended = await shop.run(order, 5, child=lasting)
    assert ended.cancelled
    assert (shop.done, caplog.messages) == (["report 0", "report 1"], [])
    assert now() < 10


# Programs that were right when no timeout counted, and stay right


async def with_a_sleep(shop, run):
    await shop.step(run, "debit")
    await run.sleep("settle", seconds(LATE))
    await shop.step(run, "credit")


async def with_a_step_after_its_child(shop, run):
    await child(run)
    await shop.step(run, "credit")


async def with_a_step_before_its_child(shop, run):
    await shop.step(run, "debit")
    await child(run)


async def with_a_step_beside_its_child(shop, run):
    await asyncio.gather(shop.step(run, "debit"), child(run))


async def with_a_loop_of_children(shop, run):
    for side in ("debit", "credit"):
        await child(run, LATE // 2, side)


def beside_a_child(shop, run):
    return asyncio.gather(child(run), with_a_sleep(shop, run))


BRANCHES = [
    with_a_step_after_its_child,
    with_a_step_before_its_child,
    with_a_step_beside_its_child,
    with_a_loop_of_children,
    beside_a_child,
]


@pytest.mark.parametrize(
    ("limit", "branch", "crash_at", "cache"),
    [
        *((by_wait_for, with_a_sleep, *fault) for fault in FAULTS[1:]),
        *((one, with_a_sleep, None, None) for one in OUTSIDE),
        *((by_wait_for, one, None, None) for one in BRANCHES),
    ],
)
@in_virtual_time
async def test_twin_a_shielded_branch_with_steps_runs_to_its_end(limit, branch, crash_at, cache):
    """RUN-CANCEL-SHIELD-TIMEOUT: the timeout would leave a debit without its credit."""
    shop = TimedOrders(cache)

    async def order(run: Run):
        await limit(branch(shop, run))
        await answered(run)

    assert await shop.run(order, child=lasting, crash_at=crash_at) == CANCELLED
    assert now() >= LATE
    assert await replay(shop.store, W, order)


async def alone(run, duration):
    await by_wait_for(child(run, duration))
    await answered(run)


@pytest.mark.parametrize("body", [alone, beside_a_wait, in_gather, in_group])
@in_virtual_time
async def test_twin_a_shielded_child_that_is_in_time_finishes(body):
    """RUN-CANCEL-SHIELD-TIMEOUT"""
    shop = TimedOrders()

    async def room(run: Run):
        await lasting(run)
        return await shop.step(run, run.workflow)

    assert await shop.run(lambda run: body(run, TIMEOUT - 2), child=room) == CANCELLED
    assert "room/child" in shop.done


@in_virtual_time
async def test_twin_a_child_that_is_awaited_again_outlasts_its_first_timeout():
    """RUN-CANCEL-SHIELD-TIMEOUT"""
    shop = TimedOrders()

    async def order(run: Run):
        async def convert():
            try:
                await run.awaiting("converted", bool)
            finally:
                removal = asyncio.create_task(child(run))
                with suppress(TimeoutError):
                    await by_wait_for(removal)
                await shop.step(run, await asyncio.shield(removal))

        await asyncio.gather(answered(run), convert())

    assert (await shop.run(order, child=lasting), shop.done) == (CANCELLED, ["done"])


@in_virtual_time
async def test_twin_a_timeout_beside_the_shield_still_yields_to_the_cancellation():
    """RUN-CANCEL-SHIELD-TIMEOUT"""
    shop = TimedOrders()

    async def order(run: Run):
        async def fall_back():
            try:
                await asyncio.wait_for(asyncio.Event().wait(), TIMEOUT)
            except TimeoutError:
                await shop.step(run, "fallback")

        falling_back = asyncio.create_task(fall_back())
        await asyncio.shield(child(run))
        falling_back.cancel()
        await answered(run)

    assert (await shop.run(order, child=lasting), shop.done) == (CANCELLED, [])
