"""Leaves a workflow that this worker cannot run to other workers.

[RUN-WORK-UNKNOWN] A workflow whose name has no function is left to other workers, and never fails
    permanently. The catalog shows the workflow as retrying, with the reason; the reason of an
    earlier failure stays. The workflow is redelivered after a moment, later after a minute, and as
    soon as a new worker with the function has capacity. A workflow whose last worker died is only
    requeued, and only the log says why: so the count of crashes is kept.

Reason for RUN-WORK-UNKNOWN: During a deploy, old workers leave unknown workflows to new ones. A
misspelled name looks the same, so the worker stores the reason for operators to see. After a crash
the worker stores no reason, because that would reset the crash count.
"""

import random
from collections import OrderedDict
from collections.abc import Callable, Iterable
from datetime import timedelta
from typing import NamedTuple

from durable_core._log import log
from durable_core.contract import Catalog, Durable, Turn, offers
from durable_core.history._formats import POSTPONED

# How many postponed workflows a worker remembers. That is more than it can requeue in a minute.
_MAX_POSTPONED = 200_000
# A postponed workflow that is this many seconds overdue must have been taken by another worker, and
# is forgotten.
_TAKEN_AFTER = 120.0
_MAX_WOKEN = 1000


class Postponement(NamedTuple):
    """Since when a workflow has been postponed, and until when, by the worker's monotonic clock."""

    since: float
    until: float


class Postponements:
    """The names and workflows that a worker could not run."""

    def __init__(self) -> None:
        self.names: set[str] = set()
        # Ordered by their last postponement. A plain dict is slow to find its first key after
        # deletions.
        self.workflows: dict[str, Postponement] = OrderedDict()

    def postpone(self, workflow: str, now: float) -> timedelta:
        """Notes that a workflow is left to other workers, and returns for how long."""
        last = self.workflows.pop(workflow, None)
        self._make_room(now)
        # If the workflow is back early, somebody woke it: perhaps a worker that can run it, but
        # this worker took it first. Reset the backoff, so that the other worker soon gets another
        # chance.
        since = now if last is None or now < last.until else last.since
        delay = while_function_is_missing(now - since)
        self.workflows[workflow] = Postponement(since, now + delay.total_seconds())
        return delay

    def report_unknown(self, workflow: str, worker: str, functions: Iterable[str]) -> str:
        """Returns the reason to store for a workflow without a function. Logs each name once."""
        name = workflow.partition("/")[0]
        known = ", ".join(sorted(filter(None, functions))) or "none"
        if name not in self.names:
            self.names.add(name)
            log.warning(
                "%s: this worker has no function called %r, and leaves the workflow to others; it "
                "has: %s",
                workflow,
                name,
                known,
            )
        return f"{POSTPONED} {name!r} in the worker {worker}, which has: {known}"

    def _make_room(self, now: float) -> None:
        """Forgets the workflows that have not come back, or all if there are too many."""
        is_full = max(len(self.workflows), len(self.names)) >= _MAX_POSTPONED
        if is_full:
            self.names.clear()
        while self.workflows:
            oldest = next(iter(self.workflows))
            if not is_full and now < self.workflows[oldest].until + _TAKEN_AFTER:
                break
            self._forget(oldest)

    def _forget(self, workflow: str) -> None:
        del self.workflows[workflow]


def while_function_is_missing(met_for: float) -> timedelta:
    """Returns how long to postpone a workflow that this worker first saw `met_for` seconds ago.

    The delay is short at first, so that a worker that has the function gets the workflow within a
    few attempts. The delay does not grow with the number of workflows: a deploy that takes seconds
    delays each workflow by seconds only.
    """
    return timedelta(seconds=min(max(met_for, 0.25), 60.0) * random.uniform(0.5, 1))


async def leave_to_others(store: Durable, turn: Turn, reason: str, delay: timedelta) -> None:
    """Ends the turn of a workflow that this worker cannot run, and keeps its counts."""
    # Otherwise the worker that is nearest to the server would get the workflow back every time.
    if give_way := getattr(store.scheduler, "give_way", None):
        give_way(delay)
    # Only `fail` stores a reason for operators. But it would replace the more useful reason of an
    # earlier failure, and reset the count of lease expiries.
    if turn.delivery.attempt == 1 and not turn.delivery.lapses:
        await store.fail(turn, reason, delay, attempt=1)
    else:
        await store.hand_back(turn, delay)


async def wake_postponed(
    store: Durable, find_function: Callable[[str], object], *other_reasons: str
) -> None:
    """Wakes the workflows that were postponed for lack of a function which this worker has."""
    if not offers(store, Catalog):
        return
    for listed in await store.workflows(state="retrying", limit=_MAX_WOKEN):
        is_postponed = (listed.reason or "").startswith((POSTPONED, *other_reasons))
        # `make_due` would move a workflow of another queue into this one
        if is_postponed and not listed.other_queue and find_function(listed.workflow) is not None:
            await store.scheduler.make_due(listed.workflow)
