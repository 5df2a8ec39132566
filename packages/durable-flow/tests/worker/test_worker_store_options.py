"""How the worker command reads the values of `--option`."""

import pytest

from durable_core.errors import Misconfigured
from durable_flow.worker._arguments import parse_option, parse_options


def test_names_stay_text_even_if_they_look_like_numbers():
    typed = "schema=2024", "queue=1.50", 'namespace="12"', "partitions=4"
    expected = {"schema": "2024", "queue": "1.50", "namespace": "12", "partitions": 4}
    assert dict(map(parse_option, typed)) == expected


@pytest.mark.parametrize("name", ["create", "foreign_keys", "stream"])
def test_a_switch_takes_the_words_of_python_and_sqlite(name):
    typed = "true", "True", "ON", "yes", "false", "False", "off", "No", "maybe"
    read = [parse_option(f"{name}={word}")[1] for word in typed]
    assert read == [True] * 4 + [False] * 4 + ["maybe"]


@pytest.mark.parametrize("number", ["7", "30", "0.5", "600", "3650"])
def test_a_retention_that_may_be_meant_as_days_is_refused(number):
    with pytest.raises(Misconfigured, match=f"write {number}d for days, or {number}s if"):
        parse_options([f"retention={number}"])


def test_a_busy_timeout_that_may_be_meant_as_milliseconds_is_refused():
    with pytest.raises(Misconfigured, match="write 5000ms, or 5000s if"):
        parse_options(["busy_timeout=5000"])


@pytest.mark.parametrize(
    ("option", "seconds"),
    [("retention=7s", 7), ("retention=3600", 3600), ("lease=7", 7), ("busy_timeout=30", 30)],
)
def test_twin_any_other_duration_is_taken(option, seconds):
    (duration,) = parse_options([option, option]).values()
    assert duration.total_seconds() == seconds
