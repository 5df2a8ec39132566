"""Freezes a worker at a chosen call of its store, as a paused machine would."""

import asyncio
import inspect
import itertools
from contextlib import asynccontextmanager, suppress
from contextvars import ContextVar

from durable_core import Retry
from durable_flow.runtime import Worker

_is_in_call = ContextVar("is_in_call", default=False)


class Stall:
    """Stops all calls of a store from one point on. Each call has a point before and one after it.

    Attributes:
        places: Where calls are held, such as "before delete". It is empty until the stall.
    """

    def __init__(self, store, point):
        self.places = set()
        self._store = store
        self._point = point
        self._points = itertools.count()
        self._frozen, self._woken = asyncio.Event(), asyncio.Event()
        for part in store, store.checkpointer, store.scheduler:
            for name, _ in inspect.getmembers(type(part), inspect.iscoroutinefunction):
                if not name.startswith("_"):
                    setattr(part, name, self._stoppable(name, getattr(part, name)))

    @asynccontextmanager
    async def working(self, functions):
        """Runs a worker until it is frozen or has nothing to do. It wakes after the block."""
        work = asyncio.create_task(self._settle(functions))
        frozen = asyncio.create_task(self._frozen.wait())
        await asyncio.wait([work, frozen], return_when=asyncio.FIRST_COMPLETED)
        frozen.cancel()
        try:
            yield
        finally:
            self._woken.set()
            await work

    async def _settle(self, functions):
        worker = Worker(self._store, limit=1, retry=Retry(attempts=1), crashes=100)
        while True:
            with suppress(TimeoutError):  # its request for work has outlasted a lease
                return await worker.settle(functions)

    def _stoppable(self, name, method):
        async def call(*arguments, **options):
            if _is_in_call.get():
                return await method(*arguments, **options)
            await self._reach(f"before {name}")
            outside = _is_in_call.set(True)
            try:
                return await method(*arguments, **options)
            finally:
                _is_in_call.reset(outside)
                await self._reach(f"after {name}")

        return call

    async def _reach(self, place):
        if next(self._points) == self._point:
            self._frozen.set()
        if self._frozen.is_set() and not self._woken.is_set():
            self.places.add(place)
            await self._woken.wait()
