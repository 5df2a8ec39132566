"""A child or a waiting branch fails while a step runs beside it."""

import asyncio
from contextlib import suppress

import anyio
import pytest
from timed_orders import TimedOrders
from timed_world import (
    CACHES,
    W,
    World,
    beside_step,
    child_ended,
    in_virtual_time,
    now,
    race,
    seconds,
    until,
)

from durable_conformance.testing import replay
from durable_core import Finished, GiveUp, StepFailed
from durable_flow.runtime import Run, Worker, result, revive, signal, start

CHILD = f"child/{W}"


async def declined(run: Run):
    await run.step("decline", asyncio.sleep, 1, returns=type(None))
    raise GiveUp("declined")


def pay(run):
    return run.child("pay", "room/1", returns=str)


async def in_gather(run, booking):
    await asyncio.gather(booking, pay(run))


async def in_a_gather_within_it(run, booking):
    await asyncio.gather(booking, asyncio.gather(pay(run)))


async def raising_it_again(run, booking):
    async def paying():
        try:
            await asyncio.create_task(pay(run))
        except StepFailed as failed:
            await run.now("failed")
            raise GiveUp("unpaid") from failed

    await asyncio.gather(booking, paying())


async def among_children(run, booking):
    await asyncio.gather(booking, run.children("pay", "room", [1, 2], returns=str))


async def in_group(run, booking):
    async with asyncio.TaskGroup() as group:
        group.create_task(booking)
        group.create_task(pay(run))


async def in_group_of_anyio(run, booking):
    async with anyio.create_task_group() as group:
        group.start_soon(lambda: booking)
        group.start_soon(lambda: pay(run))


async def in_the_owner_of_a_group(run, booking):
    async with asyncio.TaskGroup() as group:
        group.create_task(booking)
        await pay(run)


async def beside_the_owner_of_a_group(run, booking):
    async with asyncio.TaskGroup() as group:
        group.create_task(pay(run))
        await booking


@pytest.mark.parametrize(
    ("together", "cache"),
    [
        (in_gather, None),
        (in_gather, CACHES[1]),
        (in_a_gather_within_it, None),
        (raising_it_again, None),
        (among_children, None),
        (in_group, None),
        (in_group_of_anyio, None),
        (in_the_owner_of_a_group, None),
        (beside_the_owner_of_a_group, None),
    ],
)
@in_virtual_time
async def test_a_compensation_follows_the_steps_beside_a_failed_child(together, cache):
    """RUN-CHILD-SIBLINGS"""
    shop = TimedOrders(cache)

    async def book(run):
        await shop.step(run, "flight", 3)
        await shop.step(run, "hotel", 3)

    async def order(run: Run):
        try:
            await together(run, book(run))
        except Exception:
            return await shop.step(run, "undo")

    assert await shop.run(order, None, child=declined) == Finished("undo")
    assert shop.done == ["flight", "hotel", "undo"]
    assert now() < 8
    assert await replay(shop.store, W, order)


async def supervising(run):
    try:
        try:
            await pay(run)
        finally:
            await run.now("ended")
    except OSError, StepFailed:
        return


async def collecting(run):
    await asyncio.gather(pay(run), return_exceptions=True)


async def collecting_children(run):
    await run.children("pay", "room", [1], returns=str, return_failures=True)


async def watching(run):
    done, _ = await asyncio.wait([asyncio.create_task(pay(run))])
    assert done.pop().exception()


async def supervising_two(run):
    try:
        await asyncio.gather(pay(run), run.awaiting("approved", bool))
    except StepFailed:
        return


@pytest.mark.parametrize(
    "handle", [supervising, collecting, collecting_children, watching, supervising_two]
)
@in_virtual_time
async def test_a_failure_that_is_handled_beside_a_step_does_not_wait(handle):
    """RUN-CHILD-SIBLINGS, RUN-SUSPEND-LISTEN"""
    shop = TimedOrders()

    async def alert(run):
        await handle(run)
        await shop.step(run, "alert")

    async def order(run: Run):
        await asyncio.gather(shop.step(run, "train", 9), alert(run))

    assert await shop.run(order, None, child=declined) == Finished(None)
    assert shop.ended["alert"] < 2.1


@pytest.mark.parametrize("remedy", [None, "await", "cancel"])
@pytest.mark.parametrize("after_a_throw", [False, True])
@in_virtual_time
async def test_a_compensation_that_overtakes_its_step_is_logged(after_a_throw, remedy, caplog):
    """RUN-LISTEN-OVERTAKING: nothing shows beforehand that the branch will raise."""
    shop = TimedOrders()

    async def approval(run):
        if not await run.awaiting("approved", bool):
            raise PermissionError

    async def undo(run):
        if after_a_throw:
            with suppress(TimeoutError):
                await asyncio.wait_for(asyncio.sleep(60), 0.1)
        await shop.step(run, "undo")

    async def order(run: Run):
        booking = asyncio.ensure_future(shop.step(run, "book", 5))
        try:
            await asyncio.gather(booking, approval(run))
        except PermissionError:
            if remedy == "await":
                await booking
            elif remedy == "cancel":
                booking.cancel()
            await undo(run)
            await shop.step(run, "apologize")

    async def reject():
        await until(1)
        await signal(shop.store, W, "approved", False)

    assert (await asyncio.gather(shop.run(order, None), reject()))[0] == Finished(None)
    expected = "w/1: step 'undo' begins after gather has raised PermissionError, while step 'book'"
    assert [line.startswith(expected) for line in caplog.messages] == [True] * (remedy is None)


def with_revived_child(parent):
    """Returns a workflow function whose child fails, and once revived at 10 ends at 13.2."""

    async def ship() -> int:
        if now() < 10:
            raise GiveUp("out of stock")
        await until(13.2)
        return 7

    async def body(run):
        if run.workflow == CHILD:
            return await run.step("ship", ship)
        return await beside_step(parent)(run)

    return body


@pytest.mark.parametrize(("patience", "expected"), [(0.1, None), (3.3, 7), (60, 7)])
@in_virtual_time
async def test_a_wait_for_a_revived_child_can_end_without_a_turn_to_poll(
    monkeypatch, tune, patience, expected
):
    """RUN-LISTEN-COST: by a timeout, by the look before one, or by a search for the outcome."""
    world = World(monkeypatch)

    async def parent(run):
        if now() < 10:
            return await child_ended(run)
        return await race(child_ended(run), asyncio.sleep(patience))

    store = world.store
    await start(store, W)
    async with Worker(store, grace=seconds(0)).running(with_revived_child(parent)):
        await until(10)
        tune(polls_at_once=0)
        await revive(store, W)
        await until(14)
        assert await result(store, W) == Finished(expected)
