"""Cron expressions as typed by people, intervals, and the due times in a time zone."""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta, timezone
from itertools import count
from zoneinfo import ZoneInfo, available_timezones

from cronsim import CronSim, CronSimError

from durable_core.backend import microseconds

_ALIASES = {
    "@yearly": "0 0 1 1 *",
    "@annually": "0 0 1 1 *",
    "@monthly": "0 0 1 * *",
    "@weekly": "0 0 * * 0",
    "@daily": "0 0 * * *",
    "@midnight": "0 0 * * *",
    "@hourly": "0 * * * *",
    "@minutely": "* * * * *",
}
# Core builds this datetime: freezegun may be the first to load this module, and its fake datetimes
# lose their `fold`.
_EPOCH = microseconds.moment(0)
_MONTHS = "january february march april may june july august september october november december"
_WEEKDAYS = "sunday monday tuesday wednesday thursday friday saturday"
_RANGE = re.compile(r"(?P<first>\d+)-(?P<last>\d+)(/(?P<step>[1-9]\d*))?", re.ASCII)
LONGEST = 2_000  # characters: enough to list every value of every field


@dataclass(frozen=True, slots=True)
class _Field:
    """One field of an expression: the values, and any names for the values."""

    values: range
    names: Sequence[str] = ()

    def translate(self, text: str) -> str:
        """Returns the field with numbers for names, and lists for ranges that wrap around."""
        numbered = re.sub(r"[a-z]{3,}", lambda word: self._number_of(word[0]), text)
        return ",".join(map(self._unwrap, numbered.split(",")))

    def _number_of(self, word: str) -> str:
        for value, name in zip(self.values, self.names, strict=False):
            if name.startswith(word):
                return str(value)
            # A suffix "l", as in "fril", means the last such weekday of a month.
            if self is _WEEKDAY and word in (f"{name[:3]}l", f"{name}l"):
                return f"{value}L"
        return word

    def _unwrap(self, term: str) -> str:
        found = _RANGE.fullmatch(term)
        if found is None:
            return term
        first = int(found["first"])
        last = int(found["last"])
        is_last_sunday = self is _WEEKDAY and first == len(self.values)
        if first <= last or last not in self.values or not (first in self.values or is_last_sunday):
            return term
        wrapped = [*range(first, self.values.stop), *range(self.values.start, last + 1)]
        return ",".join(map(str, wrapped[:: int(found["step"] or 1)]))


_WEEKDAY = _Field(range(7), _WEEKDAYS.split())
_FIELDS = (
    _Field(range(60)),
    _Field(range(60)),
    _Field(range(24)),
    _Field(range(1, 32)),
    _Field(range(1, 13), _MONTHS.split()),
    _WEEKDAY,
)
# The positions of fields, counted from the end because the leading seconds are optional.
_HOUR, DAY_OF_MONTH, DAY_OF_WEEK = -4, -3, -1


def normalize(cron: str) -> str:
    """Returns an expression in the syntax that cronsim reads, which is the form that is stored.

    An expression that cronsim reads already is unchanged.

    Raises: `ValueError`.
    """
    try:
        CronSim(cron, datetime.min.replace(tzinfo=UTC))
    except CronSimError:
        return _translate(cron)
    return cron


def find_misread_step(expression: str) -> str | None:
    """Describes a step that is not the interval it looks like, in a valid, normalized expression.

    Cron counts a step within its field, and then begins again. So `*/90` matches every hour, and
    `*/45` after 45 and 15 minutes in turn.
    """
    parts = expression.split()
    for position, field in zip(range(-len(parts), 0), _FIELDS[-len(parts) :], strict=True):
        size = len(field.values)
        terms = parts[position].split(",")
        for term in terms:
            start, _, written = term.partition("/")
            step = int(written or 1)
            if step > 1 and start.upper() in ("L", "LW"):
                return f"{term} means the same as {start}"
            is_never_kept_twice = size / 2 < step < size and "-" not in start
            if step <= size and not is_never_kept_twice:
                continue
            values = _values_of(term, position)
            if term == terms[0] and _needs_star(parts, position):
                # This is a known idiom, and no mistake: `*/100,1-7 * mon` is the first Monday.
                if step > size and len(terms) > 1:
                    continue
                values[0] = f"*/{size}"
            return f"{term} means the same as {','.join(values)}"
    return None


def _needs_star(parts: Sequence[str], position: int) -> bool:
    """Returns whether this is the only day field that begins with `*`.

    Without that `*`, a day would have to match either day field instead of both.
    """
    starred = [day for day in (DAY_OF_MONTH, DAY_OF_WEEK) if parts[day].startswith("*")]
    return starred == [position]


def _values_of(term: str, position: int) -> list[str]:
    """Returns the values that a term with a step stands for."""
    parts = ["*"] * len(_FIELDS)
    parts[position] = term
    read = CronSim(" ".join(parts), _EPOCH)
    fields = read.seconds, read.minutes, read.hours, read.days, read.months, read.weekdays
    return [str(value) for value in sorted(fields[position])]


def _translate(cron: str) -> str:
    if len(cron) > LONGEST:
        raise ValueError(f"it is too long: the limit is {LONGEST} characters")
    text = re.sub(r"\s*,\s*", ",", cron.strip().lower())
    if text in _ALIASES:
        return _ALIASES[text]
    if text.startswith("@"):
        raise ValueError(
            f"the aliases are {', '.join(_ALIASES)}; for every five minutes write '*/5 * * * *'"
        )
    if text.startswith(("tz=", "cron_tz=")):
        raise ValueError("pass the time zone as zone='Europe/Berlin'")
    parts = text.split()
    if len(parts) not in (5, 6):
        raise ValueError(
            "write five fields, for minute, hour, day of month, month and day of week, as in '0 8 "
            "* * mon-fri'"
        )
    is_quartz = len(parts) == 6 and parts[DAY_OF_MONTH] == "?"
    if is_quartz and re.search(r"(?<![#/])\d", parts[DAY_OF_WEEK]):
        raise ValueError(
            "Quartz and cron number the days of the week differently: write their names, as in "
            "'mon-fri'"
        )
    for day in (DAY_OF_MONTH, DAY_OF_WEEK):
        if parts[day] == "?":
            parts[day] = "*"
    fields = _FIELDS[-len(parts) :]
    return " ".join(field.translate(part) for field, part in zip(fields, parts, strict=True))


def times_after(cron: str, zone: str, after: datetime) -> Iterator[datetime]:
    """Returns the times at which an expression is due after a moment, in rising order.

    Clauses: [RUN-SCHEDULE]

    Each time has the zone's offset and not the zone, because Python compares and subtracts times of
    one zone by the wall clock.

    Raises: `ValueError` for an invalid expression or zone.
    """
    clocks = _clocks_of(zone)
    expression = normalize(cron)
    local = after.astimezone(clocks)
    try:
        if expression.split()[_HOUR].startswith("*"):
            return _strictly_increasing(CronSim(expression, local), after)
        # cronsim handles daylight saving for only some expressions with a fixed hour. So it gets a
        # naive time for all of them, and `_first_shown` applies the zone.
        readings = CronSim(expression, local.replace(tzinfo=None))
    except CronSimError as refused:
        raise ValueError(str(refused)) from refused
    return _strictly_increasing((_first_shown(reading, clocks) for reading in readings), after)


def multiples_after(every: timedelta, zone: str, after: datetime) -> Iterator[datetime]:
    """As `times_after`, for an interval. [RUN-SCHEDULE-EVERY]

    The interval counts from 1970, so neither a restart nor a slow run moves the times.
    """
    clocks = _clocks_of(zone)
    numbers = count((after - _EPOCH) // every + 1)
    return _strictly_increasing(((_EPOCH + n * every).astimezone(clocks) for n in numbers), after)


def in_zone(moment: datetime, zone: str) -> datetime:
    """Returns a moment with the offset that a due time would have. Raises: `ValueError`."""
    return _with_fixed_offset(moment.astimezone(_clocks_of(zone)))


def _with_fixed_offset(time: datetime) -> datetime:
    return time.replace(tzinfo=timezone(time.utcoffset() or timedelta(0)))


def _clocks_of(zone: str) -> ZoneInfo:
    try:
        return ZoneInfo(zone)
    except LookupError, ValueError, OSError, RecursionError:
        if not available_timezones():
            raise ValueError(
                "unknown time zone: this machine has none, so install tzdata"
            ) from None
        raise ValueError("unknown time zone: write an IANA name, such as 'Europe/Berlin'") from None


def _first_shown(reading: datetime, clocks: ZoneInfo) -> datetime:
    """Returns when a zone's clocks first show a naive time, or the end of the gap that skips it."""
    time = reading.replace(tzinfo=clocks, fold=0)
    while time.astimezone(UTC).astimezone(clocks) != time:
        time = time.replace(second=0) + timedelta(minutes=1)
    return time


def _strictly_increasing(times: Iterator[datetime], after: datetime) -> Iterator[datetime]:
    """Yields each time that is later than `after` and than the one before, with a fixed offset.

    Daylight saving causes the others: all skipped times are due at the end of the gap, and in a
    repeated hour some times have passed already.
    """
    latest = after
    for time in times:
        fixed = _with_fixed_offset(time)
        if fixed > latest:
            latest = fixed
            yield fixed
