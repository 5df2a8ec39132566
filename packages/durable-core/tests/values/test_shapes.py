"""A wait's type refuses no answer that its parser would take. [RUN-ANSWER-FIELDS]"""

from enum import Enum
from typing import Annotated, Literal

import pydantic
import pytest

from durable_flow.runtime._values.shape_checks import problems
from durable_flow.runtime._values.wait_types import split_type, type_stored


class Root(Enum):
    IMAGINARY = 1j


@pytest.mark.parametrize(
    ("annotation", "taken", "refused"),
    [
        (Annotated[int, pydantic.Strict(False)], "5", "five"),
        (Annotated[str, pydantic.Field(pattern="a")], "a", 5),
        (Annotated[str, pydantic.Field(coerce_numbers_to_str=True)], 5, None),
        (pydantic.AwareDatetime, "2027-01-05T12:00:00Z", "2027-01-05T12:00:00"),
        (Root | None, None, None),
    ],
)
def test_the_options_of_a_field_decide_what_it_takes(annotation, taken, refused):
    class Answer(pydantic.BaseModel, strict=True):
        part: annotation

    _, shape = split_type(type_stored(Answer))
    assert not problems(shape, {"part": taken})
    if refused is not None:
        assert [problem.path for problem in problems(shape, {"part": refused})] == [("part",)]


def test_a_shape_that_is_too_long_is_left_out():
    assert type_stored(list[Literal[tuple(range(3_000))]]) == "list"


def test_keys_of_a_kind_that_a_later_version_has_added_are_taken():
    assert not problems({"type": "dict", "keys": "date"}, {"2027-01-05": 1})
