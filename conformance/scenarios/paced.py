"""A worker with a cache that takes a turn only when a test lets it."""

import asyncio
from contextlib import asynccontextmanager

from durable_core.contract import Turn
from durable_flow.runtime import Worker, WorkflowCache
from durable_flow.runtime.events import PassEnded


class Paced:
    """Counts in `replays` how often the workflow function was called from the top."""

    def __init__(self, store, body, *, lean, observer):
        self.replays = 0
        self._begin = store.begin
        self._body = body
        self._lean = lean
        self._observer = observer
        self._allowed = asyncio.Event()
        self._endings = asyncio.Queue()

    async def turn(self):
        """Runs one turn, and returns how it ended."""
        self._allowed.set()
        async with asyncio.timeout(60):
            return await self._endings.get()

    async def begin(self, wait, budget, /, *, limit=1, worker=""):
        await self._allowed.wait()
        turns = await self._begin(wait, budget, limit=1, worker=worker)
        if turns:
            self._allowed.clear()
        return [Turn(one.holder, one.delivery, None) for one in turns] if self._lean else turns

    def body(self, run):
        self.replays += 1
        return self._body(run)

    def observe(self, event):
        self._observer(event)
        if isinstance(event, PassEnded):
            self._endings.put_nowait(event.ending)


@asynccontextmanager
async def paced(store, body, *, lean=False, observer=lambda _: None):
    """With `lean` a turn comes without records, as that of a long history does."""
    worker = Paced(store, body, lean=lean, observer=observer)
    store.begin = worker.begin
    cache = WorkflowCache(min_records=0)
    async with Worker(store, cache=cache, observer=worker.observe).running(worker.body):
        yield worker
