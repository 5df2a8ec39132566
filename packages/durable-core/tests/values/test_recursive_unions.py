"""A tree of a recursive union costs as much as it is large, and comes back as pydantic reads it."""

from __future__ import annotations

import json
import sys
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import date
from types import ModuleType
from typing import Any, Generic, Literal, NamedTuple, TypeVar

import pydantic
import pytest
from recursive_types import Family, calls_of, variants_of
from typing_extensions import TypeAliasType, TypedDict

from durable_core import NotEncodable, NotParsed
from durable_core._values.plain_form import plain
from durable_core._values.storable import check_storable
from durable_core.codec import Coding
from durable_core.parsing import as_declared, parsed
from durable_flow.runtime._values.wait_types import type_stored

T = TypeVar("T")
CALLS = 100  # for each part of a value, and each member of its union


def written(declared, value):
    return Coding(None, str).encode("w", "input", as_declared(declared, value))[1]


def read(declared, stored):
    return parsed("w", "input", declared, stored)


def read_or_refusal(declared, stored):
    try:
        return read(declared, stored)
    except NotParsed as refused:
        return refused


def size_of(stored):
    parts = stored.values() if isinstance(stored, dict) else stored
    return 1 + sum(map(size_of, parts)) if isinstance(stored, (dict, list)) else 1


def nested(wrap, value, depth):
    for _ in range(depth):
        value = wrap(value)
    return value


def seeds(count, at_once):
    batches = [range(first, first + at_once) for first in range(0, count, at_once)]
    return pytest.mark.parametrize("batch", batches, ids=str)


@pytest.mark.parametrize("seed", range(30))
def test_the_calls_are_bounded_by_value_and_type(seed):
    family = Family(seed)
    declared, tree = family.type, family.tree(20)
    for _, stored in variants_of(written(declared, family.tree(3))):
        read_or_refusal(declared, stored)  # which makes most readers
    for_each_part = CALLS * len(declared.__args__)
    most = for_each_part * size_of(plain(as_declared(declared, tree)))
    assert calls_of(written, declared, tree, most=most) <= most
    for name, stored in variants_of(written(declared, tree)):
        most = for_each_part * size_of(stored)
        assert calls_of(read_or_refusal, declared, stored, most=most) <= most, name


@seeds(60, 5)
def test_a_tree_is_read_as_pydantic_reads_it(batch):
    compared = 0
    for seed in batch:
        family = Family(seed, is_common=True)
        adapter = pydantic.TypeAdapter(family.type)
        adapter.rebuild(_types_namespace=vars(family.module))
        for name, stored in variants_of(written(family.type, family.tree(3))):
            with suppress(NotParsed, pydantic.ValidationError):
                ours = read(family.type, stored)
                theirs = adapter.validate_json(json.dumps(stored), strict=True)
                keeps_field = name == "_add_field" and isinstance(ours, dict)  # pydantic does not
                fits_a_dict = name.startswith("_drop") and "dict[" in family.source  # as well
                if not (keeps_field or fits_a_dict):
                    assert ours == theirs, (seed, name)
                    compared += 1
    assert compared >= len(batch)


@seeds(60, 10)
def test_a_tree_comes_back_or_is_refused_when_written(batch):
    came_back = 0
    for seed in batch:
        family = Family(seed)
        tree = family.tree(5)
        with suppress(NotEncodable):  # one member takes the record of another
            assert read(family.type, written(family.type, tree)) == tree, seed
            came_back += 1
    assert came_back > len(batch) / 2


@dataclass
class And:
    children: list[And | Or | str]
    kind: Literal["and"] = "and"


@dataclass
class Or:
    children: list[And | Or | str]
    kind: Literal["or"] = "or"


@dataclass
class Counted:
    children: list[Counted | Named | bytes]
    size: int


@dataclass
class Named:
    children: list[Counted | Named | bytes]
    size: str


@dataclass
class Chain:
    children: list[Chain]
    size: str


@dataclass
class Fork:
    children: list[Chain | Fork]
    size: int


class Link(NamedTuple):
    children: list[Link]
    size: str


class Branch(NamedTuple):
    children: list[Link | Branch]
    size: int


@dataclass
class Box(Generic[T]):
    items: list[T]


class Left(TypedDict):
    children: list[Left | Right]
    extra: Any
    kind: Literal["left"]


class Right(TypedDict):
    children: list[Left | Right]
    extra: Any
    kind: Literal["right"]


@dataclass
class Sides:
    top: Left | Right


Boxes = TypeAliasType("Boxes", "Box[Boxes] | int")
Blobs = TypeAliasType("Blobs", "list[Blobs] | tuple[Blobs, Blobs] | dict[str, Blobs] | bytes")
Pairs = TypeAliasType("Pairs", "list[Pairs] | list[tuple[Pairs, int]] | list[list[Pairs]]")
Lists = TypeAliasType("Lists", "list[Lists] | tuple[Lists, ...] | int")


class Renamed(pydantic.BaseModel):
    lists: Lists = pydantic.Field(serialization_alias="LISTS")


def right(*children):
    return Right(children=list(children), extra=date(2027, 1, 5), kind="right")


TREES = {
    "tags": (And | Or, lambda n: nested(lambda one: Or([one, "a"]), "a", n)),
    "bytes": (Counted | Named, lambda n: nested(lambda one: Counted([one, b"a"], 1), b"a", n)),
    "chain": (Chain | Fork, lambda n: nested(lambda one: Fork([one], 1), Fork([], 1), n)),
    "links": (Link | Branch, lambda n: nested(lambda one: Branch([one], 1), Branch([], 1), n)),
    "generic": (Boxes, lambda n: nested(lambda one: Box([one]), 1, n)),
    "containers": (Blobs, lambda n: nested(lambda one: [one, b"a"], b"a", n)),
    "undeclared": (Sides, lambda n: Sides(nested(right, right(), n))),
    "renamed": (Renamed, lambda n: Renamed(lists=nested(lambda one: [one], 1, n // 2))),
}


@pytest.mark.parametrize("name", TREES)
def test_the_calls_grow_in_step_with_the_depth(name):
    declared, make = TREES[name]

    def there_and_back(depth):
        read(declared, written(declared, make(depth)))

    there_and_back(4)
    most = 6 * calls_of(there_and_back, 8, most=100_000)
    assert calls_of(there_and_back, 32, most=most) <= most


@pytest.mark.parametrize("name", ["tags", "bytes", "chain", "links", "generic"])
def test_the_deepest_value_fits_on_the_stack(name):
    declared, make = TREES[name]
    stored = written(declared, make(98))
    assert written(declared, read(declared, stored)) == stored


def test_the_tags_spare_every_other_member():
    def calls_for(kind):
        stored = written(kind, nested(lambda one: kind([one]), "a", 10))
        read(And | Or, stored)
        return calls_of(read, And | Or, stored, most=10_000)

    assert calls_for(Or) == calls_for(And)


def test_a_record_without_its_tag_is_read_as_the_first_member():
    stored = {"children": [{"children": [{"children": ["a"]}], "kind": "or"}]}
    assert read(And | Or, stored) == And([Or([And(["a"])])])


@pytest.mark.parametrize("fields", [{}, {"kind": "or"}])
def test_the_error_for_a_deep_leaf_names_its_place_once(fields):
    stored = nested(lambda one: {"children": [one], **fields}, 1.5, 12)
    with pytest.raises(NotParsed, match="float, and must be exactly str") as refused:
        read(And | Or, stored)
    assert str(refused.value).count("['children'][0]") == 12


def test_the_error_stays_short_if_the_members_refuse_for_different_reasons():
    with pytest.raises(NotParsed, match=r"must be exactly list.*; \.\.\.") as refused:
        read(Pairs, nested(lambda one: [one, 1], "a", 20))
    assert len(str(refused.value)) < 4_000


def test_a_part_that_a_record_holds_twice_is_built_twice():
    twice = {"children": [], "size": "a"}  # as a codec that pickles may return it
    first, second = read(Counted | Named, {"children": [twice, twice], "size": "a"}).children
    assert first == second
    assert first is not second


@dataclass
class Adopting:
    children: list[Adopting | Adopter]
    size: float
    parent: object = field(default=None, init=False, compare=False, repr=False)

    def __post_init__(self):
        for child in self.children:
            if child.parent is not None:
                raise ValueError("it has a parent")
            child.parent = self


@dataclass
class Adopter(Adopting):
    size: int


def test_a_constructor_that_changes_its_children_misleads_no_other_member():
    tree = nested(lambda one: Adopter([one], 1), Adopter([], 1), 5)
    back = read(Adopting | Adopter, written(Adopter, tree))
    assert back == tree
    assert back.children[0].parent is back
    assert back.children[0].children[0].parent is back.children[0]


@pytest.mark.parametrize(
    ("head", "use"),
    [
        ("@dataclass\nclass {}:", check_storable),
        ("@dataclass\nclass {}:", type_stored),
        ("class {}(TypedDict):", lambda kind: as_declared(kind, {})),
        ("class {}(BaseModel):", lambda kind: read(kind, {"inner": 1})),
    ],
    ids=["storable", "wait", "typed dict", "model"],
)
def test_many_classes_that_contain_each_other_are_not_searched_in_every_order(
    head, use, monkeypatch
):
    module = ModuleType("many_classes")
    monkeypatch.setitem(sys.modules, module.__name__, module)
    vars(module).update(dataclass=dataclass, TypedDict=TypedDict, BaseModel=pydantic.BaseModel)
    names = [f"C{number}" for number in range(10)]
    for name in names:
        others = " | ".join(other for other in names if other != name)
        source = f"{head.format(name)}\n inner: '{others} | int'\n of_{name}: int = 0"
        exec(compile(source, name, "exec", dont_inherit=True), vars(module))
    for name in names if "BaseModel" in head else ():
        getattr(module, name).model_rebuild(_types_namespace=vars(module))
    assert calls_of(use, module.C0, most=100_000) <= 100_000
