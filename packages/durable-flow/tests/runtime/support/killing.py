"""A memory store whose worker can be killed, in a step or at any write."""

import asyncio
import math
from datetime import timedelta

from durable_conformance.clock import ManualClock
from durable_conformance.memory import MemoryDurable
from durable_core.errors import Fenced
from durable_flow.runtime import Worker, result


class World:
    """Nothing that a killed worker writes or acknowledges gets to the store."""

    def __init__(self, monkeypatch):
        self.clock = ManualClock()
        self.store = MemoryDurable(clock=self.clock)
        self.begun = []
        self.kills = True
        self.writes_left = math.inf
        self._cut(monkeypatch, type(self.store.checkpointer), "record")
        for acknowledgement in "pause", "finish", "fail", "hand_back":
            self._cut(monkeypatch, type(self.store), acknowledgement)

    def _cut(self, monkeypatch, owner, name):
        real = getattr(owner, name)

        async def write(store, target, *arguments, **options):
            self.writes_left -= 1
            await asyncio.sleep(0)
            if self.writes_left >= 0:
                return await real(store, target, *arguments, **options)
            holder = getattr(target, "holder", target)
            raise Fenced(holder.workflow, holder.token)

        monkeypatch.setattr(owner, name, write)

    async def work(self, name: str = "work") -> str:
        """A step function that kills its worker, while `kills` is true."""
        self.begun.append(name)
        if self.kills:
            self.writes_left = 0
        return name

    async def run_worker(self, functions, writes=math.inf):
        """Runs a worker until it is idle or has died, and returns whether it has died."""
        self.writes_left = writes
        await Worker(self.store).settle(functions)
        has_died = self.writes_left < 0
        self.writes_left = math.inf
        self.clock.advance(timedelta(hours=1))
        return has_died

    async def settle(self, functions, workflow="w/1"):
        for _ in range(8):
            await self.run_worker(functions)
        return await result(self.store, workflow, object)
