"""A memory store that can lose the end of a history, and is `Footed` for `record`."""

import asyncio
from dataclasses import replace
from datetime import timedelta

from durable_conformance.memory import MemoryDurable
from durable_conformance.memory._checkpointer import MemoryCheckpointer
from durable_core.backend.footing import Footings
from durable_flow.runtime.events import ClaimLost, PassEnded


class FootedCheckpointer(MemoryCheckpointer):
    """A stamp is the encoded value."""

    def __init__(self, memory, home):
        super().__init__(memory, home=home)
        self.footings = Footings()

    def stamps(self, workflow):
        return {one.key: one.value for one in self.memory.see(workflow).ledger.records.since(0)}

    async def load(self, workflow, /, *, skip=0):
        loaded = await super().load(workflow, skip=skip)
        if loaded and (footing := self.footings.open.get(workflow)):
            footing.loaded(*self.stamps(workflow).popitem())
        return loaded

    async def record(self, holder, key, value, /, *, took=None):
        footing = self.footings.of(holder)
        is_claimed = self.memory.see(holder.workflow).ledger.claim is not None
        if is_claimed and not footing.marks <= self.stamps(holder.workflow).items():
            raise footing.lost(key)
        recorded = await super().record(holder, key, value, took=took)
        if is_claimed and not footing.marks <= self.stamps(holder.workflow).items():
            self.take_back(holder.workflow, -1)  # a server checks and writes in one commit
            raise footing.lost(key)
        footing.found(key, self.stamps(holder.workflow)[key])
        return recorded


class LossyStore(MemoryDurable):
    """Gives the worker named "caching" one turn for each call of `give_turn`."""

    def __init__(self):
        super().__init__()
        self._checkpointer = FootedCheckpointer(self.memory, self._home)
        self._checkpointer.take_back = self.go_back
        self._allowed = asyncio.Semaphore(0)
        self._ended = asyncio.Semaphore(0)
        self.events = []

    def go_back(self, workflow, length):
        """Keeps only so many records of a workflow, and its claim."""

        def without_end(state, now):
            kept = type(state.ledger.records)()
            for record in list(state.ledger.records.since(0))[:length]:
                kept = kept.with_record(record)
            return replace(state, ledger=replace(state.ledger, records=kept)), None

        self.memory.change(workflow, None, without_end)

    async def begin(self, wait, budget, /, *, limit=1, worker=""):
        if worker == "caching":
            await self._allowed.acquire()
            wait = timedelta(0)
        turns = await super().begin(wait, budget, limit=limit)
        for turn in turns:
            self.checkpointer.footings.begin(turn.holder)
        return [replace(turn, records=None) for turn in turns]

    def observe(self, event):
        self.events.append(event)
        if isinstance(event, ClaimLost | PassEnded):
            self._ended.release()

    async def give_turn(self):
        self._allowed.release()
        await self._ended.acquire()
