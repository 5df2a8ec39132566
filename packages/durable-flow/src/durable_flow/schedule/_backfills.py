"""Which times of a past period have a run already.

The id of a run has the UTC offset of the schedule's zone, so a time has another id after a change
of zone. The existing runs show which offsets there were. A list of them in the schedule's state
would be lost by a deletion, or by a worker whose version does not know that field.
"""

from collections.abc import Collection, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta, timezone
from itertools import islice

from durable_core import Catalog, Durable
from durable_core.contract import offers
from durable_flow.schedule._overlap import Span, exists, listed_runs
from durable_flow.schedule._plan import MOST_COUNTED, Backlog
from durable_flow.schedule._records import run_id

STOPPED_NOTHING = "stopped nothing: no backfill had a run left to start"


@dataclass(frozen=True, slots=True)
class BackfillCount:
    """The size of a backfill, from `count_backfill`, or of what is left of one.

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

    @property
    def to_start(self) -> int:
        """How many runs the backfill starts. If the count is capped, it may start more."""
        return self.runs - self.existing

    @property
    def starts_runs(self) -> bool:
        """Whether the backfill may start any run."""
        return self.is_capped or self.to_start > 0


async def count_runs[E](
    durable: Durable[E], name: str, periods: Sequence[Backlog], *, but: Sequence[Backlog] = ()
) -> BackfillCount:
    """Counts the due times of some periods, each once, and how many have a run.

    It leaves out the times that are in `but`.
    """
    periods = [one for one in periods if one]
    counted: set[datetime] = set()
    existing: set[datetime] = set()
    is_capped = False
    for period in periods:
        room = MOST_COUNTED - len(counted)
        found = list(islice(period, room + 1))
        is_capped = is_capped or len(found) > room
        new = {time for time in found[:room] if not any(time in one for one in but)} - counted
        counted |= new
        if new and offers(durable, Catalog):
            listed = listed_runs(durable, name, min(new), max(new))
            existing |= {due async for due, _ in listed if due in new}
    if not counted and not is_capped:
        return BackfillCount()
    first = min(one.first for one in periods)
    last = max(one.last() for one in periods)
    return BackfillCount(len(counted), is_capped, len(existing), first, last)


async def count_queued[E](durable: Durable[E], name: str, queued: Sequence[Span]) -> BackfillCount:
    """Counts the queued runs that only a backfill would start."""
    backfills = [one.runs for one in queued if one.is_backfill]
    others = [one.runs for one in queued if not one.is_backfill]
    return await count_runs(durable, name, backfills, but=others)


def describe_stop(dropped: BackfillCount) -> str:
    """Returns the notice for operators that says which runs `stop_backfill` has dropped."""
    if dropped.first is None or dropped.last is None or not dropped.starts_runs:
        return STOPPED_NOTHING
    number = f"at least {dropped.to_start}" if dropped.is_capped else str(dropped.to_start)
    runs = "run" if dropped.to_start == 1 else "runs"
    first, last = dropped.first.isoformat(), dropped.last.isoformat()
    period = f"due at {first}" if first == last else f"due between {first} and {last}"
    return f"stopped the backfill, and dropped {number} {runs}, {period}"


async def find_offsets[E](durable: Durable[E], name: str, runs: Backlog) -> tuple[int, ...]:
    """Returns the offsets from UTC, in seconds, that the ids of a period's runs have."""
    if not offers(durable, Catalog):
        return ()
    found = {due.utcoffset() async for due, _ in listed_runs(durable, name, runs.first, runs.until)}
    return tuple(sorted(int(offset.total_seconds()) for offset in found if offset is not None))


async def has_run_elsewhere[E](
    durable: Durable[E], name: str, due: datetime, offsets: Collection[int]
) -> bool:
    """Returns whether a due time has a run from when the schedule had another UTC offset.

    Clauses: [RUN-SCHEDULE-ZONE]
    """
    for seconds in offsets:
        workflow = run_id(name, due.astimezone(timezone(timedelta(seconds=seconds))))
        if workflow != run_id(name, due) and await exists(durable, workflow):
            return True
    return False
