"""Arithmetic on instants that does not overflow."""

from datetime import UTC, datetime, timedelta

_FIRST = datetime.min.replace(tzinfo=UTC)
_LATEST = datetime.max.replace(tzinfo=UTC)


def later(now: datetime, duration: timedelta) -> datetime:
    """Returns `now + duration`, or the last instant there is."""
    try:
        return now + duration
    except OverflowError:
        return _LATEST


def earlier(now: datetime, duration: timedelta) -> datetime:
    """Returns `now - duration`, or the first instant there is."""
    try:
        return now - duration
    except OverflowError:
        return _FIRST
