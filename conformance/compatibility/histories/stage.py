"""Runs a script from a stop to its end, with a real `Worker`, in memory and in virtual time."""

from __future__ import annotations

import asyncio
import json
import logging
import re
from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext
from datetime import UTC, datetime, timedelta
from importlib.util import find_spec
from random import Random
from types import MethodType
from unittest import mock

import durable_flow.runtime as client
from conformance.compatibility.histories import snapshots
from conformance.compatibility.histories.corpus import Ending, Stop
from conformance.compatibility.histories.script import TWICE, Move, Script
from conformance.scenarios.programs.virtual_time import VirtualClock, virtual_time
from durable_conformance.memory import Memory, MemoryDurable
from durable_core import Failed, Finished, NotAsked, Store
from durable_flow.runtime import Worker

START = datetime(2024, 1, 1, tzinfo=UTC)  # of a `ManualClock`
_LEASE = timedelta(seconds=3)
# Where the releases and the current source have it
_REQUEST_THREADS = "durable_flow.entities._request.thread", "durable_flow.entities._request.thread"
_AFTERMATH = 40  # seconds that the workflows get after the last move
# Random ids, the microseconds in the id of a timer, and the token in that of an `on_failure`.
_GENERATED_ID = re.compile(
    r"(?<=on_failure/)\S+|\.\d{6}(?=\+)|[0-9a-f]{8}-[0-9a-f-]{27}|[0-9a-f]{16,}"
)


class Stage:
    """A store, the outside, a worker and the clients.

    Attributes:
        is_live: False while a dead worker unwinds. Nothing that it does then is kept.
    """

    def __init__(self, script: Script, stop: Stop) -> None:
        self.script = script
        self.clock = VirtualClock()
        self.skip_to(stop.seconds)
        self.moves = list(stop.moves)
        self._one_move = asyncio.Lock()
        self._open([snapshots.from_json(row) for row in stop.store], stop.outside)

    def _open(self, rows: list[snapshots.Row], outside: list[object]) -> None:
        self.memory = Memory(self.clock)
        snapshots.restore(self.memory, rows)
        self.store = MemoryDurable(memory=self.memory, lease=_LEASE)
        self.outside = self.script.open_outside(self, outside)
        self.is_live = True

    @property
    def seconds(self) -> float:
        return (self.clock.now() - START).total_seconds()

    def skip_to(self, seconds: float) -> None:
        """Moves the store's clock forward, and not that of the event loop."""
        if seconds > self.seconds:
            self.clock.advance(timedelta(seconds=seconds - self.seconds))

    async def run(self) -> Ending:
        self._start_worker()
        waiting = [one for one in enumerate(self.script.moves) if one[0] not in self.moves]
        clients = {asyncio.create_task(self._make(*one)): one[1] for one in waiting}
        try:
            for task, move in clients.items():
                if not move.during:  # such a move may never come
                    await task
            await self._let_workflows_end()
            return Ending(await ends_in(self.store), list(self.outside.effects))
        finally:
            await _end(*clients)
            await self._stop_worker()

    async def kill(self) -> None:
        """Replaces the worker, and keeps nothing of what the old one does as it goes."""
        rows, saved = snapshots.take(self.memory), self.outside.save()
        effects = list(self.outside.effects)
        await self._stop_worker()
        self._open(rows, saved)
        self.outside.effects += effects
        self._start_worker()

    def _start_worker(self) -> None:
        name = f"worker since {self.seconds:.0f}"
        worker = Worker(self.store, name=name, retry=TWICE)
        self._worker = asyncio.create_task(worker.run(self.script.functions_for(self.outside)))

    async def _stop_worker(self) -> None:
        self.is_live = False
        await _end(self._worker)

    async def _make(self, number: int, move: Move) -> None:
        await move.wait(self)
        async with self._one_move:
            try:
                await move.act(self)
            except NotAsked:
                self.outside.effects.append(f"move {number} is refused")
            self.moves.append(number)

    async def _let_workflows_end(self) -> None:
        for _ in range(_AFTERMATH // 5):
            await asyncio.sleep(5)
            listed = await self.store.workflows(limit=1000)
            if all(one.state in ("finished", "failed") for one in listed):
                return


async def ends_in(store: Store) -> list[str]:
    """Describes how each workflow has ended, without what varies in its id."""
    ids = [one.workflow for one in await store.workflows(limit=1000)]
    ends = [f"{one} {_described(await client.result(store, one))}" for one in ids]
    return sorted(_GENERATED_ID.sub("*", end) for end in ends)


def _described(end: Finished[object] | Failed | None) -> str:
    match end:
        case Finished(value):
            return f"returns {json.dumps(value, default=repr)}"
        case Failed(cancelled=True):
            return "is cancelled"
        case Failed(reason):
            return f"fails with {reason.partition(':')[0]}"  # the rest is wording
        case None:
            return "is open"


async def _end(*tasks: asyncio.Task[None]) -> None:
    """Cancels tasks, and raises what one has raised by itself."""
    for task in tasks:
        task.cancel()
    for outcome in await asyncio.gather(*tasks, return_exceptions=True):
        if isinstance(outcome, Exception):
            raise outcome


def _exists(module: str) -> bool:
    try:
        return find_spec(module) is not None
    except ModuleNotFoundError:  # its parent is no package
        return False


def _awaiting_requests() -> AbstractContextManager[object]:
    """After a crash, a request without steps runs in a thread. No time may pass meanwhile."""
    module = next(filter(_exists, _REQUEST_THREADS), None)
    if module is None:  # the release has no such thread
        return nullcontext()

    def start_and_join(start: MethodType, _: object) -> None:
        start()
        start.__self__.join()

    return mock.patch(f"{module}.call_in_background", start_and_join)


def play(script: Script, stop: Stop, watch: Callable[[Stage], None] = lambda _: None) -> Ending:
    """Goes on from a stop. `watch` is given the stage before anything happens on it."""

    async def run() -> Ending:
        loop = asyncio.get_running_loop()
        loop.set_exception_handler(lambda *_: None)  # of the branches that a race leaves behind
        stage = Stage(script, stop)
        watch(stage)
        return await stage.run()

    chance = Random(f"{script.name} {stop.seconds}")
    logging.disable()
    try:
        with (
            virtual_time(0) as runner,
            _awaiting_requests(),
            mock.patch("os.urandom", chance.randbytes),
        ):
            return runner.run(run())
    finally:
        logging.disable(logging.NOTSET)
