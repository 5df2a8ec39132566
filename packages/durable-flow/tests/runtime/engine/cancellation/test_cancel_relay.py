"""A cancellation reaches the children of a workflow whose steps are running."""

import asyncio

import pytest
from combining import in_turn
from timed_orders import CANCELLED, TimedOrders
from timed_world import CACHES, W, in_virtual_time, now, seconds, until

from durable_conformance.testing import replay
from durable_core import Cancelled, GiveUp, StepFailed
from durable_flow.runtime import Run, cancel, revive


def room(run):
    return run.child("room", "room/1", returns=str)


@pytest.mark.parametrize("is_gathered", [True, False])
@in_turn(
    pytest.mark.parametrize("cache", CACHES),
    pytest.mark.parametrize("crash_at", [None, 0.5, 1.6, 3]),
)
@in_virtual_time
async def test_a_child_is_cancelled_while_its_parent_runs_a_step(is_gathered, crash_at, cache):
    """RUN-CANCEL-RELAY"""
    shop = TimedOrders(cache)

    async def order(run: Run):
        booking = asyncio.create_task(room(run))
        guide = shop.step(run, "guide", 10)
        await (asyncio.gather(booking, guide) if is_gathered else guide)
        await booking

    assert await shop.run(order, crash_at=crash_at) == CANCELLED
    assert "confirm" not in shop.began
    assert shop.ended["release"] < 8
    assert await replay(shop.store, W, order)


@in_virtual_time
async def test_the_deadline_cancels_a_child_while_its_parent_runs_a_step():
    """RUN-CANCEL-RELAY"""
    shop = TimedOrders()

    async def order(run: Run):
        await asyncio.gather(room(run), shop.step(run, "guide", 10))

    assert (await shop.run(order, None, deadline=seconds(2))).cancelled
    assert shop.done == ["hold", "release", "guide"]


@in_virtual_time
async def test_a_child_is_cancelled_while_its_parent_runs_a_cleanup():
    """RUN-CANCEL-RELAY: only the step of a cleanup can run there."""
    shop = TimedOrders()

    async def tidy(run):
        try:
            await run.sleep("pause", seconds(0.2))
        finally:
            await shop.step(run, "tidy", 10)

    async def order(run: Run):
        await asyncio.gather(room(run), tidy(run))

    assert await shop.run(order, 1.1, crash_at=1) == CANCELLED
    assert shop.done == ["hold", "release", "tidy"]


@in_virtual_time
async def test_a_revived_child_is_cancelled_while_its_parent_runs_a_step():
    """RUN-CANCEL-RELAY"""
    shop = TimedOrders()

    async def child(run: Run):
        if now() < 1:
            raise GiveUp("no room")
        return await shop.room(run)

    async def order(run: Run):
        if now() < 1:
            await room(run)
        await asyncio.gather(room(run), shop.step(run, "guide", 10))

    async def operate():
        await until(2)
        await revive(shop.store, W)
        await until(4)
        await cancel(shop.store, W, "enough")

    await asyncio.gather(operate(), shop.run(order, 19, child=child))
    assert shop.done == ["hold", "release", "guide"]


@pytest.mark.parametrize("cache", CACHES)
@in_virtual_time
async def test_a_child_that_finishes_all_the_same_gives_its_result(cache):
    """RUN-CANCEL-RELAY, RUN-CHILD: the parent needs it to compensate."""
    shop = TimedOrders(cache)

    async def order(run: Run):
        receipt, _ = await asyncio.gather(room(run), shop.step(run, "guide", 8))
        try:
            await run.awaiting("arrived", bool)
        except Cancelled:
            await shop.step(run, f"undo {receipt}")
            raise

    assert await shop.run(order, child=lambda run: shop.step(run, "pay", 4)) == CANCELLED
    assert shop.done == ["pay", "guide", "undo pay"]


@in_virtual_time
async def test_a_cancelled_child_causes_no_fallback(caplog):
    """RUN-CANCEL-RELAY: its end comes while the step still runs."""
    shop = TimedOrders()

    async def book(run):
        try:
            await room(run)
        except StepFailed:
            await shop.step(run, "hostel")

    async def order(run: Run):
        await asyncio.gather(book(run), shop.step(run, "guide", 8))

    assert await shop.run(order) == CANCELLED
    assert shop.done == ["hold", "release", "guide"]
    assert "needs the child's work" not in caplog.text


def needing_the_child(shop, around, **options):
    async def await_confirmation() -> None:
        async with asyncio.timeout(60):
            while "confirm" not in shop.ended:  # noqa: ASYNC110
                await asyncio.sleep(1)

    async def order(run: Run):
        await asyncio.gather(around(room(run)), run.step("print", await_confirmation, **options))
        await run.awaiting("arrived", bool)

    return order


@in_virtual_time
async def test_a_step_that_needs_its_cancelled_child_is_reported(caplog):
    """RUN-CANCEL-RELAY"""
    shop = TimedOrders()
    assert await shop.run(needing_the_child(shop, asyncio.ensure_future)) == CANCELLED
    (warning,) = (line for line in caplog.messages if "needs the child's work" in line)
    assert "its child 'room', but it still waits for step 'print'" in warning


@pytest.mark.parametrize("at_most_once", [False, True])
@pytest.mark.parametrize("given_up_at", [3, 20])
@in_virtual_time
async def test_an_operator_can_stop_such_a_step(given_up_at, at_most_once, caplog):
    """RUN-CANCEL-RELAY, RUN-CANCEL-GIVE-UP: unless its outcome would be unknown."""
    shop = TimedOrders()

    async def order(run: Run):
        try:
            await asyncio.gather(room(run), shop.step(run, "print", 60, at_most_once=at_most_once))
        except Cancelled:
            await shop.step(run, "undo")
            raise

    async def give_up():
        await until(given_up_at)
        await cancel(shop.store, W, give_up="print")

    assert (await asyncio.gather(shop.run(order), give_up()))[0] == CANCELLED
    assert shop.began[2:] == ["release", "undo"]
    assert ("has changed nothing" in caplog.text) == at_most_once
    assert ("To stop it now: durable cancel w/1 --give-up print" in caplog.text) != at_most_once
    assert ("print" in shop.done) == (now() > 23) == at_most_once
    assert await replay(shop.store, W, order)


@pytest.mark.parametrize(
    ("around", "options", "last"),
    [(asyncio.shield, {}, "confirm"), (asyncio.ensure_future, {"cancellable": True}, "release")],
)
@in_virtual_time
async def test_either_remedy_ends_such_a_step(around, options, last, caplog):
    """RUN-CANCEL-RELAY, RUN-CANCEL-SHIELD"""
    shop = TimedOrders()
    assert await shop.run(needing_the_child(shop, around, **options)) == CANCELLED
    assert shop.done == ["hold", last]
    assert now() < 15
    assert not caplog.messages


@in_virtual_time
async def test_a_child_is_cancelled_although_the_first_request_fails(monkeypatch):
    """RUN-CANCEL-RELAY"""
    shop = TimedOrders()
    errors, arrive = [ConnectionError()], shop.store.arrive

    async def flaky(workflow, key, *arguments, **options):
        if (workflow, key) == ("room/1", "cancel:") and errors:
            raise errors.pop()
        return await arrive(workflow, key, *arguments, **options)

    async def order(run: Run):
        await asyncio.gather(room(run), shop.step(run, "guide", 10))

    monkeypatch.setattr(shop.store, "arrive", flaky)
    assert await shop.run(order) == CANCELLED
    assert (shop.done, errors) == (["hold", "release", "guide"], [])


@in_virtual_time
async def test_a_cleanup_step_that_begins_later_is_not_reported(caplog):
    """RUN-CANCEL-RELAY: the step that ran as the child was cancelled has ended in time."""
    shop = TimedOrders()

    async def work(run):
        try:
            await shop.step(run, "guide", 5)
        finally:
            await shop.step(run, "tidy", 20)

    async def order(run: Run):
        await asyncio.gather(room(run), work(run))

    assert await shop.run(order) == CANCELLED
    assert shop.done[-1] == "tidy"
    assert not caplog.messages


@in_virtual_time
async def test_a_child_is_cancelled_during_a_step_that_follows_a_pause():
    """RUN-CANCEL-RELAY: no step runs when the relay first looks."""
    shop, unlocked = TimedOrders(), asyncio.Future()
    asyncio.get_running_loop().call_later(2, unlocked.set_result, None)

    async def tidy(run):
        try:
            pass
        finally:
            await shop.step(run, "lock", 2 if now() < 1 else 0)  # is quick after the crash
            await asyncio.shield(unlocked)
            await shop.step(run, "tidy", 10)

    async def order(run: Run):
        await asyncio.gather(room(run), tidy(run))

    assert await shop.run(order, 1.1, crash_at=1.15) == CANCELLED
    assert shop.done[-2:] == ["release", "tidy"]
    assert shop.ended["release"] >= 2 + 3  # it takes 3 seconds, and began after the pause


@in_virtual_time
async def test_a_child_of_a_cleanup_that_is_given_up_as_it_ends_causes_no_fallback():
    """RUN-CANCEL-GIVE-UP: a step keeps the pass running meanwhile."""
    shop = TimedOrders()

    async def give_up() -> None:
        await asyncio.sleep(2)
        await cancel(shop.store, W, give_up="room")
        await cancel(shop.store, "room/1")
        await asyncio.sleep(5)

    async def book(run):
        try:
            await room(run)
        except StepFailed:
            await shop.step(run, "hostel")

    async def order(run: Run):
        try:
            await run.awaiting("paid", bool)
        finally:
            await asyncio.gather(book(run), run.step("give up", give_up))

    assert await shop.run(order, child=lambda run: run.awaiting("free", str)) == CANCELLED
    assert shop.done == []
