"""Seeded random types, nested in any way, and values of them: pydantic models, dataclasses, msgspec
structs and plain types.
"""

import dataclasses
import enum
import itertools
import random
from collections.abc import Callable
from datetime import UTC, date, datetime, time, timedelta, timezone
from decimal import Decimal
from typing import Literal, NamedTuple
from uuid import UUID
from zoneinfo import ZoneInfo

import msgspec
import pydantic
from typing_extensions import TypeAliasType, TypedDict

ZONES = [
    UTC,
    timezone(timedelta(hours=-3)),
    ZoneInfo("Europe/Berlin"),
    ZoneInfo("Europe/London"),
    ZoneInfo("America/New_York"),
]
# Winter, summer, an hour that Berlin skips and one that it has twice
CLOCKS = [
    datetime(2027, 1, 5, 9),
    datetime(2027, 7, 5, 9, 0, 0, 7),
    datetime(2027, 3, 28, 2, 30),
    datetime(2027, 10, 31, 2, 30),
]
WORDS = ["rail", "air", "barge", "", "Ünï", "a b", "10", "9"]


class Colour(enum.Enum):
    RED = "red"
    BLUE = "blue"


class Generated(NamedTuple):
    """A type, and a function that makes a value of it."""

    type: object
    make: Callable[[], object]


def fingerprint(value):
    """Everything that a program can see of a value, as nested tuples.

    It uses nothing of the library.
    """
    kind = type(value)
    if isinstance(value, pydantic.BaseModel):
        return kind, sorted(value.model_fields_set), fingerprint(dict(value))
    if isinstance(value, msgspec.Struct):
        return kind, fingerprint(msgspec.structs.asdict(value))
    if dataclasses.is_dataclass(value):
        return kind, fingerprint(
            {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}
        )
    if isinstance(value, dict):
        return kind, [(key, fingerprint(part)) for key, part in value.items()]
    if isinstance(value, (set, frozenset)):
        return kind, sorted(map(fingerprint, value), key=repr)
    if isinstance(value, (list, tuple)):
        return kind, [fingerprint(item) for item in value]
    if isinstance(value, (datetime, time)):
        return kind, value.isoformat(), getattr(value.tzinfo, "key", None)
    return kind, value.get_secret_value() if isinstance(value, pydantic.SecretStr) else repr(value)


class Types:
    """Draws types.

    With `hazards`, some classes do not read what they write; `has_hazard` says whether one was
    drawn.
    """

    def __init__(self, seed, *, hazards=False):
        self._random, self._hazards = random.Random(seed), hazards
        self._numbers = itertools.count()
        self.has_hazard = False

    def draw(self, depth=3, inside=""):
        """`inside` is the library that writes the value, if any: each has types that it cannot
        hold.
        """
        if depth == 0 or self._random.random() < 0.15:
            return self._leaf(inside)
        makers = [
            self._list,
            self._dict,
            self._tuple,
            self._optional,
            self._dataclass,
            self._dataclass,
            self._typed_dict,
        ]
        makers += [self._tagged_union] if inside != "msgspec" else []
        makers += [self._model] * 3 if inside != "msgspec" else []
        makers += [self._struct] * 2 if inside != "pydantic" else []
        makers += [self._set] if inside else [self._alias, self._named_tuple]
        if self._hazards and self._random.random() < 0.3:
            self.has_hazard = True
            return self._hazard(inside)
        return self._random.choice(makers)(depth - 1, inside)

    def _name(self, word):
        return f"{word}{next(self._numbers)}"

    def _leaf(self, inside):
        choice = self._random.choice
        leaves = [
            Generated(int, lambda: choice([0, -1, 7, 2**60])),
            Generated(float, lambda: choice([0.1, 2.0, -1e300])),
            Generated(str, lambda: choice(WORDS)),
            Generated(bool, lambda: choice([True, False])),
            Generated(date, lambda: choice(CLOCKS).date()),
            Generated(time, lambda: choice(CLOCKS).time()),
            Generated(timedelta, lambda: timedelta(seconds=choice([0, 90, -0.5, 86400 * 400]))),
            Generated(Decimal, lambda: Decimal(choice(["12.50", "0", "-1E+3"]))),
            Generated(UUID, lambda: UUID(int=self._random.getrandbits(128))),
            Generated(Colour, lambda: choice(list(Colour))),
            Generated(Literal["a", 1], lambda: choice(["a", 1])),
            *[
                Generated(
                    datetime,
                    lambda: choice(CLOCKS).replace(tzinfo=choice(ZONES), fold=choice([0, 1])),
                )
            ]
            * 4,
        ]
        if inside:
            leaves.append(Generated(bytes, lambda: choice([b"", b"abc"])))
        return choice(leaves)

    def _some(self, make):
        return [make() for _ in range(self._random.randrange(4))]

    def _list(self, depth, inside):
        item = self.draw(depth, inside)
        return Generated(list[item.type], lambda: self._some(item.make))

    def _set(self, _depth, inside):
        item, kind = self._leaf(inside), self._random.choice([set, frozenset])
        return Generated(kind[item.type], lambda: kind(self._some(item.make)))

    def _dict(self, depth, inside):
        item = self.draw(depth, inside)
        keys = [3, 1, 2, 10] if inside == "pydantic" and self._random.random() < 0.3 else WORDS
        return Generated(
            dict[type(keys[0]), item.type],
            lambda: {key: item.make() for key in self._random.sample(keys, 3)},
        )

    def _tuple(self, depth, inside):
        one, other = self.draw(depth, inside), self.draw(depth, inside)
        return Generated(tuple[one.type, other.type], lambda: (one.make(), other.make()))

    def _optional(self, depth, inside):
        inner = self.draw(depth, inside)
        return Generated(
            inner.type | None, lambda: inner.make() if self._random.random() < 0.8 else None
        )

    def _alias(self, depth, inside):
        inner = self.draw(depth, inside)
        return Generated(TypeAliasType(self._name("Alias"), inner.type), inner.make)

    def _fields(self, depth, inside):
        return {
            f"{word}_field": self.draw(depth, inside)
            for word in self._random.sample(["z", "a", "m"], self._random.randint(1, 3))
        }

    def _of_class(self, kind, fields):
        return Generated(
            kind, lambda: kind(**{name: field.make() for name, field in fields.items()})
        )

    def _typed_dict(self, depth, inside):
        fields = self._fields(depth, inside)
        return self._of_class(
            TypedDict(self._name("Typed"), {name: field.type for name, field in fields.items()}),
            fields,
        )

    def _named_tuple(self, depth, inside):
        fields = self._fields(depth, inside)
        return self._of_class(
            NamedTuple(self._name("Named"), [(name, field.type) for name, field in fields.items()]),
            fields,
        )

    def _dataclass(self, depth, inside, tag=()):
        fields = self._fields(depth, inside)
        options = {name: self._random.random() < 0.5 for name in ("frozen", "slots", "eq")}
        described = [*((name, field.type) for name, field in fields.items()), *tag]
        return self._of_class(
            dataclasses.make_dataclass(self._name("Data"), described, **options), fields
        )

    def _tagged_union(self, depth, inside):
        members = [
            self._dataclass(depth, inside, [("kind", Literal[tag], tag)])
            for tag in ("one", "other")
        ]
        return Generated(
            members[0].type | members[1].type, lambda: self._random.choice(members).make()
        )

    def _struct(self, depth, _inside):
        fields = self._fields(depth, "msgspec")
        options = {
            name: self._random.random() < 0.3
            for name in ("frozen", "array_like", "tag", "forbid_unknown_fields")
        }
        described = [(name, field.type) for name, field in fields.items()]
        rename = self._random.choice([None, "camel"])
        return self._of_class(
            msgspec.defstruct(self._name("Struct"), described, rename=rename, **options), fields
        )

    def _model(self, depth, _inside):
        fields, described, inputs = self._fields(depth, "pydantic"), {}, {}
        for name, field in fields.items():
            alias = self._random.choice(
                [None, None, "alias", "validation_alias", "serialization_alias"]
            )
            options = {} if alias is None else {alias: name.upper()}
            inputs[name] = name.upper() if alias in ("alias", "validation_alias") else name
            if self._random.random() < 0.5:
                options["default_factory"] = field.make
            described[name] = (field.type, pydantic.Field(**options))
        config = pydantic.ConfigDict(
            extra=self._random.choice(["ignore", "forbid", "allow"]),
            frozen=self._random.random() < 0.3,
        )
        kind = pydantic.create_model(self._name("Model"), __config__=config, **described)

        def make():
            given = [
                name
                for name, info in kind.model_fields.items()
                if info.is_required() or self._random.random() < 0.5
            ]
            return kind(**{inputs[name]: fields[name].make() for name in given})

        return Generated(kind, make)

    def _hazard(self, inside):
        """A class that does not come back as it is: no value of it may reach a body."""
        hazards = [self._taxed] if inside == "pydantic" else [self._taxed, self._generated_id]
        hazards += (
            []
            if inside == "msgspec"
            else [self._converting, self._untagged, self._secret, self._subclass]
        )
        return self._random.choice(hazards)()

    def _taxed(self):
        def add_tax(invoice):
            invoice.total += 20

        kind = dataclasses.make_dataclass(
            self._name("Taxed"), [("total", int)], namespace={"__post_init__": add_tax}
        )
        return Generated(kind, lambda: kind(100))

    def _generated_id(self):
        number = dataclasses.field(init=False, default_factory=itertools.count().__next__)
        kind = dataclasses.make_dataclass(self._name("Ticket"), [("number", int, number)])
        return Generated(kind, kind)

    def _converting(self):
        in_cents = pydantic.field_validator("amount")(lambda euros: euros * 100)
        kind = pydantic.create_model(
            self._name("Payment"), amount=(int, ...), __validators__={"in_cents": in_cents}
        )
        return Generated(kind, lambda: kind(amount=5))

    def _untagged(self):
        approved, rejected = (
            pydantic.create_model(self._name(word), note=(str, ...))
            for word in ("Approved", "Rejected")
        )
        kind = pydantic.create_model(self._name("Assessment"), verdict=(approved | rejected, ...))
        return Generated(kind, lambda: kind(verdict=rejected(note="no income")))

    def _secret(self):
        kind = pydantic.create_model(
            self._name("Account"), codes=(list[pydantic.SecretStr] | None, ...)
        )
        return Generated(kind, lambda: kind(codes=["1234"]))

    def _subclass(self):
        animal = pydantic.create_model(self._name("Animal"), name=(str, ...))
        dog = pydantic.create_model(self._name("Dog"), __base__=animal, breed=(str, ...))
        kind = pydantic.create_model(self._name("Home"), pet=(animal, ...))
        return Generated(kind, lambda: kind(pet=dog(name="Rex", breed="collie")))
