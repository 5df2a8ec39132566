"""When a timeout of asyncio is recorded in the order."""

import asyncio
from datetime import timedelta

from shop import HOUR, Shop

from durable_core.keys import ORDER
from durable_flow.runtime import signal, start

SECONDS = HOUR.total_seconds()
DAY = 24 * HOUR


async def by_timeout(call, seconds=SECONDS):
    async with asyncio.timeout(seconds):
        return await call


class Order(Shop):
    """Runs one workflow, which notes how its timeout has ended, and is replayed a day later."""

    async def begin(self, decide):
        async def order(run):
            try:
                outcome = await decide(run)
            except TimeoutError:
                outcome = "late"
            await run.step(f"note {outcome}", self.note, outcome)
            await run.sleep("end", DAY)
            return outcome

        self.bodies = {"order": order, "supplier": supplier}
        await start(self.store, "order/1")
        await self.after()
        return self

    async def after(self, duration=timedelta(0)):
        await self.settle(self.bodies, duration)
        return self.log

    async def signal(self, key, value):
        await signal(self.store, "order/1", key, value)

    async def end(self):
        await self.after(DAY)
        return await self.result("order/1")

    async def records(self):
        return await self.store.checkpointer.load("order/1")


async def supplier(run):
    return await run.awaiting("offer", str)


async def test_twin_a_timeout_around_steps_records_nothing():
    order = Order()
    await order.begin(lambda run: by_timeout(run.step("a", order.note, "a")))
    assert not any(key.startswith(ORDER) for key in await order.records())
