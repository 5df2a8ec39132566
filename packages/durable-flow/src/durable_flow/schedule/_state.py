"""The state of a schedule, which is the input of each iteration, and the messages to it.

Workers of different releases continue each other's iterations, so a new field needs a default. Both
are written as plain dicts, so that a codec that pickles stores no path of a module.
"""

from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from typing import cast

from durable_core.codec import plain
from durable_core.engines.values import without_metadata
from durable_flow._values.pickles import reads_older_pickles
from durable_flow.schedule._overlap import LastRun, Retry, Span
from durable_flow.schedule._plan import Plan, problem_with, times

# The most retried runs in the queue, since each iteration writes them all. Further runs ask again
# later.
_MOST_RETRIES = 100


@reads_older_pickles
@dataclass(frozen=True, slots=True)
class State:
    """The state of a schedule, which is the input of each of its iterations.

    `due` is the next run, and `notice` the latest notice for operators. `queued` are the runs that
    are due and wait for their turn. `skipped` counts the runs skipped in a row, of which the first
    was due at `skipped_since`. `retries` are the retried runs that wait, ahead of `queued`.
    """

    plan: Plan
    due: datetime
    paused: bool = False
    notice: str = ""
    last: LastRun | None = None
    queued: tuple[Span, ...] = ()
    skipped: int = 0
    skipped_since: datetime | None = None
    retries: tuple[Retry, ...] = ()

    def changed_by(self, change: Change) -> State:
        """Returns the state with the plan and the pause that a message asks for."""
        paused = self.paused if change.paused is None else change.paused
        return replace(self, plan=change.plan or self.plan, paused=paused)

    def is_notice_ended_by(self, change: Change) -> bool:
        """Returns whether a message outdates the notice, as the next due run also does.

        A new plan leaves the notice of a paused schedule, which may say why it is paused.
        """
        changed = self.changed_by(change)
        if change.is_about_runs or changed.paused != self.paused:
            return True
        is_stuck = problem_with(self.plan, self.due) is not None
        return changed.plan != self.plan and (is_stuck or not self.paused)

    def with_retry(self, retry: Retry) -> State:
        """Returns the state with a retried run queued, unless it is already, or the queue is full.

        There is always room for the last run, because all others wait for that.
        """
        if retry in self.retries:
            return self
        others = tuple(one for one in self.retries if one.workflow != retry.workflow)
        is_last = self.last is not None and self.last.workflow == retry.workflow
        has_room = is_last or len(others) < _MOST_RETRIES
        return replace(self, retries=(*others, retry)) if has_room else self

    def moment_of_change(self, name: str, sent: datetime) -> datetime:
        """Returns the due time up to which runs still follow the plan from before a message.

        That is the moment of sending, unless `jitter=` still holds back a run that is due.

        Clauses: [RUN-SCHEDULE-CHANGE]
        """
        settled = min(sent, self.due - timedelta.resolution)
        return max(settled, sent - self.plan.offset(name))

    def due_after(self, moment: datetime) -> State:
        """Returns the state whose next run is the first after a moment."""
        return replace(self, due=next(times(self.plan, moment)))

    def to_store(self) -> object:
        """Returns the state as plain values, to write as the schedule's input."""
        return without_metadata(plain(self))


def unsealed(stored: object) -> object:
    """Returns the state in a schedule's stored input, which may be wrapped.

    The wrapped, or *sealed*, form is `{"state": ..., "due": ..., "paused": ...}`, with metadata
    that refuses the parser `object`.
    """
    if not isinstance(stored, dict):
        return stored
    fields = cast("dict[str, object]", stored)  # stored dicts have string keys
    return fields.get("state", fields)


@reads_older_pickles
@dataclass(frozen=True, slots=True)
class Change:
    """A message to a schedule. `backfill` has the first and the last moment, both included.

    A stored message may have its plan in `newer_plan`, beside a `backfill` that means nothing.
    """

    plan: Plan | None = None
    paused: bool | None = None
    trigger: datetime | None = None
    backfill: tuple[datetime, datetime] | None = None
    newer_plan: Plan | None = None
    stops_backfill: bool = False
    retry: Retry | None = None

    @property
    def is_about_runs(self) -> bool:
        """Whether the message adds runs to the queue, or drops some."""
        return self.trigger is not None or self.backfill is not None or self.stops_backfill

    def span_for(self, plan: Plan) -> Span | None:
        """Returns the run of a `trigger`, or the runs of a `backfill`, if any."""
        if self.trigger is not None:
            return Span(plan, self.trigger, self.trigger)
        if self.backfill is None:
            return None
        since, until = self.backfill
        first = next(times(plan, since - timedelta.resolution))
        return Span(plan, first, until, is_backfill=True) if first <= until else None

    def to_store(self) -> object:
        """Returns the value to send."""
        return without_metadata(plain(self))

    def as_meant(self) -> Change:
        """Returns a stored message in today's form, which has a `newer_plan` in `plan`."""
        return self if self.newer_plan is None else Change(self.newer_plan)
