"""Lists and controls cron schedules. `durable_flow.schedule` is imported on demand: it is slow."""

from collections.abc import Sequence, Set
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from typing import TYPE_CHECKING

from durable_console._service.reading import other_queues, queries
from durable_console._service.reading.concurrency import together
from durable_console._service.reading.encoded import check_codec
from durable_console._service.status.obstacles import Conditions, Obstacle
from durable_console._service.status.referrals import Referral
from durable_console._service.summaries.schedule_requests import (
    Pending,
    has_pending,
    read_pending,
    unended_run,
)
from durable_console._service.summaries.schedule_runs import last_runs
from durable_console._service.text.formatting import count, grouped
from durable_core import Store, keys
from durable_core.contract import Listed
from durable_core.engines.records import command_line
from durable_flow._timeline.status import ended_at
from durable_flow.runtime import status

if TYPE_CHECKING:  # `dataclass` would perform a lazy import, which slows every command
    from durable_flow.schedule import Scheduled

_RUNS = 5  # how many runs are listed for a schedule
_MOST_WITH_RUNS = 50  # further schedules show only the run that was started last
_AT_ONCE = 10  # schedules whose runs are read concurrently
_PAGE = 1_000
_UNITS = ((86_400, "d"), (3_600, "h"), (60, "min"), (1, "s"))
_MANY_SKIPS = 3  # this many skipped runs in a row need attention
_MOST_QUEUED = 1_000  # `Scheduled.queued` stops counting at this number


@dataclass(frozen=True, slots=True)
class RunReport:
    """A run of a schedule. `state` may be "cancelled", and `said` is the result or the reason."""

    listed: Listed
    state: str
    said: str

    @property
    def ended(self) -> datetime | None:
        """When it finished, was cancelled, or failed permanently."""
        return ended_at(self.listed)


@dataclass(frozen=True, slots=True)
class ScheduleReport:
    """A schedule as an operator sees it.

    Attributes:
        other_queue: Its queue, if that is not the store's.
        is_overdue: Whether a run should have started over a minute ago, and has not.
        obstacle: Why an overdue schedule does not run, if that is known.
        runs: Its last runs, the latest first.
        keeps_skipping: Whether it has skipped several runs in a row, and its last has not ended.
        pending: The requests to it that wait, if any.
    """

    schedule: Scheduled
    other_queue: str
    is_overdue: bool
    obstacle: Obstacle | None = None
    runs: Sequence[RunReport] = ()
    keeps_skipping: bool = False
    pending: Pending | None = None

    @property
    def trouble(self) -> str:
        """One of "overdue" and "skipping" if it needs attention, and otherwise ""."""
        if self.is_overdue:
            return "overdue"
        return "skipping" if self.keeps_skipping else ""

    @property
    def any_obstacle(self) -> Obstacle | None:
        """What holds up its overdue run, or else a request."""
        if self.obstacle is None and self.pending is not None:
            return self.pending.obstacle
        return self.obstacle

    @property
    def is_held_up(self) -> bool:
        """Whether a request to the schedule is blocked, or has been unread for over a minute."""
        return self.pending is not None and self.pending.is_held_up

    @property
    def skips(self) -> str:
        """A phrase such as "has skipped 3 runs in a row"."""
        return f"has skipped {count(self.schedule.skipped, 'run')} in a row"

    @property
    def queued(self) -> str:
        """How many runs wait for their turn, as in "3 queued", or "" if none does."""
        number = self.schedule.queued
        or_more = " or more" if number >= _MOST_QUEUED else ""
        return f"{grouped(number)}{or_more} queued" if number else ""

    @property
    def status(self) -> str:
        """One of "active", "paused", "failed" and "cancelled"."""
        if self.schedule.state == "finished":
            return "cancelled"
        if self.schedule.state == "failed":
            return "failed"
        return "paused" if self.schedule.paused else "active"

    @property
    def times(self) -> str:
        """Its cron expression, or its exact interval, as in "every 90 s"."""
        if self.schedule.every is None:
            return self.schedule.cron
        return f"every {_exact_length(self.schedule.every)}"

    @property
    def run_options(self) -> dict[str, str]:
        """The options that it gives to each run, as text by name."""
        one = self.schedule
        texts = {
            "queue": one.queue or "",
            "tags": ", ".join(f"{name}={value}" for name, value in (one.tags or {}).items()),
            "deadline": "" if one.deadline is None else _exact_length(one.deadline),
            "jitter": "" if one.jitter is None else _exact_length(one.jitter),
        }
        return {name: text for name, text in texts.items() if text}

    @property
    def unended_run(self) -> str:
        """The id of the run that was started last, or "" if that has ended."""
        unended = (run.listed.workflow for run in self.runs if run.ended is None)
        return next((run for run in unended if run == self.schedule.last_run), "")

    @property
    def last_state(self) -> str:
        """The state of the run that was started last, "deleted", or "" if there has been none."""
        last = self.schedule.last_run
        if last is None:
            return ""
        return next((run.state for run in self.runs if run.listed.workflow == last), "deleted")


def _exact_length(duration: timedelta) -> str:
    seconds = duration.total_seconds()
    for size, unit in _UNITS:
        if seconds % size == 0:
            return f"{seconds / size:.0f} {unit}"
    return f"{seconds} s"


async def reports(store: Store) -> list[ScheduleReport]:
    """Returns all schedules with their last runs: the overdue, skipping and failed first."""
    found = await _read_schedules(store, None)
    now = await store.scheduler.now()
    sizes = [_RUNS if rank < _MOST_WITH_RUNS else 1 for rank in range(len(found))]
    complete: list[ScheduleReport] = []
    for first in range(0, len(found), _AT_ONCE):
        batch = range(first, min(first + _AT_ONCE, len(found)))
        reads = [_with_runs(store, found[at], now, sizes[at]) for at in batch]
        complete += await together(*reads)
    return complete


async def in_trouble(
    store: Store, conditions: Conditions, unended: Set[str] | None = None
) -> list[ScheduleReport]:
    """Returns the schedules that are overdue, keep skipping or are held up, without their runs.

    `unended` are the names of all workflows that have not ended, if the caller knows them.
    """
    if unended is not None and not await _may_be_in_trouble(store, unended):
        return []
    found = await _read_schedules(store, conditions)
    return [one for one in found if one.trouble or one.is_held_up]


async def oversleeping(store: Store, *, in_own_queue: bool) -> list[Scheduled]:
    """Returns the schedules that sleep past their plan's next time."""
    from durable_flow.schedule import schedules

    every = await schedules(store)
    now = await store.scheduler.now()
    found: list[Scheduled] = []
    for schedule in every:
        if schedule.is_oversleeping(now):
            own = await status(store, keys.SCHEDULE + schedule.name)
            if own is not None and not (in_own_queue and own.other_queue):
                found.append(schedule)
    return found


async def _may_be_in_trouble(store: Store, unended: Set[str]) -> bool:
    """Returns whether any schedule is due, running or retrying, or has an unfinished run.

    This is a cheap test before reading the schedules themselves, which costs a call for each.
    """
    after: str | None = None
    while page := await store.workflows(prefix=keys.SCHEDULE, after=after, limit=_PAGE):
        if any(queries.body_of(one.workflow[len(keys.SCHEDULE) :]) in unended for one in page):
            return True
        located = await other_queues.locate_backlog(store, await other_queues.locate(store, page))
        if any(one.state in ("due", "retrying", "running") for one in located):
            return True
        if len(page) < _PAGE:
            break
        after = page[-1].workflow
    return False


async def _read_schedules(store: Store, conditions: Conditions | None) -> list[ScheduleReport]:
    from durable_flow.schedule import schedules

    now = await store.scheduler.now()
    found: list[ScheduleReport] = []
    for schedule in await schedules(store):
        own = await status(store, keys.SCHEDULE + schedule.name)
        if own is None:  # it has just been deleted
            continue
        own = await other_queues.in_own_queue(store, own)
        is_overdue = schedule.next_run is not None and schedule.next_run <= now - queries.LATE
        is_overdue = is_overdue and own.state not in ("finished", "failed")
        obstacle = None
        if is_overdue:
            conditions = conditions or await Conditions.read(store)
            obstacle = conditions.find(own)
        report = ScheduleReport(schedule, own.other_queue, is_overdue, obstacle)
        if has_pending(schedule):
            conditions = conditions or await Conditions.read(store)
            report = replace(report, pending=await read_pending(store, schedule, own, conditions))
        found.append(replace(report, keeps_skipping=await _keeps_skipping(store, schedule)))
    return sorted(found, key=lambda one: _rank(one, now))


async def _keeps_skipping(store: Store, schedule: Scheduled) -> bool:
    if schedule.skipped < _MANY_SKIPS or schedule.next_run is None:
        return False
    return await unended_run(store, schedule) is not None


def _rank(one: ScheduleReport, now: datetime) -> tuple[datetime, bool, bool]:
    missed = one.schedule.next_run if one.is_overdue else None
    return missed or now, not one.keeps_skipping, one.status != "failed"


async def _with_runs(
    store: Store, report: ScheduleReport, now: datetime, most: int
) -> ScheduleReport:
    listed = await other_queues.locate(store, await last_runs(store, report.schedule, now, most))
    listed = await other_queues.locate_backlog(store, listed)
    results = await queries.results(store, listed)
    runs: list[RunReport] = []
    for one in listed:
        result = results.get(one.workflow) or queries.Result(one.state, "")
        runs.append(RunReport(one, result.state, result.said))
    return replace(report, runs=runs)


async def set_paused(store: Store, typed: str, *, paused: bool) -> None:
    """Pauses or resumes a schedule."""
    from durable_flow.schedule import pause

    await pause(store, (await read_changeable(store, typed)).name, paused=paused)


async def read_changeable(store: Store, typed: str) -> Scheduled:
    """Returns a schedule by its name or its id. Raises: `ValueError` if it takes no request."""
    from durable_flow.schedule import schedules

    name = typed.removeprefix(keys.SCHEDULE)
    one = await status(store, keys.SCHEDULE + name)
    if one is not None and one.state == "finished":
        raise refusal_of_cancelled(one.workflow)
    if one is not None:
        await check_codec(store, one.workflow)
        for schedule in await schedules(store, name):
            return schedule
    raise ValueError(f"there is no schedule {name!r}")


async def reasons_to_wait(store: Store, schedule: Scheduled) -> Pending | None:
    """Returns why the requests to one schedule wait, if any does."""
    own = await status(store, keys.SCHEDULE + schedule.name)
    if own is None or not has_pending(schedule):
        return None
    own = await other_queues.in_own_queue(store, own)
    return await read_pending(store, schedule, own, await Conditions.read(store))


def refusal_of_cancelled(workflow: str) -> Referral:
    """Returns the error for a request to a cancelled schedule, which says how to restart it."""
    name = workflow.removeprefix(keys.SCHEDULE)
    return Referral(
        f"the schedule {name} was cancelled, and starts no runs. To begin again, delete it, and "
        "restart what declares it.",
        f"`{command_line('delete', workflow)}` deletes it",
        workflow=workflow,
    )
