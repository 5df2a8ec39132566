"""Reads a point in time.

The grammar is our own, because dateutil drops an unknown zone and guesses the order of
`01/02/2026`, and dateparser slows the start of every command.
"""

import re
from contextlib import suppress
from datetime import UTC, date, datetime, time, timedelta, tzinfo
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from durable_flow.inputs._durations import Ambiguous, parse_duration
from durable_flow.inputs._lengths import check_length

_DAY = timedelta(days=1)
_NAMED_DAYS = {"yesterday": -_DAY, "today": timedelta(0), "tomorrow": _DAY}
_WEEKDAYS = ("monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday")
_DATE_FORMATS = ("%Y-%m-%d", "%Y/%m/%d", "%Y.%m.%d", "%d %b %Y", "%d %B %Y", "%b %d %Y", "%B %d %Y")
# No zone is more than 14 hours from UTC, so the `-17:00` of `9:00-17:00` is not read as an offset.
_OFFSET_HOURS = r"[+-](?:0\d|1[0-4])"
_ZONE = re.compile(
    rf"\s*(UTC|GMT|(?<=\d)Z|(?<=\s){_OFFSET_HOURS}:?[0-5]\d|(?<=\s)[A-Z]+/[\w/+-]+)$", re.I
)
# Text must match this before it goes to `fromisoformat`, which is too lenient. That takes any
# character after the date, skips some before an offset, and reads the `.30` of `14.30` as a
# fraction of a second.
_ISO_8601 = re.compile(
    rf"""
    (?: \d{{4}}-\d\d-\d\d | \d{{8}} | \d{{4}}-?W\d\d(?:-?\d)? )
    (?:
        (?:
            [T\ _/,:@] (?!\d\d-\d\d$)  # `14-10` may be ten past two
            | (?<=\d{{8}})- | -(?=1[3-9]|2|\d\d:\d\d:)  # otherwise an offset may follow the dash
        )
        \d\d (?: :?\d\d (?: :?\d\d (?:[.,]\d+)? )? )?
        (?: \ ? (?: Z | {_OFFSET_HOURS} (?::?[0-5]\d){{0,2}} ) )?
    )?
    """,
    re.VERBOSE,
)
_NAMED_CLOCKS = {"noon": "12:00", "midnight": "0:00"}
_CLOCK = re.compile(
    r"(?:^|\s)(?:at )?(?P<hour>\d{1,2})(?::(?P<minute>\d\d)(?::(?P<second>\d\d(?:\.\d+)?))?)?"
    r" ?(?:(?P<half>[ap])\.?m\.?)?$"
)


def parse_time(
    text: str, /, now: datetime, *, zone: tzinfo | None = None, future: bool = False
) -> datetime:
    """Reads a time such as `14:00`, `2pm`, `yesterday`, `monday 9am`, `2026-12-01` or `2h ago`.

    A day without a time of day means the start of the day. A zone may follow: `UTC`, `+02:00` or
    `Europe/Berlin`. `00:30:00` is half past midnight: for the duration, write `30min`.

    Args:
        text: The user's input, of at most 200 characters.
        now: The current time, with a zone.
        zone: The zone of a time that names none. By default, that of this machine.
        future: Whether a bare duration, time of day or weekday lies ahead. By default `2h` is two
            hours ago, and `14:00` the most recent 14:00.

    Returns:
        A time with a zone.

    Raises:
        ValueError: The text is not a time, or is ambiguous, such as `01/02/2026`, `14:00 CST` or
            `2026-12-01 14.30`.

    Example:
        ```python
        await store.sweep(parse_time("30 days ago", await store.scheduler.now()))
        ```
    """
    typed = " ".join(text.split())
    check_length(typed, "a time")
    try:
        return (
            _read_iso(typed, zone)
            or _read_relative(typed, now, future=future)
            or _read_calendar(typed, now, zone, future=future)
        )
    except Ambiguous:
        raise
    # `ZoneInfo` raises `OSError` for the name of a folder, such as `America/Argentina`.
    except ValueError, OverflowError, ZoneInfoNotFoundError, OSError:
        raise ValueError(
            f"{text[:80]!r} is not a time: write 14:00, 30d, 2h, yesterday or 2026-12-01"
        ) from None


def _read_iso(typed: str, zone: tzinfo | None) -> datetime | None:
    if not _ISO_8601.fullmatch(typed.upper()):
        return None
    try:
        read = datetime.fromisoformat(typed.upper())
    except ValueError:
        return None
    return read if read.tzinfo else _in_zone(read, zone)


def _read_relative(typed: str, now: datetime, *, future: bool) -> datetime | None:
    if typed.lower() == "now":
        return now
    if ahead := re.fullmatch(r"in (.+)", typed, re.I):
        return now + parse_duration(ahead[1])
    if ago := re.fullmatch(r"(.+) ago", typed, re.I):
        return now - parse_duration(ago[1])
    if ":" in typed:  # with a colon, the text is a time of day and not a duration
        return None
    try:
        duration = parse_duration(typed)
    except Ambiguous:
        raise
    except ValueError:
        return None
    return now + duration if future else now - duration


def _read_calendar(typed: str, now: datetime, zone: tzinfo | None, *, future: bool) -> datetime:
    _refuse_ambiguous(typed)
    if named_zone := _ZONE.search(typed):
        zone = _read_zone(named_zone[1])
        typed = typed[: named_zone.start()]
    words = typed.lower().replace(",", " ").split()
    day, clock = _split_clock(" ".join(_NAMED_CLOCKS.get(word, word) for word in words))
    if not day and clock is None:
        raise ValueError(typed)
    today = now.astimezone(zone).date()
    candidates = [
        _in_zone(datetime.combine(candidate, clock or time()), zone)
        for candidate in _possible_days(day, today)
    ]
    if len(candidates) == 1:
        return candidates[0]
    if future:
        return min(candidate for candidate in candidates if candidate > now)
    return max(candidate for candidate in candidates if candidate <= now)


def _refuse_ambiguous(typed: str) -> None:
    if re.match(r"\d{1,2}[./-]\d{1,2}[./-]\d{2,4}\b", typed):
        advice = "the day or the month may come first: write the date as 2026-12-01"
    elif re.search(r"[\dm] (?!GMT|SAT|AUGUST)[A-Z]{2,3}T$", typed, re.I):
        advice = "zones share abbreviations: write UTC, +02:00 or Europe/Berlin"
    elif re.search(r"(?:^|[\sT])\d{1,2}(?::\d\d)?\.\d+(?![\d.])", typed, re.I):
        advice = "the point may begin a fraction: write the time of day as 14:30"
    elif re.fullmatch(r"\d{4}-\d\d-\d\d[+-]\d\d:?\d\d", typed):
        advice = "it may end in a time of day or in an offset: write 2026-12-01 00:00+02:00"
    else:
        return
    raise Ambiguous(f"{typed[:80]!r} is ambiguous, because {advice}")


def _read_zone(name: str) -> tzinfo | None:
    if name.startswith(("+", "-")):
        return time.fromisoformat(f"00:00{name}").tzinfo
    return ZoneInfo(name) if "/" in name else UTC


def _split_clock(words: str) -> tuple[str, time | None]:
    """Returns the words for the day, and the following time of day."""
    found = _CLOCK.search(words)
    if found is None or not (found["minute"] or found["half"]):
        return words, None
    hour = int(found["hour"])
    if found["half"]:
        if not 1 <= hour <= 12:
            raise ValueError(words)
        hour = hour % 12 + (12 if found["half"] == "p" else 0)
    clock = time.fromisoformat(f"{hour:02}:{found['minute'] or '00'}:{found['second'] or '00'}")
    return words[: found.start()].strip(), clock


def _possible_days(day: str, today: date) -> list[date]:
    """Returns the day that is meant or, for a weekday or no day, the days around today."""
    if day in _NAMED_DAYS:
        return [today + _NAMED_DAYS[day]]
    around = [today + offset * _DAY for offset in range(-7, 8)]
    if not day:
        return around
    first_word, _, rest = day.partition(" ")
    weekdays = [name for name in _WEEKDAYS if first_word in (name, name[:3])]
    if not weekdays:
        return [_read_date(day)]
    days = [_read_date(rest)] if rest else around
    return [one for one in days if _WEEKDAYS[one.weekday()] in weekdays]


def _read_date(day: str) -> date:
    for form in _DATE_FORMATS:
        with suppress(ValueError):
            return datetime.strptime(day, form).replace(tzinfo=UTC).date()
    raise ValueError(day)


def _in_zone(naive: datetime, zone: tzinfo | None) -> datetime:
    return naive.replace(tzinfo=zone) if zone else naive.astimezone()
