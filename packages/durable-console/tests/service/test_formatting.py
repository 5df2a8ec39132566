from datetime import UTC, datetime, timedelta, timezone

import pytest

from durable_console._service.text import causes, formatting
from durable_flow.inputs import parse_time

NOW = datetime(2026, 12, 17, 13, 30, tzinfo=UTC)


@pytest.mark.parametrize(
    ("seconds", "said"),
    [
        (0, "0 ms"),
        (0.0994, "99 ms"),
        (0.1, "0.10 s"),
        (9.999, "10 s"),
        (59.7, "1 min"),
        (3_599.9, "1 h"),
        (5_400, "1 h 30 min"),
        (90_000, "1 d 1 h"),
    ],
)
def test_a_length_has_two_units_at_most_and_none_is_full(seconds: float, said: str) -> None:
    assert formatting.length(timedelta(seconds=seconds)) == said


@pytest.mark.parametrize(
    ("seconds", "said"), [(95, "95 s"), (4_800, "80 min"), (129_600, "36 h"), (259_200, "3 d")]
)
def test_a_distance_has_one_unit(seconds: float, said: str) -> None:
    assert formatting.distance(timedelta(seconds=seconds)) == said


@pytest.mark.parametrize(
    "text", ["\x1b[2J", "\u202eexe", "\u200b", "\x9b0m", "\ue000\U000e0041"[1:]]
)
def test_what_cannot_be_seen_is_spelled_out(text: str) -> None:
    spelled = formatting.spelled(text)
    assert spelled.isprintable()
    assert spelled.startswith("<")


def test_a_moment_in_the_past_can_be_written_in_many_ways() -> None:
    assert parse_time("30d", NOW) == NOW - timedelta(days=30)
    assert parse_time("1.5 h", NOW) == NOW - timedelta(minutes=90)
    assert parse_time("2026-12-01T00:00+00:00", NOW) == datetime(2026, 12, 1, tzinfo=UTC)
    at = parse_time("14:00", NOW)
    assert at.astimezone().hour == 14
    assert timedelta(0) <= NOW - at < timedelta(days=1)


@pytest.mark.parametrize("text", ["", "25:00", "soon", "-3d", "2026-13-01"])
def test_what_is_no_time_is_refused_with_examples(text: str) -> None:
    with pytest.raises(ValueError, match="write 14:00, 30d, 2h"):
        parse_time(text, NOW)


@pytest.mark.parametrize(
    ("reason", "pattern"),
    [
        ("Late: order 12 took 5 s\nand more", "Late: order … took … s"),
        ("Http404: https://shop.example/items/0af31c", "Http404: https://shop.example/items/…"),
        (
            "mailbox customer-592@post.example does not exist",
            "mailbox customer-…@post.example does not exist",
        ),
        ("no price: item 7", "no price: item …"),
    ],
)
def test_failures_that_differ_in_numbers_and_ids_have_one_pattern(
    reason: str, pattern: str
) -> None:
    assert causes.pattern(reason) == pattern


def test_a_moment_is_shown_in_the_zone_of_whoever_reads_it() -> None:
    """Midnight is there another one, and with it what today is."""
    now = datetime(2026, 3, 2, 22, 30, tzinfo=UTC)
    later = now + timedelta(hours=1)
    assert [formatting.at(later, now), formatting.at(later, now, timezone(timedelta(hours=1)))] == [
        "23:30",
        "Tue 00:30",
    ]


@pytest.mark.parametrize(
    ("reasons", "groups"),
    [
        ([f"HTTPError: HTTP {status} for order 7" for status in (401, 429, 503)], 3),
        (
            [
                f"Error: Client error '{one}' for url"
                for one in ("401 Unauthorized", "404 Not Found")
            ],
            2,
        ),
        ([f"HTTPError: {status} Client Error: for url" for status in (401, 429)], 2),
        ([f"Late: order {number} is late" for number in (401, 429)], 1),
        ([f"no customer {name} in the book" for name in ("Ann Lee", "Bob", "'cleo'")], 1),
        ([f"no customer {name}" for name in ("ann", "bob", "cleo", "dan")], 1),
        (["smtp is down", "dns is down"], 2),
        ([f"AttributeError: 'Order' has no attribute '{name}'" for name in ("iban", "bic")], 2),
    ],
)
def test_a_cause_keeps_a_status_and_drops_a_name(reasons, groups) -> None:
    assert len(set(causes.causes(reasons).values())) == groups
