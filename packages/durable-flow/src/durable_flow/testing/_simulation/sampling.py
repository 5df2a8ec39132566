"""Chooses at which places (step attempts, calls and waits) of a scenario a fault is tried."""

import re
from collections import defaultdict
from collections.abc import Sequence

from durable_flow.testing._simulation.faults import FAULTS_AT, Fault, Plan, Point
from durable_flow.testing._simulation.trial import Place, Trial

_ALL_UP_TO = 20  # a scenario with more places than this gets only a sample
# The most outages that are tried among similar places. Each costs a dozen attempts of all of them.
_MOST_OUTAGES = 5
# A step with more attempts is in an outage of the scenario's own making, and they are all alike.
_MOST_ATTEMPTS = 5
_NUMBER_OR_ID = re.compile(r"[0-9a-f-]{16,}|\d+")


def choose(places: Sequence[Place], fault: Fault) -> list[Place]:
    """Returns where to try a fault. Each kind of point has a sample of its own."""
    places = _without_long_retries(places)
    if Fault.CANCEL in fault:
        places = [one for one in places if not one.ignores_cancel]
    chosen: list[Place] = []
    for point, faults in FAULTS_AT.items():
        alike = [one for one in places if one.point is point and fault in faults]
        chosen += _around(alike, fault) if point is Point.AROUND else _sample(alike, fault)
    return chosen


def _without_long_retries(places: Sequence[Place]) -> list[Place]:
    """Keeps only the first and the last of many attempts that come to the same place."""
    numbers: dict[object, set[int]] = defaultdict(set)
    for one in places:
        step, number = one.attempt
        numbers[step, one.key].add(number)
    kept = {
        place: every if len(every) <= _MOST_ATTEMPTS else {min(every), max(every)}
        for place, every in numbers.items()
    }
    return [one for one in places if one.attempt[1] in kept[one.attempt[0], one.key]]


def _around(places: Sequence[Place], fault: Fault) -> list[Place]:
    """Returns a sample of the steps, and then of the waits, at which to try a fault."""
    # Nothing can come between the effect of a transactional step and its record.
    splits_step = bool(fault & (Fault.CRASH | Fault.LOST_REPLY))
    steps = [one for one in places if one.step and not (splits_step and one.step.is_transactional)]
    waits = [one for one in places if not one.step and fault == Fault.CANCEL]
    return _sample(steps, fault) + _sample(waits, fault)


def _sample(places: Sequence[Place], fault: Fault) -> list[Place]:
    """Keeps the first and the last of similar places. The longer a trial, the fewer lie between."""
    is_short = len(places) <= _ALL_UP_TO
    chosen: list[Place] = []
    for similar in _similar_among(places):
        are_few = is_short and len(similar) <= _MOST_OUTAGES
        chosen += similar if are_few else (similar[0], similar[-1])
    if Fault.OUTAGE not in fault:
        stride = 1 if is_short else len(places) ** 2 // _ALL_UP_TO**2 + 1
        chosen += places[::stride]
    names = {one.name for one in chosen}
    return [one for one in places if one.name in names]


def _similar_among(places: Sequence[Place]) -> list[list[Place]]:
    """Groups by function and policy, and by key unless the keys name the items of a long batch."""
    has_few_kinds = len(set(map(_kind_of, places))) <= _ALL_UP_TO
    groups: dict[object, list[Place]] = defaultdict(list)
    for one in places:
        policy = repr(one.step and one.step.retry)
        groups[_kind_of(one) if has_few_kinds else one.group, policy].append(one)
    return list(groups.values())


def _kind_of(place: Place) -> tuple[str, str]:
    """Returns what makes places alike: function and key. An undo may share its step's function."""
    return place.group, _NUMBER_OR_ID.sub("", place.key)


class Detours:
    """The steps that only a fault leads to, such as undos, which then get faults of their own.

    Attributes:
        cleaned_up: The places at which a cancel leads to such a step.
    """

    def __init__(self, usual: Sequence[Place]) -> None:
        self.cleaned_up: dict[str, Place] = {}
        self._usual = set(map(_kind_of, usual))
        self._best: dict[tuple[str, str], Trial] = {}

    def note(self, trial: Trial) -> None:
        """Notes the steps that only this trial's fault led to.

        For each, it keeps the trial that has completed the most steps: a refund before the charge
        does nothing, and so tests nothing.
        """
        kinds = {_kind_of(one): one.point for one in trial.places if one.step}
        new = [kind for kind in kinds if kind not in self._usual]
        for kind in new:
            self._best[kind] = max(self._best.get(kind, trial), trial, key=_count_done)
        fault, place = trial.struck[-1]
        if Fault.CANCEL in fault and any(kinds[kind] is Point.AROUND for kind in new):
            self.cleaned_up.setdefault(place.by_count, place)

    def reached(self) -> list[tuple[Plan, list[Place]]]:
        """Returns each plan that leads to unusual steps, with the first attempts of those steps."""
        found: list[tuple[Plan, list[Place]]] = []
        for trial in dict.fromkeys(self._best.values()):
            firsts: dict[object, Place] = {}
            for one in trial.places:
                if one.step and self._best.get(_kind_of(one)) is trial:
                    firsts.setdefault((one.step.workflow, one.key), one)
            found.append((trial.plan, list(firsts.values())))
        return found


def _count_done(trial: Trial) -> int:
    return sum(one.has_returned for one in trial.attempts.values())
