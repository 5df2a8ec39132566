"""An order with parcels as its descendants, and a worker that runs them in virtual time."""

import asyncio
from collections import Counter
from contextlib import asynccontextmanager

from timed_world import seconds
from workbench import split

from conformance.scenarios.programs.virtual_time import VirtualClock
from durable_conformance.memory import Memory, MemoryDurable
from durable_core import Cancelled, Retry
from durable_flow.runtime import Worker, cancel, result, revive, start, status

ORDER = "order/1"
ONCE = Retry(attempts=1)


class Family:
    """The actions in `down` fail, and the others take their `durations`.

    The order awaits `body`, directly or through a child, and refunds when it is cancelled.
    """

    def __init__(self, body=None, *, levels=2, is_split=False):
        self.memory = Memory(VirtualClock())
        whole = MemoryDurable(memory=self.memory)
        self.store = split(whole) if is_split else whole
        self.body = body or one_parcel
        self.levels = levels
        self.down = {"ship a", "ship b"}
        self.durations = Counter({"ship a": 10, "ship b": 20})
        self.tried = Counter()
        self.done = []
        self.functions = {"order": self.order, "delivery": self.body, "parcel": self.parcel}

    def define(self, function):
        self.functions[function.__name__] = function

    async def do(self, action: str) -> None:
        self.tried[action] += 1
        await asyncio.sleep(0.01)  # so that time passes in a loop
        if action in self.down:
            raise ConnectionError(f"cannot {action}")
        await asyncio.sleep(self.durations[action])
        self.done.append(action)

    def step(self, run, action, retry=ONCE):
        return run.step(action, self.do, action, retry=retry)

    # Workflows

    async def order(self, run):
        try:
            if self.levels == 2:
                await self.body(run)
            else:
                await run.child("deliver", "delivery/1", returns=object)
        except* Cancelled:
            await self.step(run, "refund")
            raise

    async def ship(self, run):
        await self.step(run, f"ship {await run.input(str)}")

    async def parcel(self, run):
        await self.ship(run)
        await run.awaiting("delivered", bool)

    # The operator

    @asynccontextmanager
    async def worker(self, queue=None, codec=None, **options):
        store = (
            self.store
            if queue is None
            else MemoryDurable(memory=self.memory, queue=queue, codec=codec)
        )
        worker = Worker(store, retry=ONCE, grace=seconds(0.1), **options)
        task = asyncio.create_task(worker.run(self.functions))
        try:
            yield
        finally:
            task.cancel()
            await asyncio.wait([task])

    async def start(self, **options):
        """Runs the order into the outage, which is then over."""
        await start(self.store, ORDER, **options)
        await asyncio.sleep(1)
        self.down -= {"ship a", "ship b"}

    async def revive(self, workflow=ORDER):
        assert await revive(self.store, workflow, force=workflow != ORDER)
        await asyncio.sleep(1)

    async def cancel(self, wait=30, **options):
        """Returns the order's result after so many seconds."""
        await cancel(self.store, ORDER, **options)
        await asyncio.sleep(wait)
        return await result(self.store, ORDER)

    async def state(self, workflow=ORDER):
        return (await status(self.store, workflow)).state


def send(run, item, **options):
    return run.child(item, f"parcel/{item}", item, returns=object, **options)


async def one_parcel(run):
    await send(run, "a")


async def gathered(run):
    await asyncio.gather(send(run, "a"), send(run, "b"))


async def grouped(run):
    async with asyncio.TaskGroup() as group:
        for item in "ab":
            group.create_task(send(run, item))


async def fanned_out(run):
    await run.children("send", "parcel", ["a", "b"], returns=object)
