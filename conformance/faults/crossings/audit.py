"""Compares workflows with each other.

A loss excuses nothing here. Whatever has run again, the receiver must have what the sender has now.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass, field
from itertools import chain
from typing import cast

from conformance.faults.books import Verdict
from conformance.faults.crossings.couriers import COURIER, Complaint
from conformance.faults.crossings.gifts import JAR, THANKS, WALLET, receipt_for
from conformance.faults.crossings.raffles import RAFFLE, ROUND
from durable_core import Failed, Finished

type End = Finished[object] | Failed | None


@dataclass(slots=True)
class Survey:
    """What the store has at the end of a run, by id.

    `promised` are the workflows that must exist. `wallets` and `jars` have the states of the keys,
    and `ends` all other workflows, with `None` for one that has not ended. `handlers` says what
    each handler was started for.
    """

    promised: Collection[str] = ()
    wallets: dict[str, list[str]] = field(default_factory=dict[str, list[str]])
    jars: dict[str, list[str]] = field(default_factory=dict[str, list[str]])
    ends: dict[str, End] = field(default_factory=dict[str, End])
    handlers: dict[str, Complaint | None] = field(default_factory=dict[str, Complaint | None])

    def ends_of(self, name: str) -> dict[str, End]:
        """Returns the ends of the workflows with this name."""
        return {one: end for one, end in self.ends.items() if one.startswith(f"{name}/")}

    def results_of(self, name: str) -> dict[str, object]:
        """Returns the results of those that have finished."""
        ends = self.ends_of(name)
        return {one: end.value for one, end in ends.items() if isinstance(end, Finished)}


def judge_crossings(verdict: Verdict, survey: Survey) -> None:
    """Adds each workflow that has not ended as it should, and each pair that disagrees."""
    for workflow, end in survey.ends.items():
        if end is None:
            verdict.stuck.append(f"{workflow}: has not ended")
        elif isinstance(end, Failed) and not workflow.startswith(f"{COURIER}/"):
            verdict.failed.append(f"{workflow}: {end.reason}")
    verdict.mismatches += chain(
        _broken_promises(survey), _entities(survey), _children(survey), _handlers(survey)
    )


def _broken_promises(survey: Survey) -> Iterator[str]:
    for workflow in sorted(survey.promised):
        if workflow not in survey.ends:
            yield f"{workflow}: what starts it is recorded, and it does not exist"


def _entities(survey: Survey) -> Iterator[str]:
    given = list(chain.from_iterable(survey.wallets.values()))
    collected = list(chain.from_iterable(survey.jars.values()))
    receipts = [
        receipt_for(gift, place)
        for gifts in survey.jars.values()
        for place, gift in enumerate(gifts)
    ]
    yield from _differences(
        "a wallet's state", given, "its requests", survey.results_of(WALLET).values()
    )
    yield from _differences("a wallet's state", given, "the jars", collected)
    yield from _differences(
        "a jar's state", receipts, "its requests", survey.results_of(JAR).values()
    )
    yield from _differences(
        "a jar's state", receipts, "the jobs", survey.results_of(THANKS).values()
    )


def _children(survey: Survey) -> Iterator[str]:
    children = survey.results_of(ROUND)
    for parent, result in survey.results_of(RAFFLE).items():
        for child, kept in cast("dict[str, str]", result).items():  # as `raffle` returns it
            if children.get(child) != kept:
                yield f"{parent}: has {kept!r} from {child}, which has {children.get(child)!r}"


def _handlers(survey: Survey) -> Iterator[str]:
    failures = [
        Complaint(job, end.reason)
        for job, end in survey.ends_of(COURIER).items()
        if isinstance(end, Failed)
    ]
    yield from _differences("a job's outcome", failures, "the handlers", survey.handlers.values())


def _differences(
    sender: str, sent: Iterable[object], receivers: str, received: Iterable[object]
) -> Iterator[str]:
    owed, had = Counter(sent), Counter(received)
    for value in (owed - had).elements():
        yield f"{sender} has {value!r}, and {receivers} lack it"
    for value in (had - owed).elements():
        yield f"{receivers} have {value!r} more often than {sender}"
