"""A store in memory with a manual clock and a worker, for tests of whole workflows."""

from datetime import timedelta

from durable_conformance.memory import MemoryDurable
from durable_conformance.testing import ManualClock
from durable_core import Worker, result

HOUR = timedelta(hours=1)
SECOND = timedelta(seconds=1)


class Shop:
    """`log` has what `note` was called with."""

    def __init__(self):
        self.clock = ManualClock()
        self.store = MemoryDurable(clock=self.clock)
        self.log = []

    async def note(self, what) -> None:
        self.log.append(what)

    async def settle(self, bodies, after=timedelta(0), **options):
        if after:
            self.clock.advance(after)
        await Worker(self.store, **options).settle(bodies)

    async def result(self, workflow):
        return await result(self.store, workflow)


class Without:
    """A store that lacks the optional protocols for starts and tags."""

    def __init__(self, store):
        self._store = store

    def __getattr__(self, name):
        if name in ("start_many", "deliver_or_start", "tag", "tags_of"):
            raise AttributeError(name)
        return getattr(self._store, name)
