"""Runs a story in virtual time, once for each disturbance."""

import logging
import random
import re
from collections.abc import Generator, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace

import pytest

from conformance.scenarios.programs.virtual_time import VirtualClock, virtual_time
from conformance.scenarios.stories.calls import Connection, Point
from conformance.scenarios.stories.disturbances import Disturbance, RandomStalls
from conformance.scenarios.stories.stage import Repeated, Stage, Wrong
from conformance.scenarios.stories.story import Setup, Story
from conformance.scenarios.stories.world import BEAT
from durable_conformance.memory import Memory, MemoryDurable
from durable_split import SplitDurable


class VirtualStage(Stage):
    """The memory store, with disturbed calls."""

    def __init__(self, setup: Setup, disturbance: Disturbance) -> None:
        super().__init__(setup, disturbance.patience)
        self._disturbance = disturbance
        self._memory = Memory(VirtualClock())
        self._connections: dict[str, Connection] = {}

    async def connect(self, caller, queue, codec=None):
        store = MemoryDurable(memory=self._memory, queue=queue, codec=codec)
        if caller is None:
            return store
        self._connections[caller] = Connection(store, caller, self._reach)
        if self.setup is Setup.SPLIT:
            monotonic = self._memory.clock.monotonic
            return SplitDurable(store.checkpointer, store.scheduler, monotonic=monotonic)
        return store

    def is_prompt(self, duration):
        return self.has_crashed or duration.total_seconds() < sum(self._disturbance.stalls) + BEAT

    async def _reach(self, point: Point) -> None:
        if not self._is_arranging:
            await self._disturbance.reach(point, self._kill)

    def _kill(self, worker: str) -> None:
        self.has_crashed = True
        self._connections[worker].is_cut = True
        self._workers[worker].cancel()


@dataclass(frozen=True)
class Trial:
    """One run. `complaint` says what went wrong, and `limitation` what excuses that."""

    disturbance: Disturbance
    complaint: str = ""
    limitation: str = ""

    @property
    def is_wrong(self) -> bool:
        return bool(self.complaint) and not self.limitation

    def __str__(self) -> str:
        return f"{self.disturbance}: {self.complaint or 'right'}"


def try_once(story: Story, setup: Setup, disturbance: Disturbance) -> Trial:
    async def perform() -> None:
        await VirtualStage(setup, disturbance).perform(story)

    try:
        with _quiet_and_repeatable(), virtual_time(seed=0) as runner:
            runner.run(perform())
    except Repeated as repeated:
        return Trial(disturbance, str(repeated))
    except Wrong as wrong:
        met = (one.limitation for one in story.excuses if one.applies(disturbance))
        return Trial(disturbance, str(wrong), next(met, ""))
    except Exception as error:
        return Trial(disturbance, f"raises {error!r}")
    return Trial(disturbance)


def try_everywhere(story: Story, setup: Setup, kind: type[Disturbance]) -> Iterator[Trial]:
    """Yields an undisturbed run, and then a run for each of its points."""
    survey = kind()
    undisturbed = try_once(story, setup, survey)
    yield undisturbed
    if undisturbed.is_wrong:
        return
    positions = survey.positions()
    assert positions, f"{story} has no call to disturb"
    if story.is_repetitive:
        positions = _first_and_last_of_each_kind(survey.points, positions)
    for position in positions:
        trial = try_once(story, setup, kind(position))
        reached = trial.disturbance.points[position]
        assert reached.method == survey.points[position].method, f"{story} is not repeatable"
        yield trial


def try_at_random(story: Story, setup: Setup, seeds: Iterable[int]) -> Iterator[Trial]:
    return (try_once(story, setup, RandomStalls(seed)) for seed in seeds)


def _first_and_last_of_each_kind(points: list[Point], positions: list[int]) -> list[int]:
    kinds: dict[str, list[int]] = {}
    for position in positions:
        without_numbers = re.sub(r"[0-9a-f]{8,}|\d+", "", str(replace(points[position], caller="")))
        kinds.setdefault(without_numbers, []).append(position)
    return sorted({position for alike in kinds.values() for position in (alike[0], alike[-1])})


@contextmanager
def _quiet_and_repeatable() -> Generator[None]:
    with pytest.MonkeyPatch.context() as patch:
        # the order of a set of sleepers decides which worker wakes first
        patch.setattr("durable_conformance.memory._queue.Sleeper.__hash__", lambda _: 0)
        patch.setattr("durable_flow.workflows._numbered._JITTER", random.Random(0))
        logging.disable()
        try:
            yield
        finally:
            logging.disable(logging.NOTSET)
