"""Runs a program of `core_programs` with a fault before and after each store call of its worker.

After a crash, nothing that the dead worker does has an effect, and its lease expires. The clock
jumps to whatever is due next.
"""

import asyncio
from contextlib import ExitStack, contextmanager, suppress
from contextvars import ContextVar
from dataclasses import dataclass
from datetime import timedelta
from functools import wraps
from unittest.mock import patch

from core_programs import PROGRAMS, THRICE, World, alive, world

import durable_core as core
from durable_conformance.clock import ManualClock
from durable_conformance.memory import MemoryDurable

WORKFLOW = "w/1"

_CALLS_OF_CHECKPOINTER = "load", "history", "record", "transact", "extend"
_ENDS_OF_A_TURN = "finish", "pause", "fail", "hand_back"
_MOST_TURNS = 40
_fault = ContextVar("fault", default=None)


class Fault:
    """Strikes at one moment: 0 is before the first store call, 1 after it, and so on."""

    def __init__(self, at=None, *, is_crash=True):
        self.at = at
        self.is_crash = is_crash
        self.moments = 0
        self.worker = None

    def strike(self):
        self.moments += 1
        if self.moments - 1 == self.at:
            if not self.is_crash:
                raise ConnectionResetError("the connection to the store is lost")
            alive.get()[0] = False
            self.worker.cancel()
        if not alive.get()[0]:
            raise core.Fenced("a dead worker", 0)


def _with_faults(method):
    @wraps(method)
    async def call(*arguments, **options):
        if (fault := _fault.get()) is None:
            return await method(*arguments, **options)
        try:
            fault.strike()
            reply = await method(*arguments, **options)
            fault.strike()
        except core.Fenced:
            if method.__name__ in ("pause", "fail", "hand_back"):  # a store fences none of them
                return None
            raise
        return reply

    return call


async def _without_delay(_seconds):
    await asyncio.sleep(0)


@contextmanager
def faulty_stores():
    checkpointer = type(MemoryDurable().checkpointer)
    with ExitStack() as patches:
        for kind, names in (checkpointer, _CALLS_OF_CHECKPOINTER), (MemoryDurable, _ENDS_OF_A_TURN):
            for name in names:
                patches.enter_context(patch.object(kind, name, _with_faults(getattr(kind, name))))
        patches.enter_context(patch("durable_core.engines.claim.sleep", _without_delay))
        yield


@dataclass
class Outcome:
    """How a workflow has ended, its effects in any order, and its records."""

    end: str
    effects: list[str]
    records: dict[str, object]


class Trial:
    """One workflow. The first engine runs it until its worker crashes, and then the last one."""

    def __init__(self, name, fails, engines, fault, **surroundings):
        self.body, _, self.given, events = PROGRAMS[name]
        self.events = list(events)
        self.engines = engines
        self.fault = fault
        self.clock = ManualClock()
        self.store = MemoryDurable(clock=self.clock)
        self.began = self.clock.now()
        self.world = World(dict(fails), **surroundings)

    async def run(self, client=None):
        world.set(self.world)
        engine = self.engines[0]
        await (client or engine).start(self.store, WORKFLOW, self.given)
        for _ in range(_MOST_TURNS):
            await self._let_events_happen(client or engine)
            if not await self._settle(engine):
                engine = self.engines[-1]
                self.clock.advance(2 * self.store.scheduler.lease)
            elif await self.store.result(WORKFLOW) is None:
                await self._skip_time()
            else:
                break
        effects = self.world.done + ["reserve"] * self.store.data.get("reserved", 0)
        records = await self.store.checkpointer.load(WORKFLOW)
        return Outcome(await self._describe_end(), sorted(effects), records)

    async def _settle(self, engine):
        """Returns whether the worker has survived."""
        life = [True]

        async def work():
            alive.set(life)
            _fault.set(self.fault)
            await engine.Worker(self.store, retry=THRICE).settle({"w": self.body})

        self.fault.worker = asyncio.create_task(work())
        await asyncio.wait([self.fault.worker])
        if life[0]:
            self.fault.worker.result()
        return life[0]

    def _next_event_at(self):
        return self.began + timedelta(hours=self.events[0][0]) if self.events else None

    async def _let_events_happen(self, client):
        while self.events and self._next_event_at() <= self.clock.now():
            with suppress(core.NotAsked):
                match self.events.pop(0)[1]:
                    case "deploy":
                        self.world.is_deployed = True
                    case "arrive", key, value:
                        await self.store.arrive(WORKFLOW, key, value)
                    case None, message:
                        await client.send(self.store, WORKFLOW, message)
                    case key, value:
                        await client.signal(self.store, WORKFLOW, key, value)

    async def _skip_time(self):
        (listed,) = await self.store.workflows(prefix=WORKFLOW)
        times = filter(None, [self._next_event_at(), listed.held_until or listed.due])
        now = self.clock.now()
        soonest = min(times, default=now + self.store.scheduler.lease)
        self.clock.advance(max(soonest - now, timedelta(seconds=1)))

    async def _describe_end(self):
        ended = await core.result(self.store, WORKFLOW)
        if isinstance(ended, core.Failed):
            return f"failed: {_kind_in(ended.reason)} {ended.details_as(object)}"
        if ended is None:
            failure = await self.store.failure(WORKFLOW)
            return f"unfinished: {failure and _kind_in(failure.reason)}"
        return repr(ended)


def _kind_in(reason):
    return reason.split(":")[0].split(".")[0]
