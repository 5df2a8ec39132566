"""A held pass leaves the recorded order as it is, so a rollback finds the same winners."""

import asyncio

import pytest
from orders import HOUR, ORDER, Orders

from durable_core import Finished
from durable_flow import Limit
from durable_flow.runtime import signal, start


async def drop_in_a_hold(shop, run):
    async with run.hold("lock", Limit("stock", at_once=1)):
        await shop.step(run, "drop")


DROPS = {
    "step": lambda shop, run: shop.step(run, "drop"),
    "transaction": lambda shop, run: run.transact("drop", lambda _: shop.apply("drop"), str),
    "child": lambda _, run: run.child("drop", "order/drop", returns=object),
    "sleep": lambda _, run: run.sleep("drop", HOUR),
    "tell": lambda _, run: run.tell("drop", "dropped"),
    "clock": lambda _, run: run.now("drop"),
    "hold": drop_in_a_hold,
}


@pytest.mark.parametrize("change", ["an added step", "a step becomes a child"])
@pytest.mark.parametrize("has_rival", [False, True])
@pytest.mark.parametrize("latency", [0, 0.03], ids=["while held", "while the store is read"])
@pytest.mark.parametrize("drop", DROPS.values(), ids=DROPS)
async def test_a_timer_that_fires_during_a_hold_does_not_win_after_the_rollback(
    drop, latency, has_rival, change
):
    """RUN-HISTORY"""
    shop, is_new = Orders(), False
    history = shop.store.checkpointer.history

    async def slow_history(workflow):
        await asyncio.sleep(latency)
        return await history(workflow)

    shop.store.checkpointer.history = slow_history

    async def pay(run):
        if is_new and change == "a step becomes a child":
            return await run.child("charge", "order/charge", returns=str, cancellable=True)
        if is_new:
            await shop.step(run, "audit")
        await shop.step(run, "charge")

    async def order(run):
        rivals = [asyncio.create_task(run.awaiting("withdrawn", bool))] if has_rival else []
        paid = asyncio.create_task(pay(run))
        timer = asyncio.create_task(asyncio.sleep(0.01 if is_new else 60))
        tasks = (*rivals, paid, timer)
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        for task in tasks:
            task.cancel()
        await (shop.step(run, "ship") if paid in done else drop(shop, run))
        await run.awaiting("delivered", bool)

    await start(shop.store, ORDER)
    assert await shop.work(order) is None
    recorded = list(await shop.records())

    is_new = True
    await shop.store.scheduler.make_due(ORDER)
    assert await shop.work(order, hours=3) is None
    assert await shop.held()
    assert list(await shop.records()) == recorded

    is_new = False
    await signal(shop.store, ORDER, "delivered", True)
    assert await shop.work(order) == Finished(None)
    assert shop.done == ["charge", "ship"]
