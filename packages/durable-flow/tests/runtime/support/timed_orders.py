"""An order whose steps take virtual time, and which is cancelled or loses its worker meanwhile."""

import asyncio
from contextlib import AsyncExitStack
from datetime import timedelta

from timed_world import W, now, seconds, until

from conformance.scenarios.programs.virtual_time import VirtualClock
from durable_conformance.memory import MemoryDurable
from durable_core import Cancelled, Failed
from durable_flow.runtime import Worker, cancel, result, start

CANCELLED = Failed("enough", cancelled=True)


class TimedOrders:
    """`ended` has the time at which each step last ended, and `began` lists all attempts."""

    def __init__(self, cache=None):
        self.store = MemoryDurable(clock=VirtualClock())
        self.cache = cache
        self.began = []
        self.ended = {}
        self.outages = {}

    @property
    def done(self):
        return list(self.ended)

    async def do(self, what: str, duration: float) -> str:
        self.began.append(what)
        await asyncio.sleep(duration)
        if self.outages.get(what):
            self.outages[what] -= 1
            raise ConnectionError(f"{what} is away")
        self.ended[what] = now()
        return what

    def step(self, run, what, duration=0, **options):
        return run.step(what, self.do, what, duration, **options)

    async def room(self, run):
        """A child that confirms after seven seconds, and needs three to release."""
        try:
            await self.step(run, "hold")
            await run.sleep("check", seconds(7))
            return await self.step(run, "confirm")
        except Cancelled:
            await self.step(run, "release", 3)
            raise

    async def run(self, order, cancel_at=1.1, *, child=None, crash_at=None, **options):
        """Returns how the order ends, or `None` if it has not within an hour."""

        functions = {"w": order, "room": child or self.room}

        async def work():
            worker = Worker(self.store, grace=timedelta(0), cache=self.cache)
            await stack.enter_async_context(worker.running(functions))

        async def crash():
            await stack.aclose()
            await asyncio.sleep(0.2)
            await work()

        events = [(cancel_at, lambda: cancel(self.store, W, "enough")), (crash_at, crash)]
        await start(self.store, W, **options)
        async with AsyncExitStack() as stack:
            await work()
            for moment, event in sorted((one for one in events if one[0]), key=lambda one: one[0]):
                await until(moment)
                if await result(self.store, W) is None:
                    await event()
            return await result(self.store, W, wait=seconds(3600))
