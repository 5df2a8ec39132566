"""Durations and instants as whole microseconds."""

from datetime import UTC, datetime, timedelta, timezone

from durable_core.backend.microseconds import micros, micros_at, moment


def test_a_long_duration_keeps_its_last_microsecond():
    assert micros(timedelta(days=365_000, microseconds=1)) == 31_536_000_000_000_001


def test_an_instant_comes_back_in_utc():
    instant = datetime(1970, 1, 1, 2, 0, 1, 5, tzinfo=timezone(timedelta(hours=2)))
    assert micros_at(instant) == 1_000_005
    assert moment(1_000_005).isoformat() == "1970-01-01T00:00:01.000005+00:00"


def test_a_number_beyond_the_calendar_is_its_last_instant():
    assert moment(2**63) == datetime.max.replace(tzinfo=UTC)
