"""Reads a duration.

The grammar is our own, because pytimeparse and dateutil read `6M` as six minutes and `1:30` as 90
seconds without a warning, and a duration here decides which workflows are deleted.
"""

import re
from datetime import timedelta

from durable_flow.inputs._lengths import check_length

_DAY = timedelta(days=1)
_SPELLINGS = {
    timedelta(milliseconds=1): "ms msec msecs millisecond milliseconds",
    timedelta(seconds=1): "s sec secs second seconds",
    timedelta(minutes=1): "m min mins minute minutes",
    timedelta(hours=1): "h hr hrs hour hours",
    _DAY: "d day days",
    7 * _DAY: "w wk wks week weeks",
    30 * _DAY: "mo mos month months",
    365 * _DAY: "y yr yrs year years",
}
_UNITS = {name: unit for unit, names in _SPELLINGS.items() for name in names.split()}

_NUMBER = r"\d+(?:\.\d+)?|\.\d+"
# One number with its unit. No point may follow the unit, so `1h.30m` is not read as 1h + 0.3m.
_PART = re.compile(rf"({_NUMBER})\s*([a-z]+)(?!\.)(?:[\s,]*and\s+|[\s,]*)", re.I)
_M_AFTER_YEARS = re.compile(rf"(?:{_NUMBER})\s*y[a-z]*[\s,]*(?:and\s+)?({_NUMBER})\s*m[\s,]*", re.I)
_CLOCK = re.compile(r"(\d+):([0-5]\d):([0-5]\d(?:\.\d+)?)")
_ISO_8601 = re.compile(r"P((?:[\d.]+[YMWD])*)(?:T((?:[\d.]+[HMS])+))?", re.I)


class Ambiguous(ValueError):
    """Text that has two readings."""


def parse_duration(text: str, /) -> timedelta:
    """Reads a duration such as `30d`, `30 days`, `1h30m`, `1:30:00` or `PT90M`.

    `m` is a minute. A month (`mo`) has 30 days, and a year 365.

    Args:
        text: Numbers with units, the largest unit first, in any letter case. At most 200
            characters.

    Returns:
        The duration, which is not negative.

    Raises:
        ValueError: The text is not a duration, or is ambiguous, such as `6M`, `1Y6M`, `1,5h` or
            `30`.

    Example:
        ```python
        await start(store, "reminder/7", delay=parse_duration("1h30m"))
        ```
    """
    typed = text.strip()
    check_length(typed, "a duration")
    _refuse_ambiguous(typed)
    try:
        return _add_parts(_as_parts(typed))
    except OverflowError:
        raise ValueError(f"the duration {text[:80]!r} is too long") from None
    except ValueError:
        raise ValueError(
            f"{text[:80]!r} is not a duration: write 90s, 1h30m, 30 days or 6 months"
        ) from None


def _refuse_ambiguous(typed: str) -> None:
    if re.fullmatch(rf"(?:{_NUMBER})\s*M", typed):
        number = typed.removesuffix("M").strip()
        advice = f"M may be minutes or months: write {number}min or {number}mo"
    elif after_years := _M_AFTER_YEARS.fullmatch(typed):
        advice = f"M may be minutes or months: write {after_years[1]}min or {after_years[1]}mo"
    elif re.fullmatch(_NUMBER, typed) and float(typed):
        advice = f"it has no unit: write {typed}s, {typed}min, {typed}h or {typed}d"
    elif re.fullmatch(r"\d+,\d+\s*[a-zA-Z]+", typed):
        advice = "the comma may separate decimals or thousands: write 1.5 or 1500"
    elif re.fullmatch(r"\d+:\d\d", typed):
        advice = "it may begin with hours or with minutes: write 1h30m or 1m30s"
    else:
        return
    raise Ambiguous(f"{typed[:80]!r} is ambiguous, because {advice}")


def _as_parts(typed: str) -> str:
    """Rewrites the other notations as numbers with units."""
    if typed == "0":
        return "0s"
    if clock := _CLOCK.fullmatch(typed):
        return "{}h{}m{}s".format(*clock.groups())
    if iso := _ISO_8601.fullmatch(typed):
        days, time = iso.groups("")
        return re.sub(r"(?<=[a-z])(?=\.)", " ", days.lower().replace("m", "mo") + time.lower())
    return re.sub(r"^(?:an?|one)\s+", "1 ", typed, flags=re.I)


def _add_parts(parts: str) -> timedelta:
    if not parts or _PART.sub("", parts):
        raise ValueError(parts)
    total = timedelta(0)
    previous = timedelta.max
    for number, name in _PART.findall(parts):
        unit = _UNITS.get(name.lower())
        # Units must get smaller. That refuses `6M 2d`, where M is meant as months.
        if unit is None or unit >= previous:
            raise ValueError(name)
        total += float(number) * unit
        previous = unit
    return total
