"""Lists and controls cron schedules. `durable_flow.schedule` is imported on demand: it is slow."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import datetime
from typing import TYPE_CHECKING

from durable_console._service.encoded import check_codec
from durable_console._service.tree import read_tree
from durable_core import Store, keys, status

if TYPE_CHECKING:
    from durable_flow.schedule import Scheduled


@dataclass(frozen=True, slots=True)
class ScheduleReport:
    """A schedule, its queue if that is not the store's, and the state of its last run."""

    schedule: Scheduled
    other_queue: str
    last_state: str

    @property
    def status(self) -> str:
        """One of "active", "paused", "failed" and "cancelled"."""
        if self.schedule.state == "finished":
            return "cancelled"
        if self.schedule.state == "failed":
            return "failed"
        return "paused" if self.schedule.paused else "active"


async def reports(store: Store) -> list[ScheduleReport]:
    """Returns all schedules."""
    from durable_flow.schedule import schedules

    found: list[ScheduleReport] = []
    for schedule in await schedules(store):
        own = await status(store, keys.SCHEDULE + schedule.name)
        last_state = ""
        if schedule.last_run is not None:
            last_state = (await read_tree(store, schedule.last_run, 0)).nodes[0].state
        found.append(ScheduleReport(schedule, own.other_queue if own else "", last_state))
    return found


async def set_paused(store: Store, name: str, *, paused: bool) -> None:
    """Pauses or resumes a schedule."""
    from durable_flow.schedule import pause

    await pause(store, await _checked(store, name), paused=paused)


async def trigger(store: Store, name: str) -> str:
    """Has a schedule start one more run now, and returns the id of that run."""
    from durable_flow import schedule

    return await schedule.trigger(store, await _checked(store, name))


async def backfill(store: Store, name: str, since: datetime, until: datetime) -> None:
    """Has a schedule start the runs of a past period."""
    from durable_flow import schedule

    await schedule.backfill(store, await _checked(store, name), since, until)


async def _checked(store: Store, typed: str) -> str:
    """Returns the name of a schedule, of which the id may have been typed."""
    name = typed.removeprefix(keys.SCHEDULE)
    if await status(store, keys.SCHEDULE + name) is None:
        raise ValueError(f"there is no schedule {name!r}")
    await check_codec(store, keys.SCHEDULE + name)
    return name
