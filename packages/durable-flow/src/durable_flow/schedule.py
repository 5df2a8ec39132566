"""Schedules: workflows that start other workflows whenever a plan says so."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from functools import cache
from itertools import islice, takewhile
from typing import Literal, TypeAlias, TypeVar
from zoneinfo import ZoneInfo

from cronsim import CronSim, CronSimError

from durable_core import Again, Durable, NotAsked, Run, send, start
from durable_core.events import log
from durable_core.keys import INPUT, SCHEDULE

__all__ = ["Missed", "pause", "schedule"]

E = TypeVar("E")
Missed: TypeAlias = Literal["each", "last", "none"]

_MOST_AT_ONCE = 100  # how many further due times one round handles; the next round continues from there
_LATE = timedelta(minutes=5)


@dataclass(frozen=True, slots=True)
class Plan:
    """When runs are due, and what becomes of those that were missed."""

    cron: str
    zone: str
    missed: Missed


@dataclass(frozen=True, slots=True)
class State:
    """The input of one round of a schedule; `due` is the next run."""

    plan: Plan
    due: datetime
    paused: bool = False


@dataclass(frozen=True, slots=True)
class Change:
    """A message to a schedule."""

    plan: Plan | None = None
    paused: bool | None = None


async def schedule(durable: Durable[E], name: str, cron: str, /, *, zone: str = "UTC", missed: Missed = "last") -> None:
    """Starts a workflow whenever a cron expression says so, by the clocks of a time zone.

    Call it at every start of the application: it updates the plan if that has changed. Each run is a workflow of the body
    `name`, with the time for which it was due in its id and as its input.

    [RUN-SCHEDULE] A run is started once, however many workers there are, and any worker can start it. A time that the clocks
        skip is due right after the gap; one that comes twice is due once.
    [RUN-SCHEDULE-MISSED] When no worker was there in time, the last missed run is started as soon as one comes; with
        `missed="each"` all of them are, and with "none" those that are more than five minutes late are left out.

    A schedule that was cancelled or has failed stays as it is, and the log says so.

    Raises: `ValueError` for an invalid expression or zone, and for the id of a schedule in place of a name.
    """
    if name.startswith(SCHEDULE):
        raise ValueError(f"{name!r} is the id of a schedule: write what it starts, {name.removeprefix(SCHEDULE)!r}")
    plan = Plan(cron, zone, missed)
    state = State(plan, next(times(plan, await durable.scheduler.now())))
    if (await durable.arrive(SCHEDULE + name, INPUT, state)).first:
        return
    try:
        await send(durable, SCHEDULE + name, Change(plan=plan))
    except NotAsked as ended:  # an application has to start all the same
        if ended.state is None:
            raise
        what = "was cancelled: delete it to begin again" if ended.state == "finished" else "has failed: revive it"
        log.warning("%s starts nothing, because it %s", SCHEDULE + name, what)


async def pause(durable: Durable[E], name: str, /, *, paused: bool = True) -> None:
    """Pauses a schedule until this is called with `paused=False`. Calling `schedule` does not resume it. [RUN-SCHEDULE]

    Raises: `NotAsked` if there is no such schedule.
    """
    await send(durable, SCHEDULE + name, Change(paused=paused))


def times(plan: Plan, after: datetime) -> Iterator[datetime]:
    """Returns when runs are due after a moment."""
    try:
        return CronSim(plan.cron, after.astimezone(ZoneInfo(plan.zone)))
    except (CronSimError, LookupError, ValueError) as refused:
        raise ValueError(f"{plan.cron!r} in the zone {plan.zone!r} is no schedule: {refused}") from refused


def turns_of(durable: Durable[E], body_of: Callable[[str], object]) -> Callable[[Run[E]], Awaitable[Again[State]]]:
    """Returns the body of all schedules. `body_of(id)` returns the worker's body for an id, or `None`.

    Workers find it by the entry point `schedule` of the group `durable.bodies`.
    """

    async def started(workflow: str, due: datetime) -> None:
        await start(durable, workflow, due)

    async def turn(run: Run[E]) -> Again[State]:
        """Waits for the next run or for a message, acts, and begins again."""
        name = run.workflow[len(SCHEDULE) :]
        if body_of(f"{name}/") is None:
            say_unknown(run.workflow, name.partition("/")[0])
        state, now = await run.input(State), await run.now("began")
        wait = None if state.paused else max(state.due - now, timedelta.resolution)
        messages = await run.receive("change", Change, after=None, limit=1, timeout=wait)
        now = await run.now("woke")
        if messages:
            return Again(changed(state, messages[0].value, now))
        due = [state.due, *takewhile(lambda time: time <= now, islice(times(state.plan, state.due), _MOST_AT_ONCE))]
        following = next(times(state.plan, due[-1]))
        for time in () if state.plan.missed == "last" and following <= now else chosen(state.plan.missed, due, now):
            await run.step(f"start {time.isoformat()}", started, f"{name}/{time.isoformat()}", time)
        return Again(replace(state, due=following))

    return turn


@cache  # once is enough
def say_unknown(schedule: str, name: str) -> None:
    """Logs now, and not at the first run, that this worker cannot do what a schedule starts."""
    log.warning("%s: this worker has no function called %r, and leaves what the schedule starts to others", schedule, name)


def changed(state: State, change: Change, now: datetime) -> State:
    """Returns the state after a message. If the plan changed or was paused, the next run is calculated from now."""
    plan = change.plan or state.plan
    due = next(times(plan, now)) if state.paused or plan != state.plan else state.due
    return State(plan, due, state.paused if change.paused is None else change.paused)


def chosen(missed: Missed, due: Sequence[datetime], now: datetime) -> Sequence[datetime]:
    """Returns which runs that are due are started. [RUN-SCHEDULE-MISSED]"""
    if missed == "none":
        return [time for time in due if now - time <= _LATE]
    return due if missed == "each" else due[-1:]
