"""An order whose child is a shipment, and an operator who acts between two calls of the store."""

import asyncio
from contextvars import Context
from datetime import timedelta

from orders import HOUR, ORDER, Orders

from durable_core import Failed, Retry
from durable_core.errors import Fenced
from durable_flow.runtime import Worker, result, revive, signal, start, status

SHIPMENT = "shipment/1"
SECOND = timedelta(seconds=1)
ONCE = Retry(attempts=1)
COUNTED = Retry(attempts=1, count_lost=True)


class Shipments(Orders):
    """Its "ship" fails once. A test replaces the `functions` that it is about."""

    def __init__(self, monkeypatch, cache=None):
        super().__init__(cache)
        self.patch = monkeypatch
        self.outages["ship"] = 1
        self.passes = 0
        self.functions = {"order": self.order, "shipment": self.ship}

    def define(self, function):
        """Adds a workflow function under its name."""
        self.functions[function.__name__] = function

    # Workflows

    async def order(self, run, **options):
        self.passes += 1
        return await run.child("deliver", SHIPMENT, returns=object, **options)

    async def ship(self, run):
        await self.step(run, "ship", retry=ONCE)

    async def ship_counted(self, run):
        await self.step(run, "ship", retry=COUNTED)

    async def ship_and_wait(self, run):
        await self.ship(run)
        await run.awaiting("delivered", bool)

    async def ship_wait_and_pay(self, run, retry=COUNTED):
        await self.ship_and_wait(run)
        await self.step(run, "pay", retry=retry)

    async def ship_beside_a_sleep(self, run):
        branches = self.ship(run), run.sleep("pause", HOUR)
        for outcome in await asyncio.gather(*branches, return_exceptions=True):
            if isinstance(outcome, BaseException):
                raise outcome

    # The operator

    async def settle(self, *delays):
        """Works now and after each delay, one turn at a time, and returns the order's result."""
        worker = Worker(self.store, limit=1, cache=self.cache)
        await worker.settle(self.functions)
        for delay in delays:
            self.clock.advance(delay)
            await worker.settle(self.functions)
        return await result(self.store, ORDER)

    async def fail(self, *delays, **options):
        """Starts the order, which has to fail."""
        await start(self.store, ORDER, **options)
        assert isinstance(await self.settle(*delays), Failed)

    async def revive(self, *workflows):
        for workflow in workflows:
            assert await revive(self.store, workflow, force=workflow != ORDER)
        return await self.settle()

    async def deliver(self):
        await signal(self.store, SHIPMENT, "delivered", True)
        return await self.settle()

    async def state(self, workflow):
        return (await status(self.store, workflow)).state

    def around(self, method, workflow, *, before=None, after=None):
        """Awaits an action before or after the store's next such call for a workflow."""
        real = getattr(type(self.store), method)
        is_pending = True

        async def call(store, subject, *arguments, **options):
            nonlocal is_pending
            called_for = subject if isinstance(subject, str) else subject.holder.workflow
            if called_for != workflow or not is_pending:
                return await real(store, subject, *arguments, **options)
            is_pending = False
            await _apart(before)
            reply = await real(store, subject, *arguments, **options)
            await _apart(after)
            return reply

        self.patch.setattr(type(self.store), method, call)

    async def lose_claim(self):
        """An action that ends the order's pass."""
        raise Fenced(ORDER, 0)

    async def crash_on_delivery(self):
        """Takes the next turn, as a worker that dies before its first write."""
        assert await self.store.begin(SECOND, SECOND)


async def _apart(action):
    if action is not None:
        await asyncio.Task(action(), context=Context())
