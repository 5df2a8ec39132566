"""The services that the steps of a trial call, and the faults that strike it.

A *moment* is a point at which a fault can strike: while a step runs, just after its effect, or
while all workflows wait. Unless steps are brief, there is also one just before a step ends, and one
in each backoff. A trial does the same every time, so it has the same moments as any other that has
had the same faults until then. Another version of the engine may number them differently, so a
fault finds its moment by what happens there.
"""

import asyncio
import zlib
from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from contextvars import ContextVar
from dataclasses import dataclass, field
from datetime import timedelta
from enum import Enum

from conformance.scenarios.applications.application import SECOND, Pace, Setting, Signal

LEASE = timedelta(seconds=20)
NOTICE = LEASE / 20  # a running pass looks for a cancellation so often
_LAST_MOMENT = 0.05  # seconds before the end of a step: too late for a poll, as a rule
_INTO_BACKOFF = 2 * SECOND

current: ContextVar[World] = ContextVar("world")


class Refused(Exception):
    """A service says no, and would do so again."""


class Kind(Enum):
    CANCEL = "a cancellation"
    CRASH = "a crash"
    OUTAGE = "an outage"
    DEPLOY = "a deploy"
    ARRIVAL = "the arrival"


class Phase(Enum):
    RUNNING = "in"
    ENDING = "at the end of"
    UNRECORDED = "just after"
    BACKOFF = "in the backoff of"
    WAITING = "waiting after"


@dataclass(frozen=True)
class Moment:
    """A point of a trial.

    Attributes:
        repeats: How many earlier moments have this phase and effect.
        unsent: The names of the signals that are still to come.
    """

    number: int = field(compare=False)
    phase: Phase
    effect: str
    repeats: int = 0
    unsent: Sequence[str] = field(default=(), compare=False)

    def __str__(self) -> str:
        return f"{self.phase.value} {self.effect!r} (moment {self.number})"


@dataclass(frozen=True)
class Fault:
    """What happens at a moment.

    Attributes:
        before: The call in front of which a deploy adds a step.
        signal: The one that arrives ahead of its time. Those that were due before it come along.
    """

    kind: Kind
    moment: Moment
    before: str | None = None
    signal: str | None = None

    def __str__(self) -> str:
        added = f" that adds a step before {self.before!r}" if self.before else ""
        sent = f" of {self.signal!r}" if self.signal else ""
        return f"{self.kind.value}{added}{sent} {self.moment}"


class World:
    """What one trial has done outside its store.

    Attributes:
        effects: When each effect first happened. Services are idempotent.
        times: How often each has happened.
        begun: When each service was called, and for which effect.
        calls: The keys of all calls that workflows have made.
        added_before: The call in front of which the deployed code has a step.
        patched_out: The workflows that a later patch keeps from that step.
        kills: How many workers have been killed.
        struck: How many of the faults have struck.
        down: The effects whose services are down.
        unsent: The signals that are still to come.
        backoffs: When the moment in the backoff of each failed attempt is due, and its effect.
    """

    def __init__(
        self,
        setting: Setting,
        faults: Sequence[Fault],
        elapsed: Callable[[], timedelta],
        strike: Callable[[Fault], Awaitable[None]],
    ) -> None:
        self._setting = setting
        self._faults = faults
        self._elapsed = elapsed
        self._strike = strike
        self.moments: list[Moment] = []
        self.effects: dict[str, timedelta] = {}
        self.times: Counter[str] = Counter()
        self.begun: list[tuple[timedelta, str]] = []
        self.calls: dict[str, None] = {}
        self.added_before: str | None = None
        self.patched_out: set[str] = set()
        self.kills = 0
        self.struck = 0
        self.down = set(setting.down)
        self.unsent = [Signal(*one) for one in setting.signals]
        self.backoffs: list[tuple[timedelta, str]] = []

    async def pass_moment(self, phase: Phase, effect: str) -> None:
        repeats = sum(one.phase is phase and one.effect == effect for one in self.moments)
        moment = Moment(
            len(self.moments), phase, effect, repeats, [one.name for one in self.unsent]
        )
        self.moments.append(moment)
        for fault in self._faults:
            if fault.moment == moment:
                self.struck += 1
                await self._strike(fault)

    async def perform(self, effect: str, seconds: float = 0) -> None:
        """Takes longer than a pass needs to notice a cancellation. No two effects coincide."""
        self.begun.append((self._elapsed(), effect))
        kills = self.kills
        try:
            await self._attempt(effect, seconds + self._seconds_of(effect))
        except ConnectionError:
            if self._setting.pace is not Pace.BRIEF and self.kills == kills:
                self.backoffs.append((self._elapsed() + _INTO_BACKOFF, effect))
            raise

    def _seconds_of(self, effect: str) -> float:
        """An uneven step may outlast a lease, and the backoff of a step beside it."""
        own = self._setting.seconds.get(effect, 0)
        match self._setting.pace:
            case Pace.BRIEF:
                return own
            case Pace.EVEN:
                return own + 3
            case Pace.UNEVEN:
                return own + (0, 1, 6, 22)[zlib.crc32(effect.encode()) % 4]

    async def _attempt(self, effect: str, seconds: float) -> None:
        kills = self.kills
        await asyncio.sleep(0.1 + zlib.crc32(effect.encode()) % 997 / 10_000)
        self._stop_if_killed_since(kills)
        await self.pass_moment(Phase.RUNNING, effect)
        await asyncio.sleep(NOTICE.total_seconds() + 0.2 + seconds)
        self._stop_if_killed_since(kills)
        if self._setting.pace is not Pace.BRIEF:
            await self.pass_moment(Phase.ENDING, effect)
            await asyncio.sleep(_LAST_MOMENT)
            self._stop_if_killed_since(kills)
        if effect in self.down:
            raise ConnectionError(f"{effect} is down")
        if effect in self._setting.refused:
            raise Refused(effect)
        self.effects.setdefault(effect, self._elapsed())
        self.times[effect] += 1
        await self.pass_moment(Phase.UNRECORDED, effect)

    def _stop_if_killed_since(self, kills: int) -> None:
        """A trial kills a worker by cancelling it, which a step may outlive for a while."""
        if self.kills != kills:
            raise ConnectionError("this process is dead")


class _Services:
    """`service.book` is a step function. With the argument "hotel" its effect is `book hotel`."""

    def __getattr__(self, verb: str):
        async def call(*items: object) -> None:
            await current.get().perform(" ".join([verb, *map(str, items)]))

        setattr(self, verb, call)
        return call

    async def train_for_long(self) -> None:
        await current.get().perform("train", seconds=8)

    async def is_ready(self, poll: int) -> bool:
        await current.get().perform(f"poll {poll}")
        return poll >= 2


service = _Services()
