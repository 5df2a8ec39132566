"""How the worker command reads the values of `--option`."""

import pytest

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


@pytest.mark.parametrize("number", ["7", "30", "0.5", "600"])
def test_a_short_retention_without_a_unit_is_taken_as_seconds_with_a_warning(number, caplog):
    options = parse_options([f"retention={number}"], warns=True)
    assert options["retention"].total_seconds() == float(number)
    (warning,) = caplog.messages
    assert f"after {number} seconds: write {number}d for days, or {number}s if" in warning


@pytest.mark.parametrize("option", ["retention=7d", "retention=7s", "retention=3600", "lease=7"])
def test_twin_any_other_duration_gets_no_warning(option, caplog):
    parse_options([option], warns=True)
    assert caplog.messages == []
