"""Shields, beside the recorded choice of a call and the recorded order."""

import asyncio

import pytest
from orders import HOUR, ORDER, Orders, cancel_and_work
from timed_orders import CANCELLED

from durable_core import Cancelled, Finished, keys
from durable_flow.runtime import Run, cancel, history, start
from durable_flow.runtime.history._order import Event, StoredOrder


@pytest.fixture
def shop(policy):
    return Orders(policy)


async def choose(shop, call):
    """Cancels the order, and records a choice that knows no shields."""
    await cancel(shop.store, ORDER, "enough")
    point = history.CancellationPoint(call, await shop.store.scheduler.now(), 2)
    await shop.store.checkpointer.supply(ORDER, keys.CANCELLED, point.as_record())


async def test_a_choice_without_shields_still_raises_inside_the_shield(shop):
    """RUN-CANCEL"""

    async def order(run: Run):
        async def book():
            await run.sleep("settle", 3 * HOUR)
            await shop.step(run, "credit")

        booking = asyncio.create_task(book())
        try:
            await asyncio.shield(booking)
        finally:
            await booking

    await start(shop.store, ORDER)
    await shop.work(order, hours=1)
    await choose(shop, "settle")
    assert (await shop.work(order), shop.done) == (CANCELLED, [])


async def test_the_substitute_of_a_chosen_call_stays(shop):
    """RUN-CANCEL: the step in the background, although "debit" has a result on replay."""
    caught = []

    async def order(run: Run):
        async def book():
            await shop.step(run, "debit")
            await run.sleep("settle", 3 * HOUR)

        beside = asyncio.create_task(shop.step(run, "beside"))
        beside.add_done_callback(lambda task: task.cancelled() or task.exception())
        try:
            await asyncio.shield(book())
        except Cancelled as error:
            caught.append(error)

    await start(shop.store, ORDER)
    await choose(shop, "gone")
    assert (await shop.work(order), shop.done, caught) == (Finished(None), ["debit"], [])


async def test_a_call_inside_a_shield_that_nobody_awaits_has_one_position(shop):
    """RUN-CANCEL-SHIELD-OUTSIDE: the function awaits the task itself."""

    async def order(run: Run):
        paid = asyncio.ensure_future(run.awaiting("paid", bool))
        _shield = asyncio.shield(paid)
        _shipped = asyncio.shield(run.awaiting("shipped", bool))  # so the order is recorded
        try:
            await paid
        except Cancelled:
            await shop.step(run, f"release, ended: {paid.done()}")
            raise

    assert await cancel_and_work(shop, order) == CANCELLED
    assert shop.done == ["release, ended: True"]
    events = [entry.event for entry in StoredOrder(ORDER, await shop.records()).entries]
    assert events.count(Event("returned", "paid")) == 1
