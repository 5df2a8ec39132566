"""Workflows that a deploy, or a slip in their code, holds."""

import asyncio
from contextlib import suppress
from datetime import timedelta

from durable_flow.runtime import Worker, signal, start

HOUR = timedelta(hours=1)


class Deploys:
    """`functions` are those that the workers have now, and `done` is what their steps have done."""

    def __init__(self, store, step="charge"):
        self.store = store
        self.step = step
        self.done = []
        self.functions = {
            "order": self.order,
            "basket": self.basket,
            "trip": self.trip,
            "hotel": self.hotel,
            "quote": self.quote,
        }

    async def do(self, what: str) -> str:
        self.done.append(what)
        return what

    async def order(self, run):
        await run.step(self.step, self.do, "charge")
        await run.awaiting("packed", bool)
        await run.step("ship", self.do, "ship")

    async def renamed(self, run):
        await run.step("charge card", self.do, "charge")
        await run.awaiting("packed", bool)
        await run.step("ship", self.do, "ship")

    async def basket(self, run):
        await run.child("buy", "order/of-basket", returns=object)

    async def trip(self, run):
        hotel = asyncio.create_task(run.child("hotel", "hotel/1", returns=object))
        await run.awaiting("impatient", bool)
        hotel.cancel()
        with suppress(asyncio.CancelledError):
            await hotel
        await run.step("hostel", self.do, "hostel")

    async def hotel(self, run):
        await run.sleep("confirm", HOUR)

    async def quote(self, run):
        async def buy():
            await run.step("ask", self.do, "ask")
            await run.step("buy", self.do, "buy")

        self.task = asyncio.create_task(buy())
        await asyncio.sleep(0)

    async def work(self):
        await Worker(self.store, log_messages=False).settle(self.functions)

    async def rename(self, *orders, parents=()):
        """Lets orders charge, and deploys a new name for that step."""
        self.functions["order"] = self.order
        for workflow in parents or orders:
            await start(self.store, workflow)
        await self.work()
        self.functions["order"] = self.renamed
        for workflow in orders:
            await signal(self.store, workflow, "packed", True)
        await self.work()

    async def abandon_child(self):
        await start(self.store, "trip/1")
        await self.work()
        await signal(self.store, "trip/1", "impatient", True)
        await self.work()

    async def leave_task(self):
        await start(self.store, "quote/1")
        await self.work()
