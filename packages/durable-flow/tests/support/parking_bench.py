"""A plain workflow that parks its thread between messages, and its worker."""

import asyncio
import threading
from contextlib import asynccontextmanager
from datetime import timedelta

from durable_conformance.memory import MemoryDurable
from durable_flow import workflow
from durable_flow.blocking import BlockingRun
from durable_flow.runtime import Worker, WorkflowCache
from durable_flow.runtime.events import PassEnded

MINUTE = timedelta(minutes=1)


class Bench:
    """Runs a function as a workflow. Each action returns when the next pass has ended."""

    def __init__(self, function, cached=True):
        self.store = MemoryDurable()
        self.threads = []  # one for each call of the function
        self._endings = asyncio.Queue()

        @workflow(cached=cached)
        def plain(run: BlockingRun) -> object:
            self.threads.append(threading.current_thread())
            return function(run)

        self.plain = plain

    @asynccontextmanager
    async def running(self):
        cache = WorkflowCache(min_records=0, defer_cleanup=True)
        async with Worker(self.store, cache=cache, observer=self._observe).running(self.plain):
            yield self

    def _observe(self, event):
        if isinstance(event, PassEnded):
            self._endings.put_nowait(event)

    async def do(self, action, *args, key=1):
        await getattr(self.plain, action)(self.store, key, *args)
        await asyncio.wait_for(self._endings.get(), 60)

    async def result(self):
        return await self.plain.result(self.store, 1, wait=MINUTE)


def add(run):
    return run.awaiting("a", int) + run.awaiting("b", int)
