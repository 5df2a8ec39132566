"""Which times of a past period have a run already.

The id of a run has the offset of the schedule's zone, so a time has another id after a change of
zone. The runs themselves tell which offsets there were. A list in the schedule's state would not
outlast a deletion, or a round in a worker that does not know the list.
"""

from collections.abc import Collection
from dataclasses import dataclass
from datetime import datetime, timedelta, timezone
from itertools import islice

from durable_core import Catalog, Durable
from durable_core.contract import E, offers
from durable_flow._history.ids import run_id
from durable_flow.schedule._overlap import exists, listed_runs
from durable_flow.schedule._plan import MOST_COUNTED, Backlog


@dataclass(frozen=True, slots=True)
class BackfillCount:
    """The size of a backfill, from `count_backfill`.

    Attributes:
        runs: How many times of the schedule lie in the period, counted up to 10,000.
        is_capped: Whether there are more than `runs`.
        existing: How many of the counted times have a run, and so do not run again.
        first: The first time, with the offset of the schedule's zone. `None` if there is none.
        last: The last time, also if the count is capped.
    """

    runs: int = 0
    is_capped: bool = False
    existing: int = 0
    first: datetime | None = None
    last: datetime | None = None


async def count_runs(durable: Durable[E], name: str, runs: Backlog) -> BackfillCount:
    """Counts the runs of a period, and those that exist."""
    counted = list(islice(runs, MOST_COUNTED))
    if not counted:
        return BackfillCount()
    found: set[datetime] = set()
    if offers(durable, Catalog):
        found = {due async for due, _ in listed_runs(durable, name, counted[0], counted[-1])}
    last = runs.last()
    existing = len(found.intersection(counted))
    return BackfillCount(len(counted), last > counted[-1], existing, runs.first, last)


async def find_offsets(durable: Durable[E], name: str, runs: Backlog) -> tuple[int, ...]:
    """Returns the offsets from UTC, in seconds, that the ids of a period's runs have."""
    if not offers(durable, Catalog):
        return ()
    found = {due.utcoffset() async for due, _ in listed_runs(durable, name, runs.first, runs.until)}
    return tuple(sorted(int(offset.total_seconds()) for offset in found if offset is not None))


async def has_run_elsewhere(
    durable: Durable[E], name: str, due: datetime, offsets: Collection[int]
) -> bool:
    """Returns whether a time has a run whose id has another offset. [RUN-SCHEDULE-ZONE]"""
    for seconds in offsets:
        workflow = run_id(name, due.astimezone(timezone(timedelta(seconds=seconds))))
        if workflow != run_id(name, due) and await exists(durable, workflow):
            return True
    return False
