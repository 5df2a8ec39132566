"""The services that the steps of a trial call, and the faults that strike it.

A *moment* is a point at which a fault can strike: while a step runs, just after its effect, or
while all workflows wait. A trial does the same every time, so it has the same moments as any other
that has had the same faults until then. Another version of the engine may number them differently,
so a fault finds its moment by what happens there.
"""

import asyncio
import zlib
from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from contextvars import ContextVar
from dataclasses import dataclass, field
from datetime import timedelta
from enum import Enum

from conformance.scenarios.applications.application import Setting

LEASE = timedelta(seconds=20)
NOTICE = LEASE / 20  # a running pass looks for a cancellation so often

current: ContextVar["World"] = ContextVar("world")


class Refused(Exception):
    """A service says no, and would do so again."""


class Kind(Enum):
    CANCEL = "a cancellation"
    CRASH = "a crash"
    OUTAGE = "an outage"
    DEPLOY = "a deploy"


class Phase(Enum):
    RUNNING = "in"
    UNRECORDED = "just after"
    WAITING = "waiting after"


@dataclass(frozen=True)
class Moment:
    """`repeats` counts the earlier moments with this phase and effect."""

    number: int = field(compare=False)
    phase: Phase
    effect: str
    repeats: int = 0

    def __str__(self) -> str:
        return f"{self.phase.value} {self.effect!r} (moment {self.number})"


@dataclass(frozen=True)
class Fault:
    """`before` is the call in front of which a deploy adds a step."""

    kind: Kind
    moment: Moment
    before: str | None = None

    def __str__(self) -> str:
        added = f" that adds a step before {self.before!r}" if self.before else ""
        return f"{self.kind.value}{added} {self.moment}"


class World:
    """What one trial has done outside its store.

    Attributes:
        effects: When each effect first happened. Services are idempotent.
        times: How often each has happened.
        begun: When each service was called, and for which effect.
        calls: The keys of all calls that workflows have made.
        added_before: The call in front of which the deployed code has a step.
        kills: How many workers have been killed.
        struck: How many of the faults have struck.
        down: The effects whose services are down.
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
        self.kills = 0
        self.struck = 0
        self.down = set(setting.down)

    async def pass_moment(self, phase: Phase, effect: str) -> None:
        repeats = sum(one.phase is phase and one.effect == effect for one in self.moments)
        moment = Moment(len(self.moments), phase, effect, repeats)
        self.moments.append(moment)
        for fault in self._faults:
            if fault.moment == moment:
                self.struck += 1
                await self._strike(fault)

    async def perform(self, effect: str, seconds: float = 0) -> None:
        """Takes longer than a pass needs to notice a cancellation. No two effects coincide."""
        self.begun.append((self._elapsed(), effect))
        kills = self.kills
        await asyncio.sleep(0.1 + zlib.crc32(effect.encode()) % 997 / 10_000)
        self._stop_if_killed_since(kills)
        await self.pass_moment(Phase.RUNNING, effect)
        await asyncio.sleep(NOTICE.total_seconds() + 0.2 + seconds)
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
