"""Cron expressions that were written for AWS, Quartz or Celery, whose days mean something else.

AWS and Quartz count the days of the week from 1 for Sunday, and need a `?` in one day field. AWS
ends with a year, and Quartz begins with the seconds and may end with a year. In Celery a day has to
match both day fields.

Only a new plan is checked here, so a stored plan keeps running.
"""

import re
from datetime import datetime
from itertools import islice

from durable_flow.schedule._cron import DAY_OF_MONTH, DAY_OF_WEEK, LONGEST, normalize, times_after

_NAMES = ("sun", "mon", "tue", "wed", "thu", "fri", "sat")
# Matches the number of a weekday, but not that of a week (`#2`) or of a step (`/2`).
_NUMBER = re.compile(r"(?<![#/\d])\d+", re.ASCII)
_WRAPPED = re.compile(r"cron\((.*)\)", re.DOTALL)
_RATE = re.compile(r"rate\(\s*(\d+)\s+(minute|hour|day)s?\s*\)", re.ASCII)
_SHOWN_DAYS = 4


def find_foreign(cron: str, now: datetime) -> str | None:
    """Describes an expression that can only come from AWS or Quartz, with its translation."""
    if len(cron) > LONGEST:
        return None
    text = cron.strip().lower()
    if rate := _RATE.fullmatch(text):
        return f"it is a rate of AWS. Write every=timedelta({rate[2]}s={int(rate[1])}) instead"
    wrapped = _WRAPPED.fullmatch(text)
    parts = _fields_of(text if wrapped is None else wrapped[1])
    if len(parts) == 6 and (wrapped or "?" in (parts[2], parts[4])):
        cause = "it is written for AWS, whose sixth field is the year"
        return _advise(cause, parts[:-1], now, year=parts[-1])
    if len(parts) == 7 and "?" in (parts[3], parts[5]):
        cause = "it is written for Quartz, whose seventh field is the year"
        return _advise(cause, parts[:-1], now, year=parts[-1])
    if len(parts) not in (5, 6):
        return None
    if parts[DAY_OF_MONTH] == "?" and parts[DAY_OF_WEEK] == "l":
        return _advise("it is written for AWS or Quartz, where L is Saturday", parts, now)
    if not _may_count_from_one(parts):
        return None
    # Kubernetes also writes `?`, and counts weekdays as cron does. But it has no seconds, no `L` or
    # `#`, and no day 7, so these show that the expression is from AWS or Quartz.
    if len(parts) == 6 or re.search(r"[l#7]", parts[DAY_OF_WEEK]):
        return _advise("it is written for AWS or Quartz, where 1 is Sunday, not Monday", parts, now)
    return None


def find_ambiguity(cron: str, zone: str, now: datetime) -> str | None:
    """Describes a valid expression that is right in crontab, and has other days elsewhere."""
    parts = _fields_of(cron.lower())
    if len(parts) == 5 and _may_count_from_one(parts):
        advice = (
            "Here 1 is Monday, but in AWS it is Sunday. If the expression comes from AWS, write "
            f"{_translated(parts)!r}. Otherwise write * for the ?"
        )
    elif _matches_either_day(_fields_of(normalize(cron))):
        advice = (
            "Here a day has to match only one of the two day fields, but in Celery both. For the "
            "first Saturday of a month, write '* * sat#1' as the last three fields. If you mean "
            "either, two schedules with their own key= say so without this warning"
        )
    else:
        return None
    return f"{cron!r} is next due on {_next_days(cron, zone, now)}. {advice}"


def _fields_of(text: str) -> list[str]:
    return re.sub(r"\s*,\s*", ",", text).split()


def _may_count_from_one(parts: list[str]) -> bool:
    """Returns whether the weekdays have numbers that AWS and Quartz would accept."""
    numbers = [int(number) for number in _NUMBER.findall(parts[DAY_OF_WEEK])]
    # "1-7" is every day, whichever weekday is number 1.
    is_every_day = len(parts) == 5 and parts[DAY_OF_WEEK] == "1-7"
    are_valid = bool(numbers) and all(1 <= number <= len(_NAMES) for number in numbers)
    return parts[DAY_OF_MONTH] == "?" and are_valid and not is_every_day


def _matches_either_day(parts: list[str]) -> bool:
    return not any(parts[day].startswith("*") for day in (DAY_OF_MONTH, DAY_OF_WEEK))


def _advise(cause: str, parts: list[str], now: datetime, *, year: str = "*") -> str:
    translation = _translated(parts)
    try:
        times_after(translation, "UTC", now)
    except ValueError as refused:
        return f"{cause}, and its translation {translation!r} is invalid here: {refused}"
    if year != "*":
        return f"{cause}. A schedule has no year: for every year, write {translation!r}"
    return f"{cause}. Write {translation!r}"


def _translated(parts: list[str]) -> str:
    """Returns the expression for fields of AWS or Quartz, without their year."""
    *others, weekdays = ["*" if part == "?" else part for part in parts]
    named = ",".join(map(_with_names, weekdays.split(",")))
    return " ".join([*others, named]).replace("lw", "LW")


def _with_names(term: str) -> str:
    """Returns a term of the weekdays with names for its numbers."""
    if term == "l":  # the last day of the week
        return "sat"
    named = _NUMBER.sub(_name_of, term)
    # End a range with a step at Saturday: an open one would run on to 7, which is Sunday here.
    named = re.sub(r"^([a-z]+)/", r"\1-sat/", named)
    return re.sub(r"l$", "L", named)


def _name_of(number: re.Match[str]) -> str:
    day = int(number[0])
    return _NAMES[day - 1] if 1 <= day <= len(_NAMES) else number[0]


def _next_days(cron: str, zone: str, now: datetime) -> str:
    *_, hour, day, month, weekday = normalize(cron).split()
    # Fix the minute, so that an expression that is due every second has few times in a day.
    daily = f"0 {hour} {day} {month} {weekday}"
    due = islice(times_after(daily, zone, now), 25 * _SHOWN_DAYS)
    days = dict.fromkeys(f"{time:%a %Y-%m-%d}" for time in due)
    return ", ".join(islice(days, _SHOWN_DAYS))
