"""`Stage`: the worker of one move, which runs until the family rests."""

import asyncio
import logging
from collections.abc import Generator
from contextlib import contextmanager
from datetime import timedelta
from typing import ClassVar

import pytest

from conformance.scenarios.operators.family import ROOT, Family
from conformance.scenarios.operators.fates import DIES, Fates
from conformance.scenarios.operators.world import Attempt, World
from conformance.scenarios.stories.calls import Connection, Point
from conformance.scenarios.stories.world import beat
from durable_conformance.memory import Memory, MemoryDurable
from durable_core import Retry
from durable_core._log import log, logged
from durable_core.contract import Listed
from durable_flow.runtime import Worker, workflows

PAST_THE_LEASE = timedelta(seconds=61)
_SOON = timedelta(seconds=20)  # a family does not rest before such a timer
_SLOW_STEP = 10  # seconds that it goes on after the cancellation
_MOST_TURNS = 60


class Stage:
    """Has one worker at a time.

    Attributes:
        current: The stage whose worker is running, for the services.
        attempts: The calls of services that have begun.
        lines: What the workers have logged.
    """

    current: ClassVar[Stage]

    def __init__(self, family: Family, memory: Memory, world: World, fates: Fates) -> None:
        self.family = family
        self.world = world
        self.fates = fates
        self.attempts: list[Attempt] = []
        self.lines: list[str] = []
        self._memory = memory
        self._observer = MemoryDurable(memory=memory)
        self._turns = 0
        self._has_died_at_an_end = False
        self._slow_step: asyncio.Event | None = None

    @property
    def is_looping(self) -> bool:
        return self._turns > _MOST_TURNS

    @property
    def has_slow_step(self) -> bool:
        return self._slow_step is not None

    @contextmanager
    def working(self, runner: asyncio.Runner) -> Generator[None]:
        handler = logging.Handler(logging.WARNING)
        handler.emit = self._note_line
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(Stage, "current", self, raising=False)
            patch.setattr(log, "handlers", [handler])
            patch.setattr(log, "propagate", False)
            logged.clear()  # or a move would lack the warnings that an earlier one has had
            runner.run(self._start_worker())
            try:
                yield
            finally:
                runner.run(self._stop_worker())

    async def settle(self) -> None:
        """Returns when the family rests or loops, or has come to a slow step."""
        clock = self._memory.clock
        while True:
            await beat()
            if self.is_looping or self.has_slow_step:
                return
            if self._connection.is_cut:
                await self._replace_dead_worker()
                continue
            members = await workflows(self._observer)
            if any(map(self._is_busy, members)):
                continue
            timers = [one.due - clock.now() for one in members if has_timer(one)]
            if not timers or min(timers) > _SOON:
                return
            clock.advance(max(min(timers), timedelta.resolution))

    def _is_busy(self, member: Listed) -> bool:
        return member.state in ("due", "running") and member.workflow not in self.world.orphans

    # A slow step

    async def hold_step(self) -> None:
        self._slow_step = asyncio.Event()
        await self._slow_step.wait()

    async def end_slow_step(self) -> None:
        await asyncio.sleep(_SLOW_STEP)
        self._slow_step.set()
        self._slow_step = None

    # The worker

    def kill_worker(self) -> None:
        self._connection.is_cut = True

    async def halt_if_dead(self) -> None:
        if self._connection.is_cut:
            await asyncio.Event().wait()

    async def _start_worker(self) -> None:
        store = MemoryDurable(memory=self._memory)
        self._connection = Connection(store, "worker", self._reach)
        worker = Worker(store, retry=Retry(attempts=1), grace=timedelta(seconds=0.1))
        self._worker = asyncio.create_task(worker.run(self.family.workflows))

    async def _stop_worker(self) -> None:
        self._worker.cancel()
        await asyncio.wait([self._worker])
        if not self._worker.cancelled():
            self._worker.result()

    async def _replace_dead_worker(self) -> None:
        await self._stop_worker()
        world = self.world
        world.has_crashed = True
        for workflow, service in self.attempts:
            records = await self._observer.checkpointer.load(workflow)
            if service in world.done and service not in records:
                world.lost.add(service)
                world.in_doubt.add(service)
        if self._has_died_at_an_end:  # the operator may act before the lease expires
            members = await workflows(self._observer)
            world.orphans = {one.workflow for one in members if one.state == "running"}
        else:
            self._memory.clock.advance(PAST_THE_LEASE)
        await self._start_worker()

    async def _reach(self, point: Point) -> None:
        if point.method == "begin":
            self._turns += 1
            self.world.orphans.discard(point.workflow)
            if self.is_looping:
                self.kill_worker()
        end = _end_at(point)
        if end and self.family.may_crash_at_ends and self.fates.choose(end, DIES) is DIES:
            self._has_died_at_an_end = True
            await beat(0.5)  # the turns of its relatives end first
            self.kill_worker()

    def _note_line(self, record: logging.LogRecord) -> None:
        if not self._connection.is_cut:
            self.lines.append(record.getMessage())


def _end_at(point: Point) -> str | None:
    """Names a call that stores the failure of the root, or the result of a descendant."""
    method = "fail" if point.workflow == ROOT else "finish"
    if (point.side, point.method) == ("before", method):
        return f"the end of {point.workflow}"
    return None


def has_timer(member: Listed) -> bool:
    return member.state in ("sleeping", "retrying")
