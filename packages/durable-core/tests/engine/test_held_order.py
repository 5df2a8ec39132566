"""A held pass leaves the recorded order as it is, so a rollback finds the same winners."""

import asyncio

from orders import ORDER, Orders

from durable_core import Finished, signal, start


async def test_a_timer_that_fires_during_a_hold_does_not_win_after_the_rollback():
    shop, has_audit = Orders(), False

    async def pay(run):
        if has_audit:
            await shop.step(run, "audit")
        await shop.step(run, "charge")

    async def order(run):
        withdrawn = asyncio.create_task(run.awaiting("withdrawn", bool))
        paid = asyncio.create_task(pay(run))
        timer = asyncio.create_task(asyncio.sleep(0.01 if has_audit else 60))
        tasks = (withdrawn, paid, timer)
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        for task in tasks:
            task.cancel()
        await shop.step(run, "ship" if paid in done else "drop")
        await run.awaiting("delivered", bool)

    await start(shop.store, ORDER)
    assert await shop.work(order) is None
    recorded = list(await shop.records())

    has_audit = True
    await shop.store.scheduler.make_due(ORDER)
    assert await shop.work(order) is None
    assert await shop.held()
    assert list(await shop.records()) == recorded

    has_audit = False
    await signal(shop.store, ORDER, "delivered", True)
    assert await shop.work(order) == Finished(None)
    assert shop.done == ["charge", "ship"]
