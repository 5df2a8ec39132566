"""On which side of a saga's point of no return a workflow stands. That step is its *pivot*."""

from __future__ import annotations

from dataclasses import dataclass
from itertools import dropwhile
from typing import Literal

from durable_core import keys
from durable_flow._history.finishes import BEGUN, finishes_in
from durable_flow._history.sagas import UNDOING, noted_open
from durable_flow.runtime.history import History

_BEFORE = "Its saga has not reached its point of no return, so a cancellation undoes it"


@dataclass(frozen=True, slots=True)
class Pivot:
    """Where a workflow stands. `step` is that of `Saga.finish`, or "" before it has begun."""

    side: Literal["before", "at", "past"]
    step: str
    said: str


def pivot_in(records: History) -> Pivot | None:
    """Returns the side of the last saga, unless that is undone or has no known `finish`."""
    is_open = keys.OUTCOME not in records
    finishes = finishes_in(records)
    pending = [one for one in finishes if one.answer == "pending"]
    if is_open and pending and not _is_undone_since(records, pending[-1].step):
        return Pivot("at", pending[-1].step, pending[-1].describe())
    if is_open and noted_open(records):
        return Pivot("before", "", _BEFORE) if is_finish_in_reach(records) else None
    succeeded = [one for one in finishes if one.answer == "succeeded"]
    if succeeded and not _is_undone_since(records, succeeded[-1].step):
        return Pivot("past", succeeded[-1].step, succeeded[-1].describe())
    return None


def is_finish_in_reach(records: History) -> bool:
    """Returns whether each open block has a `finish`, and the last failed pass has entered it."""
    return all(block.has_finish for block in noted_open(records).values())


def _is_undone_since(records: History, step: str) -> bool:
    since = dropwhile(lambda key: key != BEGUN + step, records)
    return any(key.startswith(UNDOING) for key in since)
