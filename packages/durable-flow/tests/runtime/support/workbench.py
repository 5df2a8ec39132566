"""A store in memory, its manual clock, and workers that run only when a test says so."""

from datetime import timedelta

from durable_conformance.clock import ManualClock
from durable_conformance.memory import MemoryDurable
from durable_flow.runtime import Worker, result
from durable_split import SplitDurable


class Workbench:
    """With `is_split`, `store` joins the two halves of `whole`. Otherwise they are the same."""

    def __init__(self, *, is_split=False, **store_options):
        self.clock = ManualClock()
        self.store = self.whole = MemoryDurable(clock=self.clock, **store_options)
        if is_split:
            self.store = split(self.whole)

    async def settle(self, bodies, after=timedelta(0), **options):
        """Lets time pass, and then has a new worker with these options run all that is due."""
        if after:
            self.clock.advance(after)
        await Worker(self.store, **options).settle(bodies)

    async def settle_rounds(self, bodies, rounds, pause, **options):
        """Settles so many times, with a pause after each."""
        for _ in range(rounds):
            await Worker(self.store, **options).settle(bodies)
            self.clock.advance(pause)

    async def result(self, workflow):
        return await result(self.store, workflow)


def split(store):
    """Returns a split store over the halves of a memory store, and on its clock."""
    return SplitDurable(store.checkpointer, store.scheduler, monotonic=store.memory.clock.monotonic)
