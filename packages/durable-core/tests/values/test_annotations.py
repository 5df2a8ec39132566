"""Annotations that are hard to evaluate, and the errors for those that cannot be."""

import functools
from collections import namedtuple
from dataclasses import dataclass
from decimal import Decimal
from typing import Any, Final, Generic, TypeVar

import msgspec
import pydantic
import pytest
from typing_extensions import TypeAliasType

from durable_core._values.storable import check_storable
from durable_core.codec import Coding
from durable_core.errors import Misconfigured
from durable_core.parsing import as_declared, check_parser, optional, parsed, returned_by

T = TypeVar("T")
Unknown = TypeAliasType("Unknown", "list[Undefined]")  # noqa: F821


@dataclass
class Holder:
    part: "Undefined"  # noqa: F821


def fetch() -> "Undefined":  # noqa: F821
    pass


@pytest.mark.parametrize(
    ("check", "declared", "subject"),
    [
        (check_parser, Unknown, "Unknown"),
        (check_parser, Holder, "the fields of Holder"),
        (returned_by, fetch, "what fetch returns"),
    ],
)
def test_an_undefined_name_is_reported(check, declared, subject):
    with pytest.raises(Misconfigured, match=f"{subject} cannot be read, because name 'Undefined'"):
        check(declared)


def test_a_writer_leaves_an_undefined_name_to_the_reader():
    assert as_declared(Unknown, [1]) == [1]


def test_a_union_does_not_take_an_undefined_name_for_a_value_that_does_not_fit():
    with pytest.raises(Misconfigured, match="'Undefined'"):
        parsed("w", "k", list[Unknown] | int, [[1]])


def test_a_model_may_name_local_classes_in_a_dataclass_and_in_an_alias(caplog):
    class Line(pydantic.BaseModel):
        item: str

    @dataclass
    class Cart:
        lines: "list[Line]"

    Lines = TypeAliasType("Lines", "list[Line]")

    class ByClass(pydantic.BaseModel):
        cart: Cart = pydantic.Field(serialization_alias="basket")

    class ByAlias(pydantic.BaseModel):
        lines: Lines

    lines = [Line(item="tea")]
    for given, wanted in [
        (ByClass(cart=Cart(tuple(lines))), ByClass(cart=Cart(lines))),
        (ByAlias(lines=lines), ByAlias(lines=lines)),
    ]:
        _, stored = Coding(None, str).encode("w", "k", given)
        assert parsed("w", "k", type(given), stored) == wanted
    assert not caplog.messages


@dataclass
class Constant:
    value: "Final[Decimal]"


@dataclass
class Box(Generic[T]):
    value: T


class Printable:
    pass


@dataclass
class Price(Printable, Box[Decimal]):
    pass


@pytest.mark.parametrize("kind", [Constant, Price])
def test_the_type_of_a_field_is_found_in_final_and_behind_a_mixin(kind):
    assert parsed("w", "k", kind, {"value": "1.5"}) == kind(Decimal("1.5"))


def test_a_field_without_an_annotation_takes_any_value():
    pair = namedtuple("Pair", "left right")
    assert parsed("w", "k", pair, [1, ["a"]]) == pair(1, ["a"])


@pytest.mark.parametrize("passed_on", [Any, object])
def test_a_decorator_class_that_returns_anything_has_the_type_of_its_function(passed_on):
    class Traced:
        def __init__(self, function):
            functools.update_wrapper(self, function)

        def __call__(self) -> passed_on:
            return self.__wrapped__()

    @Traced
    def total() -> Decimal:
        return Decimal(1)

    assert returned_by(total) is Decimal


def test_a_struct_whose_type_msgspec_refuses_cannot_be_stored():
    class Either(msgspec.Struct):
        items: list[int] | set[int]

    with pytest.raises(Misconfigured, match=r"no value of Either can be stored: .*union"):
        check_storable(Either)


def test_an_optional_parser_shows_its_type():
    assert repr(optional(int)) == "optional(int)"
