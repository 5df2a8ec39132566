"""An invoice whose job pays it unless the state shows a withdrawal."""

import asyncio
from datetime import timedelta

from entity_bench import HOUR, START, Bench

from durable_core import Retry
from durable_flow import current_request, current_store, entity
from durable_flow.runtime import Run

SECOND = timedelta(seconds=1)


class Invoices(Bench):
    """The key has a queue of its own, so that a test can run the job ahead of it.

    Attributes:
        begun: How often the job's function has begun.
        decided: What the job has made of each state that it got.
        during: For an event, a function of the run that its request awaits.
    """

    def __init__(self, jobs, *, call=None, body=None, key="7", **options):
        self.key, self.begun, self.decided, self.during = key, 0, [], {}
        self._sent = 0

        @jobs.declare(**{"retry": Retry.forever(), **options})
        async def pay(key: str) -> None:
            self.begun += 1
            await (body or Invoices.decide)(self, key)

        def timers(events):
            return [(START + HOUR, "withdrawn")] if "expires" in events else []

        @entity(queue="keys", timers=timers)
        async def invoice(run: Run, event: str, events: list[str]) -> None:
            request = current_request(run)
            if event == "approved":
                request.then(pay.options(**call or {}), request.key)
            if event in self.during:
                await self.during[event](run)
            events.append(event)

        super().__init__(invoice, pay)
        self.invoice, self.pay = invoice, pay

    async def decide(self, key):
        events = await self.invoice.state(current_store(), key)
        self.decided.append("dropped" if "withdrawn" in events else "paid")

    async def send(self, *events, key=None):
        for event in events:
            self._sent += 1
            await self.invoice.send(self.store, key or self.key, event, once=self._sent)

    async def handle(self, *events, key=None):
        await self.send(*events, key=key)
        await self.work(queue="keys")

    async def approve(self):
        """Leaves a job that is due, and older than any later message."""
        await self.handle("approved")
        self.clock.advance(SECOND)

    async def job(self):
        (job,) = await self.ids("pay/")
        return await self.status(job)


class SlowStep:
    """A step that runs until `end` is set."""

    def __init__(self):
        self.has_begun, self.end = asyncio.Event(), asyncio.Event()

    async def __call__(self, run):
        await run.step("slow", self._wait)

    async def _wait(self) -> None:
        self.has_begun.set()
        await self.end.wait()
