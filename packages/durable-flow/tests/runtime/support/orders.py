"""A shop whose steps fail a given number of times, and a worker that runs it to the end."""

from collections import Counter
from datetime import timedelta

from workbench import Workbench

from durable_core import Retry
from durable_flow.runtime import Worker, cancel, result, start, status

HOUR = timedelta(hours=1)
ORDER = "order/1"


class Orders(Workbench):
    """`done` are the effects that succeeded, and `tried` counts all calls."""

    def __init__(self, cache=None, *, is_split=False):
        super().__init__(is_split=is_split)
        self.cache = cache
        self.outages = Counter()
        self.tried = Counter()
        self.done = []

    async def do(self, what: str) -> str:
        return self.apply(what)

    def apply(self, what: str) -> str:
        self.tried[what] += 1
        if self.outages[what] > 0:
            self.outages[what] -= 1
            raise ConnectionError(f"{what} is away")
        self.done.append(what)
        return what

    def step(self, run, what, **options):
        return run.step(what, self.do, what, **options)

    async def interrupted(self) -> None:
        """A step function during which the order is cancelled."""
        await cancel(self.store, ORDER, "enough")
        self.clock.advance(timedelta(seconds=10))  # so the next call looks for that

    async def run(self, body, attempts=3, **outages):
        """Starts an order, and returns how it ends."""
        self.outages.update(outages)
        await start(self.store, ORDER)
        return await self.work(body, attempts)

    async def work(self, body, attempts=3, hours=12):
        """Works until the order has ended or the time is over, and returns its result."""
        worker = Worker(self.store, retry=Retry(attempts=attempts), cache=self.cache)
        for _ in range(hours):
            await worker.settle({"order": body})
            if (ended := await result(self.store, ORDER)) is not None:
                return ended
            self.clock.advance(HOUR)
        return None

    async def held(self, workflow=ORDER):
        """Returns the reason for which a workflow is held, or "" if it is not."""
        listed = await status(self.store, workflow)
        is_held = listed.state != "failed" and " is held at " in (listed.reason or "")
        return listed.reason if is_held else ""

    async def records(self):
        return await self.store.checkpointer.load(ORDER)


async def cancel_and_work(shop, order):
    """Cancels an order, which need not have had a pass, and returns how it ends."""
    await start(shop.store, ORDER)
    await cancel(shop.store, ORDER, "enough")
    return await shop.work(order)


async def cancelled(shop, body):
    """Runs an order until it waits, cancels it, and returns how it ends."""
    await start(shop.store, ORDER)
    assert await shop.work(body, hours=1) is None
    await cancel(shop.store, ORDER, "enough")
    return await shop.work(body)


async def dismissed(shop, body):
    """Checks that a cancelled order stays failed before its handler, and then dismisses it."""
    refused = await shop.work(body)
    assert not refused.cancelled
    assert "fails before its `except Cancelled`" in refused.reason
    await cancel(shop.store, ORDER, dismiss=True)
    return await shop.work(body)


def is_refused_at(ended, call):
    """Returns whether an order has failed for swallowing `Cancelled`. `""` is its `return`."""
    following = f"go on with {call!r}" if call else "return"
    return not ended.cancelled and f"is cancelled, and was about to {following}." in ended.reason
