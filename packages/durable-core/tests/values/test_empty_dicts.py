"""An empty dict beside a class without fields. The tests of durable-flow try each entry point."""

import json
from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Annotated, TypedDict

import pytest
from pydantic import BaseModel

from durable_core.codec import JsonCodec
from durable_core.parsing import as_declared, parsed


@dataclass
class Missing: ...


class Absent(BaseModel): ...


class Filters(TypedDict, total=False):
    color: str


@dataclass
class Problem:
    error: str


@dataclass
class Answer:
    items: dict[str, int] | Missing


def read(declared, text):
    return parsed("w", "k", declared, JsonCodec().decode(text))


def written(declared, value):
    """Converts twice, as for the result of a workflow."""
    return JsonCodec().encode(as_declared(declared, as_declared(declared, value)))


@pytest.mark.parametrize(
    ("declared", "value"),
    [
        (dict[str, int] | Missing, {}),
        (dict[str, int] | Missing, Missing()),
        (dict[str, int] | Missing, {"tea": 1}),
        (Missing | dict | None, {}),
        (Missing | dict[int, str], {}),
        (Missing | Mapping[str, int], {}),
        (Missing | Filters, {}),
        (Missing | Annotated[dict[str, int] | None, "a note"], {}),
        (Absent | dict[str, int], {}),
        (Absent | dict[str, int], Absent()),
        (Problem | Missing | dict[str, str], Problem("late")),
        (list[dict[str, int] | Missing], [{}, Missing(), {}]),
        (dict[str, dict[str, int] | Missing], {"ann": {}, "bob": Missing()}),
        (Answer, Answer({})),
        (Answer, Answer(Missing())),
    ],
)
def test_each_comes_back_as_itself(declared, value):
    """RUN-VALUE-EMPTY"""
    assert repr(read(declared, written(declared, value))) == repr(value)


def test_an_empty_subclass_of_dict_comes_back_as_a_dict():
    assert read(dict | Missing, written(dict | Missing, Counter())) == {}


def test_the_record_is_still_json_for_earlier_releases():
    assert json.loads(written(dict | Missing, {})) == {}


def test_twin_a_record_of_an_earlier_release_is_read_as_before():
    """RUN-VALUE-EMPTY"""
    assert read(dict[str, int] | Missing, "{}") == Missing()


@pytest.mark.parametrize(("declared", "value"), [(Missing | None, Missing()), (dict, {})])
def test_twin_a_reader_whose_union_has_changed_takes_the_record(declared, value):
    found = read(declared, written(dict | Missing, {}))
    assert (found, type(found)) == (value, type(value))


def test_twin_a_dict_with_the_fields_of_a_class_is_read_as_that_class():
    declared = Problem | Missing | dict[str, str]
    assert read(declared, written(declared, {"error": "late"})) == Problem("late")


def test_twin_no_other_empty_dict_gets_metadata():
    assert written(Problem | dict[int, str], {}) == "{}"
