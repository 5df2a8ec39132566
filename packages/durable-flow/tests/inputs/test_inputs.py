"""Durations, times and answers as people type them."""

from datetime import UTC, datetime, timedelta
from typing import Literal
from zoneinfo import ZoneInfo

import pytest

from durable_flow.inputs import parse_answer, parse_duration, parse_time
from durable_flow.runtime._values.wait_types import type_stored

BERLIN = ZoneInfo("Europe/Berlin")
NOW = datetime(2026, 12, 17, 15, 30, tzinfo=BERLIN)  # a Thursday


@pytest.mark.parametrize(
    ("minutes", "spellings"),
    [
        (90, ["1h30m", "1H 30M", "1.5 h", " 90min\n", "1 hour and 30 minutes", "1:30:00", "PT90M"]),
        (30 * 1440, ["30d", "30D", "30 days", "1 month", "a month", "P1M", "4w, 2d"]),
        (6, ["6m", "360\N{NO-BREAK SPACE}s"]),
        (365 * 1440 + 6, ["1y 6min", "P1YT6M", "1y6m0s"]),
        (36 * 60, ["P1DT12H", "1.5d", "P1.5D"]),
        (0, ["0", "0s"]),
    ],
)
def test_spellings_of_a_duration(minutes, spellings):
    assert {parse_duration(text) for text in spellings} == {timedelta(minutes=minutes)}


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("6M", "minutes or months"),
        ("1Y6M", "minutes or months"),
        ("1 year, 6m", "minutes or months"),
        ("1h.30m", "not a duration"),
        ("30", "no unit"),
        ("1,5h", "comma"),
        ("1:30", "hours or with minutes"),
        ("9" * 30 + "d", "too long"),
        *(
            (text, "not a duration")
            for text in ("", "P", "1h30", "6M 2d", "-3d", "1h 1h", "2 parsecs")
        ),
    ],
)
def test_an_unclear_duration_is_refused_with_the_cause(text, cause):
    with pytest.raises(ValueError, match=cause):
        parse_duration(text)


@pytest.mark.parametrize(
    ("meant", "spellings"),
    [
        ("12-17 14:00", ["14:00", "2pm", "2 P.M.", "14:00:00", "1h30m", "90 minutes ago"]),
        ("12-17 14:00", ["13:00 UTC", "13:00Z", "8am America/New_York", "15:00 +02:00"]),
        ("12-17 14:00", ["today at 2pm", "2026-12-17t13:00z", "Thu 17 Dec 2026, 13:00:00.000 UTC"]),
        ("12-17 00:00", ["today", "midnight", "12am", "Thursday"]),
        ("12-16 16:00", ["16:00", "Yesterday 4pm", "wed 16:00"]),
        ("12-17 12:00", ["noon", "12pm"]),
        ("12-01 00:00", ["2026-12-01", "20261201", "2026/12/1", "1 Dec 2026", "December 1, 2026"]),
        ("07-01 09:00", ["2026-07-01 9am", "2026-07-01 07:00 UTC"]),
    ],
)
def test_spellings_of_a_time(meant, spellings):
    read = {text: parse_time(text, NOW.astimezone(UTC), zone=BERLIN) for text in spellings}
    expected = datetime.fromisoformat(f"2026-{meant}").replace(tzinfo=BERLIN)
    assert read == dict.fromkeys(spellings, expected)


@pytest.mark.parametrize(
    "text", ["14:00", "22h30m", "in 22.5 hours", "friday 2pm", "tomorrow 14:00"]
)
def test_a_time_ahead(text):
    assert parse_time(text, NOW, zone=BERLIN, future=True) == NOW + timedelta(hours=22.5)


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("01/02/2026", "day or the month"),
        ("14:00 CST", "abbreviations"),
        ("6M", "minutes or months"),
        ("14", "no unit"),
        ("1Y6M ago", "minutes or months"),
        ("2027-02-01 14.30", "as 14:30"),
        ("2027-02-01T14:30.5", "as 14:30"),
        ("2027-03-01+02:00", "or in an offset"),
        *(
            (text, "not a time")
            for text in (
                "",
                "UTC",
                "14pm",
                "afternoon",
                "Mon 17 Dec 2026",
                "9:00 Mars/Base",
                "9999y",
                "14:00 America/Indiana",
                "2027-02-01 09:00-17:00",
                "2027-02-01 09-10",
                "2027-02-01 14:30:15:25",
                "2midnight",
            )
        ),
    ],
)
def test_an_unclear_time_is_refused_with_the_cause(text, cause):
    with pytest.raises(ValueError, match=cause):
        parse_time(text, NOW)


@pytest.mark.parametrize(
    ("text", "wanted", "meant"),
    [
        ("yes", bool, True),
        (" No ", bool | None, False),
        ("TRUE", object, True),
        ("yes", bool | str, True),
        ("yes", str, "yes"),
        ("12", str, "12"),
        ("'tis ", str, "'tis "),
        ("Ann", str | None, "Ann"),
        ("null", str | None, None),
        ("Ship ", Literal["ship", "a|b"], "ship"),
        ("-5", int, -5),
        ("\N{MINUS SIGN}.5", float, -0.5),
        ('{"seats": 2,}', dict[str, int], {"seats": 2}),
        ("{'a': [true, None, -1]}", object, {"a": [True, None, -1]}),
    ],
)
def test_spellings_of_an_answer(text, wanted, meant):
    assert repr(parse_answer(text, type_stored(wanted))) == repr(meant)


@pytest.mark.parametrize(
    ("text", "wanted", "cause"),
    [
        ("1,500", float, "ambiguous as a number"),
        ("1.500,25", float, "ambiguous as a number"),
        ("5 # apples", int, "not a number"),
        ("maybe", bool, "neither yes nor no"),
        ("yes", object, "write true, or"),
        ("ok", bool | str, "quotation marks"),
        ("['a' 'b']", list[str], "not valid JSON"),
        ("{1: 2}", object, "not valid JSON"),
        ("{**x}", object, "not valid JSON"),
        ("", object, "not JSON"),
        ("-True", int, "not a number"),
        ('{"a": 1, "a": 2}', object, "two values"),
        ("@order.json", object, "cat order.json"),
        ("-", object, "standard input"),
    ],
)
def test_an_unclear_answer_is_refused_with_the_cause(text, wanted, cause):
    with pytest.raises(ValueError, match=cause):
        parse_answer(text, type_stored(wanted))


@pytest.mark.parametrize(
    "text", ["20270201-143000", "20270201-1430", "2027-02-01-14:30:00", "2027-02-01-14:30"]
)
def test_twin_a_dash_may_precede_a_time_of_day_that_is_no_offset(text):
    expected = datetime(2027, 2, 1, 14, 30, tzinfo=UTC)
    assert parse_time(text, now=expected, zone=UTC) == expected
