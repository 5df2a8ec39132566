"""Cleanups in each kind of block, and orders that are cancelled beside them."""

import asyncio

from orders import ORDER, Orders

from durable_core import Failed
from durable_flow.runtime import cancel, history, start

CANCELLED = Failed("enough", cancelled=True)


class Shop(Orders):
    async def cancel_when_idle(self, body, attempts=3, **outages):
        self.outages.update(outages)
        await start(self.store, ORDER)
        await self.work(body, attempts, hours=1)
        await cancel(self.store, ORDER, "enough")
        return await self.work(body, attempts, hours=24)

    async def warnings(self):
        return history.cancellation_warnings(await self.records())


def landings(caplog):
    return [message for message in caplog.messages if "landed in a cleanup" in message]


async def directly(shop, run, **options):
    await shop.step(run, "give back", **options)


async def gathered(shop, run, **options):
    await asyncio.gather(shop.step(run, "give back", **options))


async def in_finally(work, clean_up):
    try:
        await work()
    finally:
        await clean_up()
