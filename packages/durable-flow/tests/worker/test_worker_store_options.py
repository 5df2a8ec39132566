"""How the worker command reads the values of `--option`."""

import pytest

from durable_flow.worker._arguments import parse_option


def test_names_stay_text_even_if_they_look_like_numbers():
    typed = "schema=2024", "queue=1.50", 'namespace="12"', "partitions=4"
    expected = {"schema": "2024", "queue": "1.50", "namespace": "12", "partitions": 4}
    assert dict(map(parse_option, typed)) == expected


@pytest.mark.parametrize("name", ["create", "foreign_keys", "stream"])
def test_a_switch_takes_the_words_of_python_and_sqlite(name):
    typed = "true", "True", "ON", "yes", "false", "False", "off", "No", "maybe"
    read = [parse_option(f"{name}={word}")[1] for word in typed]
    assert read == [True] * 4 + [False] * 4 + ["maybe"]
