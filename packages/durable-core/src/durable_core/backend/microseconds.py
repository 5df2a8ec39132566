"""Durations and instants as whole microseconds, without the rounding of a float."""

from datetime import UTC, datetime, timedelta

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_MICROSECOND = timedelta(microseconds=1)
_LATEST = (datetime.max.replace(tzinfo=UTC) - _EPOCH) // _MICROSECOND


def micros(duration: timedelta) -> int:
    """Returns a duration in microseconds."""
    return duration // _MICROSECOND


def micros_at(instant: datetime) -> int:
    """Returns an aware instant in microseconds since 1970."""
    return (instant - _EPOCH) // _MICROSECOND


def moment(at: int) -> datetime:
    """Returns the instant of so many microseconds since 1970, or the last one that Python has."""
    return _EPOCH + timedelta(microseconds=min(at, _LATEST))
