"""A worker with a cache, and a workflow that it keeps between answers."""

import asyncio
import contextlib
from collections import Counter
from datetime import timedelta

from durable_conformance.clock import ManualClock
from durable_conformance.memory import MemoryDurable
from durable_core.contract import Turn
from durable_flow.runtime import Worker, WorkflowCache, answer, start
from durable_flow.runtime.events import PassEnded

W = "w/1"


class Store(MemoryDurable):
    """Gives turns to one worker at a time, when a test lets it."""

    def __init__(self, *, lean):
        self.time = ManualClock()
        super().__init__(clock=self.time)
        self.lean = lean
        self.is_open = asyncio.Event()
        self.is_idle = asyncio.Event()
        self.taken = 0

    async def begin(self, wait, budget, /, *, limit=1, worker=""):
        if worker != "caching":
            return await super().begin(wait, budget, limit=limit)
        await self.is_open.wait()
        turns = await super().begin(timedelta(0), budget, limit=limit)
        self.taken += len(turns)
        if not turns:
            self.is_open.clear()
            self.is_idle.set()
        return [Turn(turn.holder, turn.delivery, None) for turn in turns] if self.lean else turns


class World:
    """A worker with a cache, which counts how often it calls a body from the top."""

    def __init__(self, body, lean):
        self.store = Store(lean=lean)
        self.body = body
        self.replays = Counter()
        self.events = []
        self._ended = 0
        self._has_event = asyncio.Event()

    def counted(self, run):
        self.replays[run.workflow] += 1
        return self.body(run)

    def observe(self, event):
        self.events.append(event)
        self._ended += isinstance(event, PassEnded)
        self._has_event.set()

    async def work(self):
        """Lets the worker run all that is due."""
        store = self.store
        while True:
            before = store.taken
            store.is_idle.clear()
            store.is_open.set()
            await store.is_idle.wait()
            while self._ended < store.taken:
                self._has_event.clear()
                await self._has_event.wait()
            if store.taken == before:
                return

    async def answer(self, key, value=1, workflow=W):
        await answer(self.store, workflow, key, value)
        await self.work()

    async def elsewhere(self):
        """Lets another worker run all that is due."""
        await Worker(self.store).settle(self.body)


@contextlib.asynccontextmanager
async def caching(body, *, lean=False, **options):
    world = World(body, lean)
    cache = WorkflowCache(**{"min_records": 0, **options})
    worker = Worker(world.store, cache=cache, name="caching", observer=world.observe)
    before = asyncio.all_tasks()
    async with worker.running(world.counted):
        await start(world.store, W, 1)
        await world.work()
        yield world
    assert asyncio.all_tasks() <= before
