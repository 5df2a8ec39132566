"""Runs an application with steps that take time, while something arrives in each of them.

A *timing* is one event at one moment: a signal, a message or `cancel` at the beginning or the end
of a step, in a backoff or during a wait. A child ends at such a moment because the signal is for
that child. Each timing runs alone, and then with further faults, which are drawn.
"""

import random
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import product

from conformance.scenarios.applications.application import Application, Pace, Setting
from conformance.scenarios.applications.sweep import Break, Sweep, hides_effect
from conformance.scenarios.applications.world import Fault, Kind, Moment, Phase, World

_SETBACKS = {
    Phase.RUNNING: (Kind.CRASH, Kind.OUTAGE),
    Phase.ENDING: (Kind.CRASH, Kind.OUTAGE),
    Phase.UNRECORDED: (Kind.CRASH,),
    Phase.BACKOFF: (Kind.CRASH,),
    Phase.WAITING: (Kind.CRASH,),
}
_WEIGHTS = {Phase.RUNNING: 6, Phase.BACKOFF: 3, Phase.ENDING: 2, Phase.WAITING: 1}
_MOST_OUTAGES = 2  # a step has three attempts


@dataclass(frozen=True)
class _Case:
    setting: Setting
    has_cache: bool
    faults: Sequence[Fault] = ()


class TimedSweep:
    """The trials of one application.

    Args:
        timings: How many to draw. `None` tries all, at each pace, with and without the cache.
        further: How many faults are added to each timing, one more in each trial.
        seed: Decides what is drawn.
    """

    def __init__(
        self, application: Application, timings: int | None, further: int = 2, seed: int = 0
    ) -> None:
        self._sweep = Sweep(application, pairs=0)
        self._timings = timings
        self._further = further
        self._chance = random.Random(f"{application.name} {seed}")

    @property
    def trials(self) -> int:
        return self._sweep.trials

    @property
    def breaks(self) -> list[Break]:
        """The trials that break a rule, apart from those of `known_break_after_cancel`."""
        breaks = self._sweep.breaks
        if self._sweep.application.known_break_after_cancel:
            return [one for one in breaks if not _has_arrival_after_cancel(one.faults)]
        return breaks

    def run(self) -> TimedSweep:
        cases = [timing for usual in self._usual_cases() for timing in self._timings_of(usual)]
        if self._timings is not None:
            cases = sorted(cases, key=self._rank)[: self._timings]
        for case in cases:
            self._follow_up(case)
        return self

    def _rank(self, case: _Case) -> float:
        """Prefers what `Sweep` does not try, and events that have much of a step before them."""
        event = case.faults[-1] if case.faults else None
        weight = 2 if event is None else _WEIGHTS[event.moment.phase]
        if event is not None and event.kind is Kind.ARRIVAL:
            weight *= 3
        return self._chance.expovariate(weight)

    def _usual_cases(self) -> Iterator[_Case]:
        """A selection has one pace for each setting."""
        for setting in self._sweep.application.settings:
            paces = [Pace.EVEN, Pace.UNEVEN]
            for pace in paces if self._timings is None else [self._chance.choice(paces)]:
                yield _Case(replace(setting, pace=pace), has_cache=False)

    def _timings_of(self, usual: _Case) -> Iterator[_Case]:
        timings: list[Sequence[Fault]] = [()]
        for moment in self._try(usual).moments:
            timings += [(event,) for event in _events_at(moment)]
            if moment.phase is Phase.ENDING and moment.effect not in usual.setting.down:
                backoff = replace(moment, phase=Phase.BACKOFF, repeats=0)
                timings += [(Fault(Kind.OUTAGE, moment), event) for event in _events_at(backoff)]
        for faults, has_cache in product(timings, (False, True)):
            yield _Case(usual.setting, has_cache, faults)

    def _follow_up(self, case: _Case) -> None:
        """Stops at a break, which more faults would only obscure."""
        breaks = len(self._sweep.breaks)
        world = self._try(case)
        for _ in range(self._further):
            is_broken = len(self._sweep.breaks) > breaks
            if is_broken or (fault := self._draw(world, case.faults)) is None:
                return
            case = replace(case, faults=(*case.faults, fault))
            world = self._try(case)

    def _draw(self, world: World, faults: Sequence[Fault]) -> Fault | None:
        """Prefers a crash, and a moment at which the workflow still deals with the last fault."""
        struck = [one.number for one in world.moments if any(one == f.moment for f in faults)]
        later = world.moments[max(struck, default=-1) + 1 :]
        candidates, weights = [], []
        for distance, moment in enumerate(later, start=1):
            setbacks = [Fault(kind, moment) for kind in _SETBACKS[moment.phase]]
            for fault in (*setbacks, *_events_at(moment)):
                if _can_follow(faults, fault):
                    candidates.append(fault)
                    weights.append((2 if fault.kind is Kind.CRASH else 1) / distance)
        return self._chance.choices(candidates, weights)[0] if candidates else None

    def _try(self, case: _Case) -> World:
        return self._sweep.try_faults(case.setting, case.faults, case.has_cache)


def _events_at(moment: Moment) -> list[Fault]:
    if moment.phase is Phase.UNRECORDED:
        return []
    arrivals = [Fault(Kind.ARRIVAL, moment, signal=name) for name in moment.unsent]
    return [*arrivals, Fault(Kind.CANCEL, moment)]


def _has_arrival_after_cancel(faults: Sequence[Fault]) -> bool:
    kinds = [one.kind for one in faults]
    return Kind.CANCEL in kinds and Kind.ARRIVAL in kinds[kinds.index(Kind.CANCEL) :]


def _can_follow(faults: Sequence[Fault], fault: Fault) -> bool:
    kinds = [one.kind for one in (*faults, fault)]
    if kinds.count(Kind.CANCEL) > 1 or kinds.count(Kind.OUTAGE) > _MOST_OUTAGES:
        return False
    return not any(hides_effect(one, fault) or hides_effect(fault, one) for one in faults)
