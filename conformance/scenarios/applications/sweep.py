"""Runs an application with each fault at each moment, and with pairs of faults."""

import logging
import random
import traceback
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field

import pytest

from conformance.scenarios.applications import (
    approvals,
    controls,
    fallbacks,
    families,
    fan_outs,
    races,
    reminders,
    resources,
    sagas,
    shields,
    supervisors,
    time_limits,
)
from conformance.scenarios.applications.application import Application, Setting
from conformance.scenarios.applications.trial import Trial
from conformance.scenarios.applications.world import Fault, Kind, Phase, World
from conformance.scenarios.programs.virtual_time import virtual_time

APPLICATIONS = [
    application
    for module in (sagas, resources, approvals, fan_outs, families, fallbacks)
    for application in module.APPLICATIONS
]
INTERACTIVE = [  # only for `TimedSweep`
    application
    for module in (races, controls, reminders, supervisors, time_limits, shields)
    for application in module.APPLICATIONS
]
AGENTS = ["pydantic_ai_agent", "openai_agent", "langgraph_agent"]  # for `application_named`

_KINDS = {
    Phase.RUNNING: (Kind.CANCEL, Kind.OUTAGE, Kind.CRASH),
    Phase.UNRECORDED: (Kind.CRASH,),
    Phase.WAITING: (Kind.CRASH, Kind.CANCEL),
}


def application_named(name: str) -> Application:
    """Returns an application, and imports the frameworks only if it is an agent."""
    applications = [*APPLICATIONS, *INTERACTIVE]
    if name in AGENTS:
        from conformance.scenarios.applications import agents

        applications = agents.APPLICATIONS
    (application,) = [one for one in applications if one.name == name]
    return application


@dataclass(frozen=True)
class Break:
    """A trial that has broken a rule. `details` says which rule, and what has happened."""

    application: str
    setting: Setting
    faults: Sequence[Fault]
    has_cache: bool
    details: str

    def __str__(self) -> str:
        cache = "with cache" if self.has_cache else "no cache"
        faults = ", then ".join(map(str, self.faults)) or "no fault"
        setting = f"{self.setting.name}, {self.setting.pace.value} steps"
        return f"{self.application}, {setting}, {cache}: {faults}: {self.details}"


@dataclass
class Sweep:
    """The trials of one application.

    Attributes:
        pairs: How many pairs of faults to draw in each setting. `None` tries all.
        half: Which half of the faults comes first with the cache, 0 or 1. The rest do without.
        breaks: The trials that break a rule.
    """

    application: Application
    pairs: int | None
    half: int = 0
    trials: int = 0
    breaks: list[Break] = field(default_factory=list)

    def run(self) -> Sweep:
        for setting in self.application.settings:
            self._run_setting(setting)
        return self

    def _run_setting(self, setting: Setting) -> None:
        """Every other trial has the cache. All of them have both if all pairs are tried."""
        pairs: list[tuple[Fault, Fault, bool]] = []
        for has_cache in (False, True):
            usual = self.try_faults(setting, (), has_cache)
            faults = list(self._faults_in(usual, usual))
            for first in faults if self.pairs is None else faults[has_cache ^ self.half :: 2]:
                world = self.try_faults(setting, (first,), has_cache)
                later = self._faults_in(world, usual)
                pairs += [
                    (first, second, has_cache) for second in later if _can_follow(first, second)
                ]
        for *faults, has_cache in self._drawn(pairs):
            self.try_faults(setting, faults, has_cache)

    def _drawn(self, pairs: list[tuple[Fault, Fault, bool]]) -> list[tuple[Fault, Fault, bool]]:
        """Prefers a second fault that strikes while the workflow still deals with the first."""
        if self.pairs is None:
            return pairs
        chance = random.Random(self.application.name)

        def rank(pair: tuple[Fault, Fault, bool]) -> float:
            first, second, _ = pair
            distance = second.moment.number - first.moment.number
            crashes = [first.kind, second.kind].count(Kind.CRASH)
            return chance.random() * (1 + distance) * (1 + 2 * crashes)

        return sorted(pairs, key=rank)[: self.pairs]

    def _faults_in(self, world: World, usual: World) -> Iterator[Fault]:
        calls = usual.calls | world.calls
        for moment in world.moments:
            yield from (Fault(kind, moment) for kind in _KINDS[moment.phase])
            if moment.phase is Phase.WAITING:
                yield from (Fault(Kind.DEPLOY, moment, key) for key in calls)

    def try_faults(self, setting: Setting, faults: Sequence[Fault], has_cache: bool) -> World:
        self.trials += 1
        trial = Trial(self.application, setting, faults, has_cache)
        with virtual_time(seed=0) as runner, pytest.MonkeyPatch.context() as patch:
            logger = logging.getLogger("durable_core")
            patch.setattr(logger, "handlers", [trial])
            patch.setattr(logger, "propagate", False)
            runner.run(trial.run())
        try:
            trial.check()
        except AssertionError as error:
            reason = str(error) or traceback.extract_tb(error.__traceback__)[-1].line
            ended = None if trial.story is None else trial.story.result
            details = f"{reason}: {list(trial.world.effects)}, {ended}"
            self.breaks.append(Break(self.application.name, setting, faults, has_cache, details))
        return trial.world


def _can_follow(first: Fault, second: Fault) -> bool:
    if first.kind is second.kind and first.kind in (Kind.CANCEL, Kind.DEPLOY):
        return False
    if hides_effect(first, second) or hides_effect(second, first):
        return False
    if second.moment.number == first.moment.number:  # both come before the next pass
        return first.kind is Kind.DEPLOY and second.kind is Kind.CANCEL
    return second.moment.number > first.moment.number


def hides_effect(crash: Fault, other: Fault) -> bool:
    """Returns whether a step may take effect and never return. No workflow can know of that."""
    if crash.moment.phase is not Phase.UNRECORDED:
        return False
    is_same_step = other.moment.effect == crash.moment.effect
    return other.kind is Kind.CANCEL or (other.kind is Kind.OUTAGE and is_same_step)
