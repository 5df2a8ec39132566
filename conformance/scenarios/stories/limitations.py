"""The known limitations that excuse a wrong end of a story."""

from collections.abc import Callable
from dataclasses import dataclass

from conformance.scenarios.stories.calls import CLIENT, Point
from conformance.scenarios.stories.disturbances import Disturbance
from durable_core import keys

_DELETIONS = "delete", "discard"  # the second on a split store
_DELETE_IN_MOTION = "deleting-an-unfinished-workflow-races-with-its-work"


@dataclass(frozen=True)
class Excuse:
    """`limitation` is an anchor in Known limitations. `applies` says whether a run has met it."""

    limitation: str
    applies: Callable[[Disturbance], bool]


def deletion_misses(workflow: str, *methods: str, stalls: int = 1) -> Excuse:
    """A worker calls one of these methods after `delete` has last read the workflow.

    `stalls` is how many slow calls that takes at least.
    """

    def applies(run: Disturbance) -> bool:
        is_missed = is_deleted = False
        for point in run.points:
            if (point.side, point.workflow) != ("after", workflow):
                continue
            if point.caller != CLIENT:
                is_missed = is_missed or point.method in methods
            elif point.method in _DELETIONS:
                is_deleted = True
            elif point.method == "load" and not is_deleted:
                is_missed = False
        return is_missed and len(run.stalls) >= stalls

    return Excuse(_DELETE_IN_MOTION, applies)


def report_crosses_deletion(parent: str) -> Excuse:
    """On a split store, a child reads its parent before the deletion, and reports its end after."""

    def applies(run: Disturbance) -> bool:
        before, after = _calls_around(run, parent, "discard")
        of_workers = [one.method for one in before if one.caller != CLIENT]
        is_reported = any(one.key.startswith(keys.ENDED) for one in after)
        return of_workers[-1:] == ["load"] and is_reported and len(run.stalls) >= 2

    return Excuse(_DELETE_IN_MOTION, applies)


def wakeup_crosses_deletion(parent: str) -> Excuse:
    """On a split store, a child reports its end, and a worker claims the deleted parent."""

    def applies(run: Disturbance) -> bool:
        before, after = _calls_around(run, parent, "discard")
        is_reported = any(one.key.startswith(keys.ENDED) for one in before + after)
        is_claimed = any(one.method == "claim" for one in after)
        return is_reported and is_claimed and len(run.stalls) >= 2

    return Excuse(_DELETE_IN_MOTION, applies)


def start_crosses_deletion(child: str) -> Excuse:
    """A child begins to run after `delete` has read it, and is then deleted."""

    def applies(run: Disturbance) -> bool:
        before, _ = _calls_around(run, child, *_DELETIONS)
        for point in reversed(before):
            if (point.caller, point.method) == (CLIENT, "load"):
                return False
            if point.method in ("begin", "claim"):
                return len(run.stalls) >= 2
        return False

    return Excuse(_DELETE_IN_MOTION, applies)


def _calls_around(
    run: Disturbance, workflow: str, *methods: str
) -> tuple[list[Point], list[Point]]:
    """Splits a workflow's calls at the first of these methods. Without one, both are empty."""
    calls = [one for one in run.points if (one.side, one.workflow) == ("after", workflow)]
    for position, call in enumerate(calls):
        if call.method in methods:
            return calls[:position], calls[position + 1 :]
    return [], []
