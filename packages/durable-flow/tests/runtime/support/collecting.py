"""Orders that collect the failure of a step, and go on for a while."""

import asyncio

from orders import HOUR, ORDER, Orders

from durable_core import Cancelled, Failed, Retry
from durable_flow.limit import Limit
from durable_flow.runtime import Worker, result, start

ONCE = Retry(attempts=1)
LATER = Retry(attempts=2, first=HOUR, most=HOUR)
HOURLY = Limit("invoices", per_hour=1)


class Shop(Orders):
    """Its "ship" fails, and its "invoice" comes only after a wait."""

    def __init__(self, cache):
        super().__init__(cache)
        self.outages.update(ship=1, connect=1)

    async def work(self, body, hours=6):
        worker = Worker(self.store, cache=self.cache)
        for _ in range(hours):
            await worker.settle({"order": body, "ship": self.exhausted, "invoice": self.sleep})
            self.clock.advance(HOUR / 2)
        return await result(self.store, ORDER)

    async def begin(self, body, **options):
        await start(self.store, ORDER, **options)
        return await self.work(body, hours=1)

    # The ways to fail

    async def exhausted(self, run):
        await self.step(run, "ship", retry=ONCE)

    async def declared(self, run):
        await self.step(run, "ship", failures=(ConnectionError,))

    async def failed_item(self, run):
        await run.each("ship", self.do, ["ship"], retry=ONCE)

    async def failed_child(self, run):
        await run.child("ship", "ship/1", returns=object)

    # The ways to wait

    async def sleep(self, run):
        await run.sleep("due", HOUR)
        await self.step(run, "invoice")

    async def backoff(self, run):
        await self.step(run, "connect", retry=LATER)
        await self.step(run, "invoice")

    async def item(self, run):
        await run.each("connect", self.do, ["connect"], retry=LATER)
        await self.step(run, "invoice")

    async def limit(self, run):
        await self.step(run, "offer", limit=HOURLY)
        await self.step(run, "invoice", limit=HOURLY)

    async def child(self, run):
        await run.child("invoice", "invoice/1", returns=object)


async def raise_first(*branches):
    for outcome in await asyncio.gather(*branches, return_exceptions=True):
        if isinstance(outcome, BaseException):
            raise outcome


def has_failed(ended):
    return isinstance(ended, Failed) and not ended.cancelled


def refunding(shop, *branches):
    async def order(run):
        try:
            await raise_first(*(one(shop, run) for one in branches))
        except Cancelled:
            await shop.step(run, "refund")
            raise

    return order


async def receipt(shop, run):
    await run.awaiting("received", bool)
