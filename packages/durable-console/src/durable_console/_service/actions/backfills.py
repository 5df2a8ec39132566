"""Counts, requests and stops the backfills of a schedule for an operator."""

from datetime import UTC, datetime, tzinfo
from typing import NamedTuple

from durable_console._service.summaries.schedules import read_changeable
from durable_core import Store
from durable_flow.inputs import parse_time
lazy from durable_flow.schedule import BackfillCount

_EARLIEST = datetime(1970, 1, 1, tzinfo=UTC)


class Field(NamedTuple):
    """A text that the operator has typed, and the name of its form field or option."""

    label: str
    text: str


class Period(NamedTuple):
    """The first and the last moment of a backfill."""

    since: datetime
    until: datetime


def parse_period(since: Field, until: Field, now: datetime, zone: tzinfo | None = None) -> Period:
    """Reads a period, which ends now at the latest. Raises: `ValueError`, with a field's label."""
    if not since.text.strip():
        raise ValueError(f"{since.label} is empty: give the start of the period, such as 7d")
    first = _parse(since, now, zone)
    last = _parse(until, now, zone) if until.text.strip() else now
    start = f"{since.label} is {first.isoformat(timespec='seconds')}"
    if first > now:
        raise ValueError(f"{start}, in the future: a backfill is for a past period")
    if first > last:
        end = f"{until.label}, {last.isoformat(timespec='seconds')}"
        raise ValueError(f"{start}, which is after {end}: give the earlier time first")
    if first < _EARLIEST:
        raise ValueError(f"{start}: a backfill cannot begin before 1970")
    return Period(first, min(last, now))


def _parse(field: Field, now: datetime, zone: tzinfo | None) -> datetime:
    try:
        return parse_time(field.text, now, zone=zone)
    except ValueError as error:
        raise ValueError(f"{field.label}: {error}") from None


async def count(store: Store, typed: str, period: Period) -> BackfillCount:
    """Counts the runs of a period. Raises: `ValueError`."""
    from durable_flow.schedule import count_backfill

    name = (await read_changeable(store, typed)).name
    try:
        return await count_backfill(store, name, *period)
    except LookupError as error:
        raise ValueError(str(error)) from None


async def request(store: Store, typed: str, period: Period) -> None:
    """Asks a schedule to start the runs of a period."""
    from durable_flow.schedule import backfill

    await backfill(store, (await read_changeable(store, typed)).name, *period)


async def stop(store: Store, typed: str) -> BackfillCount | None:
    """Asks a schedule to drop the rest of its backfills. Returns the count of that rest, if any."""
    from durable_flow.schedule import stop_backfill

    schedule = await read_changeable(store, typed)
    if schedule.is_backfilling:
        await stop_backfill(store, schedule.name)
    return schedule.backfill


def describe_late_stop(name: str) -> str:
    """Returns the message for a `stop` that found no backfill in progress."""
    return (
        f"nothing was stopped, because no backfill of {name} has a run left to start. Runs that "
        "have been started continue, unless you cancel them"
    )
