"""Seeded random types that have a plan or just miss one, and values that fit them or nearly do."""

import dataclasses
import enum
import itertools
import math
import random
from collections import OrderedDict
from collections.abc import Mapping, Sequence
from datetime import UTC, date, datetime, timedelta, timezone
from decimal import Decimal
from typing import Annotated, Any, Literal, NewType
from uuid import UUID
from zoneinfo import ZoneInfo

import pydantic
from generated_types import Colour, Generated
from pydantic_core import TzInfo
from typing_extensions import TypedDict


class Level(enum.IntEnum):
    LOW = 1
    HIGH = 2**60


class Access(enum.Flag):
    READ = 1
    WRITE = 2


class Size(enum.StrEnum):
    SMALL = "s"


class Text(str):
    __slots__ = ()


def nested(depth):
    return [nested(depth - 1)] if depth else 1


def containing_itself():
    items = []
    items.append(items)
    return items


NOON = datetime(2027, 1, 5, 12)
MOMENTS = [
    NOON.replace(tzinfo=UTC),
    NOON.replace(microsecond=7_000, fold=1, tzinfo=timezone(timedelta(hours=-3.5), "NST")),
    NOON.replace(tzinfo=TzInfo(3600)),
    datetime.min.replace(tzinfo=timezone(timedelta(hours=2))),
    datetime.max.replace(tzinfo=UTC),
]
JSON = [None, 1, True, 1.0, "é", [], {"z": [1, {"b": None}], "a": 2**70 + 1}, nested(15)]
LEAVES = [
    (int, [0, -7, 2**53 + 1, 2**64 + 1, 10**29]),
    (float, [0.1, 2.0, -0.0, 5e-324, 1e22, 2.0**53, 0.1 + 0.2]),
    (str, ["", "a", "Ünï 😀", 'a "b"\n\0', "1234567890123456789", "x" * 300]),
    (bool, [True, False]),
    (date, [date.min, NOON.date()]),
    (datetime, MOMENTS),
    (Decimal, [Decimal(text) for text in ("12.50", "-0", "-1E+3", "0." + "123" * 20)]),
    (UUID, [UUID(int=0), UUID(int=2**127 + 5)]),
    (Colour, list(Colour)),
    (Level, list(Level)),
    (Size, list(Size)),
    (Access, [Access.READ, Access.READ | Access.WRITE]),
    (Literal["a", "b"], ["a", "b"]),
    (Literal[0, 1], [0, 1]),
    (Literal[1, True, "1"], [1, True, "1"]),
    (NewType("Id", int), [1]),
    (Annotated[int, pydantic.Field(gt=0, description="a count")], [1, 0]),
    (Annotated[str, pydantic.AfterValidator(lambda text: text + "!")], ["a"]),
    (Annotated[int, pydantic.PlainSerializer(lambda number: number + 1)], [1]),
    (Annotated[int, pydantic.Field(ge=1, le=2**53 + 1)], [0, 1, 2**53 + 1, 2**53 + 2]),
    (Annotated[float, pydantic.Field(ge=0, lt=5)], [-0.0, 0.5, 5.0, -1.0]),
    (Annotated[str, pydantic.Field(min_length=1, max_length=2)], ["", "a", "😀😀", "abc"]),
    (int | str, [1, "1"]),
    (Any, JSON),
    (object, JSON),
    (dict, [{}, {"b": 1, "a": [2]}]),
    (list, [[], [1, "a"]]),
]
STRAYS = [
    *(None, True, 1, 1.0, "1", "red", "s", b"a", (1, 2), {1}, [], {}, {1: 2}, object()),
    *(math.nan, math.inf, 1e300, 10**30, 10**400, 10**4_300, "\ud800", {"\udfff": 1}),
    *(Text("a"), {Text("a"): 1}, OrderedDict(a=1), Level.LOW, Size.SMALL, Colour.RED),
    *(Decimal("NaN"), Decimal("Infinity"), Decimal(1), UUID(int=1), NOON.date(), NOON),
    NOON.replace(tzinfo=ZoneInfo("Europe/Berlin")),
    NOON.replace(tzinfo=timezone(timedelta(seconds=3601))),
    *(nested(17), nested(197), nested(201), containing_itself(), pydantic.SecretStr("1234")),
]


def _wrap_first_field(instance, *_):
    object.__setattr__(instance, "z", [getattr(instance, "z", None)])


def _init_in_lists(instance, **fields):
    for name in fields:
        object.__setattr__(instance, name, [fields[name]])


def _set_in_list(instance, name, value):
    object.__setattr__(instance, name, [value])


def _get_in_list(instance, name):
    found = object.__getattribute__(instance, name)
    return [found] if name == "z" else found


DATACLASS_CODE = [
    {"__post_init__": _wrap_first_field},
    {"__setattr__": _set_in_list},
    {"__getattribute__": _get_in_list},
    {"__eq__": lambda one, other: one.z == other.z},
    {"__next__": lambda _: 1},
]
MODEL_CODE = [
    {"model_post_init": _wrap_first_field},
    {"model_dump": lambda *_, **__: {}},
    {"model_validate_json": classmethod(lambda *_: 1)},
    {"__eq__": lambda one, other: one.z == other.z},
    {"extra": pydantic.computed_field(property(lambda _: 1), return_type=int)},
]
CONFIGS = [
    {"extra": "forbid"},
    {"extra": "allow"},
    {"frozen": True},
    {"strict": True},
    {"from_attributes": True, "populate_by_name": True},
    {"str_to_upper": True},
    {"str_max_length": 1},
    {"use_enum_values": True},
    {"validate_default": True},
    {"alias_generator": str.upper},
    {"str_strip_whitespace": True},
    {"ser_json_inf_nan": "strings"},
]
FIELD_OPTIONS = [
    {"alias": "other"},
    {"serialization_alias": "other"},
    {"exclude": True},
    {"frozen": True},
    {"description": "a field"},
]


class NearMisses:
    """Draws types. A value is not validated, and now and then a part of it is of another type."""

    def __init__(self, seed):
        self._random = random.Random(seed)
        self._numbers = itertools.count()

    def draw(self, depth=3, in_model=False):
        makers = [self._items, self._dict, self._optional, self._model, self._model]
        makers += [self._typed_dict, self._tagged]
        makers += [] if in_model and not self._rarely() else [self._dataclass] * 3
        if depth == 0 or (depth < 3 and self._random.random() < 0.5):
            declared, values = self._random.choice(LEAVES[:4] if self._often() else LEAVES)
            drawn = Generated(declared, lambda: self._random.choice(values))
        else:
            drawn = self._random.choice(makers)(depth - 1, in_model)
        return Generated(
            drawn.type, lambda: self._random.choice(STRAYS) if self._rarely() else drawn.make()
        )

    def _rarely(self):
        return self._random.random() < 0.06

    def _often(self):
        return self._random.random() < 0.3

    def _some(self, make):
        return [make() for _ in range(self._random.randrange(3))]

    def _items(self, depth, in_model):
        item = self.draw(depth, in_model)
        declared, kind = self._random.choice(
            [(list[item.type], list), (Sequence[item.type], list), (tuple[item.type, ...], tuple)]
        )
        return Generated(declared, lambda: kind(self._some(item.make)))

    def _dict(self, depth, in_model):
        item = self.draw(depth, in_model)
        declared = self._random.choice([dict, dict, Mapping])[str, item.type]
        return Generated(declared, lambda: dict(zip("zé", self._some(item.make), strict=False)))

    def _optional(self, depth, in_model):
        inner = self.draw(depth, in_model)
        return Generated(inner.type | None, lambda: None if self._often() else inner.make())

    def _fields(self, depth, in_model):
        return {name: self.draw(depth, in_model) for name in "zam"[: self._random.randint(1, 3)]}

    def _typed_dict(self, depth, in_model):
        fields = self._fields(depth, in_model)
        kind = TypedDict("Typed", {name: field.type for name, field in fields.items()})

        def make():
            made = {name: field.make() for name, field in fields.items() if not self._rarely()}
            return made | ({"more": self._random.choice(STRAYS)} if self._rarely() else {})

        return Generated(kind, make)

    def _tagged(self, depth, in_model):
        """Draws a union of two classes, whose tags now and then overlap."""
        overlaps = self._rarely()
        one, other = (
            self._member(tags, depth, in_model) for tags in ("a", "ab" if overlaps else "bc")
        )
        union = one.type | other.type
        if in_model and not overlaps:
            union = Annotated[union, pydantic.Field(discriminator="role")]
        return Generated(union, lambda: self._random.choice([one, other]).make())

    def _member(self, tags, depth, in_model):
        is_model = in_model or not self._often()
        name, field = self._random.choice("za"), self.draw(depth, is_model)
        role = Literal[*tags], tags[0]
        if is_model:
            kind = pydantic.create_model("Member", **{name: (field.type, ...)}, role=role)
        else:
            kind = dataclasses.make_dataclass("Member", [(name, field.type), ("role", *role)])

        def make():
            given = {"role": self._random.choice("abc")} if self._often() else {}
            return getattr(kind, "model_construct", kind)(**given, **{name: field.make()})

        return Generated(kind, make)

    def damaged(self, stored):
        """Returns a record as another version or a person may have written it."""
        if self._rarely():
            return self._random.choice([None, 1, 1.0, True, "a", "b", "1", 2**53 + 1, [], {}])
        if isinstance(stored, list):
            return [self.damaged(part) for part in stored]
        if not isinstance(stored, dict):
            return stored
        parts = {key: self.damaged(part) for key, part in stored.items() if not self._rarely()}
        return parts | ({"more": 1} if self._rarely() else {})

    def _dataclass(self, depth, in_model):
        fields = self._fields(depth, in_model)
        described = [(name, field.type) for name, field in fields.items()]
        options = {name: self._often() for name in ("frozen", "slots", "kw_only")}
        code = self._random.choice(DATACLASS_CODE) if self._rarely() else {}
        if code:
            options = {}
        elif self._rarely():
            counter = dataclasses.field(init=False, default_factory=self._numbers.__next__)
            described.append(("number", int, counter))
        kind = dataclasses.make_dataclass("Data", described, namespace=code, **options)
        if self._often():
            kind = dataclasses.make_dataclass("Heir", [], bases=(kind,), **options)
        if self._rarely():
            kind.__init__ = _init_in_lists
        subclass = type("Subclass", (kind,), {})

        def make():
            given = {name: field.make() for name, field in fields.items()}
            made = (subclass if self._rarely() else kind)(**given)
            if "number" in kind.__dataclass_fields__:  # so that a reader gets another one
                object.__setattr__(made, "number", -1)
            return made

        return Generated(kind, make)

    def _model(self, depth, _in_model):
        fields = self._fields(depth, in_model=True)
        namespace = {
            "__module__": __name__,
            "__annotations__": {name: field.type for name, field in fields.items()},
            "model_config": self._random.choice(CONFIGS) if self._often() else {},
            **{name: self._model_field(field) for name, field in fields.items()},
            **(self._random.choice(MODEL_CODE) if self._rarely() else {}),
        }
        kind = type("Model", (pydantic.BaseModel,), namespace)

        def make():
            given = {
                name: fields[name].make()
                for name, info in kind.model_fields.items()
                if info.is_required() or self._often()
            }
            made = kind.model_construct(**given)
            if self._rarely():
                self._random.choice(
                    [
                        lambda: vars(made).pop("z", None),
                        lambda: vars(made).update(unknown=1),
                        made.model_fields_set.clear,
                        lambda: object.__setattr__(made, "__pydantic_extra__", {"more": 1}),
                    ]
                )()
            return made

        return Generated(kind, make)

    def _model_field(self, field):
        options = dict(self._random.choice(FIELD_OPTIONS)) if self._rarely() else {}
        if self._often():
            default = self._random.choice([None, 0, field.make(), field.make()])
            is_factory = self._often()
            options |= {"default_factory": lambda: default} if is_factory else {"default": default}
        return pydantic.Field(**options)
