"""A held pass leaves the recorded order as it is, so a rollback finds the same winners."""

import asyncio

import pytest
from orders import HOUR, ORDER, Orders

from durable_core import Finished, signal, start

DROPS = {
    "step": lambda shop, run: shop.step(run, "drop"),
    "transaction": lambda shop, run: run.transact("drop", lambda _: shop.apply("drop"), str),
    "child": lambda _, run: run.child("drop", "order/drop", returns=object),
    "sleep": lambda _, run: run.sleep("drop", HOUR),
    "tell": lambda _, run: run.tell("drop", "dropped"),
    "clock": lambda _, run: run.now("drop"),
}


@pytest.mark.parametrize("has_rival", [False, True])
@pytest.mark.parametrize("latency", [0, 0.03], ids=["while held", "while the store is read"])
@pytest.mark.parametrize("drop", DROPS.values(), ids=DROPS)
async def test_a_timer_that_fires_during_a_hold_does_not_win_after_the_rollback(
    drop, latency, has_rival
):
    """RUN-HISTORY"""
    shop, has_audit = Orders(), False
    history = shop.store.checkpointer.history

    async def slow_history(workflow):
        await asyncio.sleep(latency)
        return await history(workflow)

    shop.store.checkpointer.history = slow_history

    async def pay(run):
        if has_audit:
            await shop.step(run, "audit")
        await shop.step(run, "charge")

    async def order(run):
        rivals = [asyncio.create_task(run.awaiting("withdrawn", bool))] if has_rival else []
        paid = asyncio.create_task(pay(run))
        timer = asyncio.create_task(asyncio.sleep(0.01 if has_audit else 60))
        tasks = (*rivals, paid, timer)
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        for task in tasks:
            task.cancel()
        await (shop.step(run, "ship") if paid in done else drop(shop, run))
        await run.awaiting("delivered", bool)

    await start(shop.store, ORDER)
    assert await shop.work(order) is None
    recorded = list(await shop.records())

    has_audit = True
    await shop.store.scheduler.make_due(ORDER)
    assert await shop.work(order, hours=3) is None
    assert await shop.held()
    assert list(await shop.records()) == recorded

    has_audit = False
    await signal(shop.store, ORDER, "delivered", True)
    assert await shop.work(order) == Finished(None)
    assert shop.done == ["charge", "ship"]
