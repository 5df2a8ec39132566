"""Finds the last runs of a schedule.

The id of a run is the schedule's name and the time at which the run was due, and a catalog lists
ids only in ascending order. So this searches for a time after which a short page has them all.
A regular run has the local time of the schedule's zone, and a triggered one has UTC.
"""

from contextlib import suppress
from datetime import UTC, datetime, timedelta, timezone, tzinfo
from zoneinfo import ZoneInfo

from durable_console._service.reading.search import WorkflowFilter
from durable_console._service.text.prefixes import common_prefix
from durable_core import Store
from durable_core.contract import Listed
from durable_flow.runtime import status
lazy from durable_flow.schedule import Scheduled
lazy from durable_flow.schedule._records import due_time, offset_in_id, run_id, scheduled_cursor

_PAGE = 40
_MOST_READS = 24
_MOST_OUT_OF_ORDER = 1_000
_SHORTEST = timedelta(minutes=1)
_LONGEST = timedelta(days=20 * 365)
_GROWTH = 16
# How far an id's time may be ahead of the store's clock: it may be the local time of any zone.
_AHEAD = timedelta(days=2)


async def last_runs(store: Store, schedule: Scheduled, now: datetime, most: int) -> list[Listed]:
    """Returns the runs that were due last, and the one that was started last, the latest first."""
    if schedule.last_run is None:
        return []
    name, zone = schedule.name, _zone_of(schedule)
    latest = due_time(name, schedule.last_run) or now
    period = (schedule.next_run or latest) - latest
    span = min(max(period * most, _SHORTEST), _LONGEST)
    anchor = latest.astimezone(_offset_at(latest, zone))
    found = await _search(store, name, anchor, now + _AHEAD, span, most)
    if len(found) >= most:
        earliest = due_time(name, _latest_first(name, found, now)[most - 1].workflow) or now
        first = found[0].workflow
        for offset in {UTC, _offset_at(earliest, zone), _offset_at(now, zone)}:
            found += await _read_out_of_order(store, name, earliest.astimezone(offset), first)
    runs = _latest_first(name, found, now)[:most]
    if any(one.workflow == schedule.last_run for one in runs):
        return runs
    # The run that was started last may have been due long ago, as in a backfill.
    started_last = await status(store, schedule.last_run)
    return runs if started_last is None else [*runs[: most - 1], started_last]


def _zone_of(schedule: Scheduled) -> tzinfo:
    with suppress(LookupError, ValueError, OSError):  # this machine may lack the zone
        return ZoneInfo(schedule.zone)
    last = due_time(schedule.name, schedule.last_run or "")
    return (last and last.tzinfo) or UTC


def _offset_at(moment: datetime, zone: tzinfo) -> timezone:
    return timezone(moment.astimezone(zone).utcoffset() or timedelta(0))


def _latest_first(name: str, runs: list[Listed], now: datetime) -> list[Listed]:
    return sorted(runs, key=lambda one: due_time(name, one.workflow) or now, reverse=True)


async def _search(
    store: Store, name: str, anchor: datetime, end: datetime, span: timedelta, most: int
) -> list[Listed]:
    """Returns all runs from some time on: at least `most` if there are so many."""
    too_early: datetime | None = None  # more than a page of runs follows this time
    too_late = end.astimezone(anchor.tzinfo)  # fewer than `most` runs follow this time
    since = anchor - span
    best: list[Listed] = []
    for _ in range(_MOST_READS):
        runs, are_all = await _read_since(store, name, since, end)
        if not are_all:
            too_early = since
        else:
            best, too_late = runs, since
            if len(runs) >= most or anchor - since >= _LONGEST:
                break
        if too_early is None:
            since = anchor - min((anchor - since) * _GROWTH, _LONGEST)
        else:
            since = too_early + (too_late - too_early) / 2
    return best


async def _read_since(
    store: Store, name: str, since: datetime, end: datetime
) -> tuple[list[Listed], bool]:
    """Returns a page of the runs that were due from a time on, and whether those are all."""
    after = f"{name}/{scheduled_cursor(since)}"
    page = await store.workflows(prefix=f"{name}/", after=after, limit=_PAGE)
    # The page may run past the schedule's ids, into runs of the same job with other keys.
    are_all = len(page) < _PAGE or page[-1].workflow > f"{name}/{scheduled_cursor(end)}"
    return [one for one in page if due_time(name, one.workflow) is not None], are_all


async def _read_out_of_order(store: Store, name: str, since: datetime, first: str) -> list[Listed]:
    """Returns the runs since a time that the search missed, because of their UTC offset.

    Their ids have the offset of `since`, and sort before `first`, the first id that was found.
    """
    after = f"{name}/{scheduled_cursor(since)}"
    if run_id(name, since) >= first:
        return []
    prefix = common_prefix([after, first])
    with_offset = WorkflowFilter(prefix=prefix, contains=offset_in_id(since))
    page = await with_offset.page(store, _MOST_OUT_OF_ORDER, after)
    return [one for one in page.workflows if one.workflow < first and due_time(name, one.workflow)]
