"""What was requested of a schedule and has not happened yet, and why."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import NamedTuple

from durable_console._service.reading import other_queues, queries
from durable_console._service.status.obstacles import Conditions, Obstacle
from durable_console._service.text.formatting import count, grouped, relative
from durable_core import Store
from durable_core.contract import Listed
from durable_flow._timeline.status import ended_at
from durable_flow.runtime import status
lazy from durable_flow.schedule import BackfillCount, Scheduled
lazy from durable_flow.schedule._records import due_time


class Statement(NamedTuple):
    """A clause, which may have a time in its middle."""

    before: str
    at: datetime | None = None
    after: str = ""

    @property
    def opening(self) -> str:
        """`before` with a capital letter, to begin a sentence."""
        return _capitalized(self.before)

    def as_of(self, now: datetime) -> str:
        """Returns the whole clause."""
        time = "" if self.at is None else f" {relative(self.at, now)}"
        return f"{self.before}{time}{self.after}"


@dataclass(frozen=True, slots=True)
class Pending:
    """The requests to a schedule that wait.

    Attributes:
        statements: One for each kind of request.
        obstacle: Why no worker takes the schedule or its run, if that is known.
        earlier_run: The run whose end the requested runs wait for, or "".
        has_failed: Whether the schedule itself has failed.
        is_late: Whether a request has been unread for over a minute.
    """

    statements: Sequence[Statement]
    obstacle: Obstacle | None
    earlier_run: str
    has_failed: bool
    is_late: bool

    @property
    def is_held_up(self) -> bool:
        """Whether an obstacle blocks the requests, or one has been unread for over a minute."""
        return self.obstacle is not None or self.is_late

    @property
    def is_fault(self) -> bool:
        """Whether the requests are blocked by something unintended, unlike a paused queue."""
        return self.is_late if self.obstacle is None else self.obstacle.is_fault

    @property
    def other_reason(self) -> str:
        """Why they wait, as a clause, unless the obstacle or the earlier run says that."""
        if self.has_failed:
            return "the schedule has failed, and does nothing until you retry it"
        return "" if self.obstacle or self.earlier_run else "it waits for a free worker"

    @property
    def reasons(self) -> list[str]:
        """All reasons, as sentences."""
        return [*self.own_reasons, *filter(None, [self.of_obstacle])]

    @property
    def own_reasons(self) -> list[str]:
        """The reasons why the requests wait, as sentences, without the obstacle."""
        found = [self.other_reason] if self.other_reason else []
        if self.earlier_run:
            found.append(f"the earlier run {self.earlier_run} has not ended")
        return [f"{_capitalized(clause)}." for clause in found]

    @property
    def of_obstacle(self) -> str:
        """The obstacle and its remedy, as sentences, or ""."""
        found = self.obstacle
        return "" if found is None else f"{_capitalized(found.said)}. {found.remedy}"


def _capitalized(clause: str) -> str:
    return clause[:1].upper() + clause[1:]


def has_pending(schedule: Scheduled) -> bool:
    """Returns whether any request to a schedule waits."""
    return any(_statements(schedule))


async def unended_run(store: Store, schedule: Scheduled) -> Listed | None:
    """Returns the last run of a schedule, unless that has ended."""
    last = await status(store, schedule.last_run) if schedule.last_run else None
    return last if last is not None and ended_at(last) is None else None


async def read_pending(
    store: Store, schedule: Scheduled, own: Listed, conditions: Conditions
) -> Pending:
    """Finds out why the requests to a schedule wait. `own` is the schedule's workflow."""
    last = await unended_run(store, schedule)
    is_last_triggered = last is not None and last.workflow in schedule.triggered
    has_runs_in_line = schedule.is_backfilling or len(schedule.triggered) > is_last_triggered
    earlier = last if has_runs_in_line and schedule.overlap != "allow" else None

    obstacle = None
    if (has_runs_in_line or schedule.unread) and own.state != "failed":
        queue = own.other_queue or conditions.own_queue
        obstacle = conditions.find_in_queue(queue, own.workflow, is_due=own.state == "due")
    if obstacle is None and last is not None and (is_last_triggered or earlier is not None):
        obstacle = conditions.find(await other_queues.in_own_queue(store, last))
    return Pending(
        list(_statements(schedule)),
        obstacle,
        earlier_run="" if earlier is None else earlier.workflow,
        has_failed=own.state == "failed",
        is_late=any(at <= conditions.fleet.now - queries.LATE for _, at in schedule.unread),
    )


def _statements(schedule: Scheduled) -> Iterator[Statement]:
    if schedule.triggered:
        first = due_time(schedule.name, schedule.triggered[0])
        if (number := len(schedule.triggered)) == 1:
            yield Statement("a run was triggered", first, ", and has not begun")
        else:
            triggered = f"{grouped(number)} runs were triggered, the first"
            yield Statement(triggered, first, ", and have not begun")
    if schedule.backfill is not None:
        yield Statement(f"the backfill has yet to start {describe_backfill(schedule.backfill)}")
    unread = ", and no worker has read that yet"
    if stops := [at for request, at in schedule.unread if request == "stop"]:
        yield Statement("a backfill was stopped", stops[-1], unread)
    if pauses := [at for request, at in schedule.unread if request in ("pause", "resume")]:
        change = "paused" if schedule.paused else "resumed"
        yield Statement(f"the schedule was {change}", pauses[-1], unread)


def describe_backfill(size: BackfillCount) -> str:
    """Says how many runs a backfill starts, with its first and last time in the schedule's zone."""
    if size.first is None or size.last is None:
        return "no run, because none was due in that period"
    if not size.starts_runs:
        return "no run, because each time of that period has one already"
    first, last = size.first.isoformat(), size.last.isoformat()
    period = f"due at {first}" if first == last else f"due from {first} to {last}"
    runs = count(size.to_start, "run")
    if not size.existing:
        return f"{'more than ' if size.is_capped else ''}{runs}, {period}"
    existing = count(size.existing, "that exists", "that exist")
    at_least = "at least " if size.is_capped else ""
    return f"{at_least}{runs}, {period}, without {at_least}{existing} already"
