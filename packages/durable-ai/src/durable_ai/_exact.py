"""The exact form of a value: JSON from which the value is restored with the same types, without any
annotation.

A value that JSON has stands for itself. Any other is a list that begins with a tag, such as
`["tuple", [1, 2]]`.
"""

import json
import math
from base64 import b64decode, b64encode
from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Callable, Iterable, Mapping
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from enum import Enum
from fractions import Fraction
from functools import cache, partial
from ipaddress import IPv4Address, IPv6Address
from pathlib import Path, PurePosixPath, PureWindowsPath
from typing import Any, cast  # noqa: TID251 # a form is what `form_of` made
from uuid import UUID
from zoneinfo import ZoneInfo

from pydantic import AnyHttpUrl, AnyUrl, HttpUrl
from pydantic_core import TzInfo

from durable_ai._classes import (
    attributes_of,
    find_class,
    is_data,
    is_named_tuple,
    make_instance,
    name_of,
)

METADATA = "durable:exact"
"""The key under which a record holds what its plain form lacks.

Workers that do not know it use the plain form.
"""

_MAX_DEPTH = 50  # Each level of a value takes up to three levels of JSON, and the codec allows 200.
_MAX_BITS = 10_000  # the codec refuses integers of more than 4 300 digits

_COLLECTIONS: dict[str, type[Any]] = {kind.__name__: kind for kind in (list, tuple, set, frozenset)}
_MAPPINGS: dict[str, type[Any]] = {kind.__name__: kind for kind in (dict, OrderedDict, Counter)}
_FACTORIES: dict[str, type[Any]] = {
    kind.__name__: kind for kind in (list, set, dict, int, float, str)
}
_BINARY: dict[str, type[Any]] = {kind.__name__: kind for kind in (bytes, bytearray)}
_FROM_TEXT: dict[str, type[Any]] = {
    kind.__name__: kind
    for kind in (
        *(float, complex, Decimal, Fraction, UUID, IPv4Address, IPv6Address),
        *(type(Path()), PurePosixPath, PureWindowsPath, AnyUrl, AnyHttpUrl, HttpUrl),
    )
}
_MOMENTS: dict[str, type[datetime | time]] = {"datetime": datetime, "time": time}


class NoExactForm(Exception):
    """The value, or a part of it, is not data: a connection, a function, a secret, something that
    contains itself.
    """


class Forms:
    """Converts values to their exact forms and back.

    A subclass can add forms for the types of a framework.
    """

    def __init__(self) -> None:
        # Cached, because searching for a class that is no module attribute takes milliseconds.
        self._find_class = cache(find_class)

    def form_of(self, value: Any, depth: int = _MAX_DEPTH) -> Any:
        """Returns the exact form of a value. Raises: `NoExactForm`."""
        if depth == 0:
            raise NoExactForm("a value that is nested too deeply, or contains itself")
        if is_scalar(value):
            return value

        def form_of_part(part: object) -> Any:
            return self.form_of(part, depth - 1)

        for convert in (_form_of_simple, _form_of_container, _form_of_instance):
            if (form := convert(value, form_of_part)) is not None:
                return form
        return self.form_of_other(value, form_of_part)

    def form_of_other(self, value: object, form_of_part: Callable[[object], Any]) -> list[Any]:
        """Returns the form of a value of an unknown type."""
        raise NoExactForm(f"a value of type {name_of(type(value))}")

    def value_of(self, form: Any) -> Any:
        """Returns a new value that equals the one that had this form. Raises: `UnknownClass`."""
        match form:
            case [str(tag), items] if tag in _COLLECTIONS:
                return _COLLECTIONS[tag](map(self.value_of, items))
            case [str(tag), pairs] if tag in _MAPPINGS:
                return _MAPPINGS[tag](self._dict_of(pairs))
            case ["defaultdict", str(factory), pairs]:
                return defaultdict(_FACTORIES[factory], self._dict_of(pairs))
            case ["deque", items, maxlen]:
                return deque(map(self.value_of, items), maxlen)
            case ["enum", str(name), value]:
                return self._member_of(name, value)
            case ["namedtuple", str(name), items]:
                return cast(Any, tuple).__new__(self._find_class(name), map(self.value_of, items))
            case ["object", str(name), pairs]:
                return make_instance(self._find_class(name), self._dict_of(pairs))
            case [str(tag), str(text), zone, fold] if tag in _MOMENTS:
                return (
                    _MOMENTS[tag].fromisoformat(text).replace(tzinfo=self.value_of(zone), fold=fold)
                )
            case [str(tag), *parts]:
                return self.value_of_other(tag, parts)
            case _:
                return form

    def value_of_other(self, tag: str, parts: list[Any]) -> Any:
        """Returns the value of a form without nested forms, such as that of a date or of bytes."""
        if tag in _FROM_TEXT:
            return _FROM_TEXT[tag](*parts)
        if tag in _BINARY:
            return _BINARY[tag](b64decode(*parts))
        return _SIMPLE[tag](*parts)

    def _dict_of(self, pairs: list[list[Any]]) -> dict[Any, Any]:
        return {self.value_of(key): self.value_of(value) for key, value in pairs}

    def _member_of(self, name: str, value: Any) -> Enum:
        kind = self._find_class(name)
        if not issubclass(kind, Enum):
            raise TypeError(f"a record holds a member of {name}, which is not an enum")
        return kind(self.value_of(value))


def form_of(value: object) -> Any:
    """Returns the exact form of a value. Raises: `NoExactForm`."""
    return value if is_scalar(value) else Forms().form_of(value)


def value_of(form: object) -> Any:
    """Returns the value of an exact form. Raises: `UnknownClass`."""
    return form if is_scalar(form) else Forms().value_of(form)


def _fixed_zone(seconds: float, *name: str) -> timezone:
    return timezone(timedelta(seconds=seconds), *name)


_SIMPLE: dict[str, Callable[..., object]] = {
    "int": partial(int, base=16),
    "str": json.loads,
    "date": date.fromisoformat,
    "timedelta": timedelta,
    "timezone": _fixed_zone,
    "ZoneInfo": ZoneInfo,
    "TzInfo": TzInfo,
}


def is_scalar(value: object) -> bool:
    """Returns whether a value is a text, a number, a bool or `None` that every store can hold."""
    if type(value) is str:
        # The round trip fails for a lone surrogate, which no store can hold.
        return value.isascii() or value.encode(errors="replace").decode() == value
    if type(value) is int:
        return value.bit_length() < _MAX_BITS
    if type(value) is float:
        return math.isfinite(value)
    return value is None or type(value) is bool


def is_plain(value: Any, depth: int = 20) -> bool:
    """Returns whether the value survives a JSON round trip with the same types."""
    kind: object = type(value)  # pyright: ignore[reportUnknownVariableType]
    if kind is list:
        return depth > 0 and all(is_plain(part, depth - 1) for part in value)
    if kind is dict:
        return depth > 0 and all(
            type(key) is str and is_scalar(key) and is_plain(value[key], depth - 1) for key in value
        )
    return is_scalar(value)


def is_same_form(one: object, other: object) -> bool:
    """Returns whether two forms are the same. For `==`, `True` would be `1`."""
    return json.dumps(one) == json.dumps(other)


def _form_of_simple(value: Any, form_of: Callable[[object], Any]) -> list[Any] | None:
    kind = _type_of(value)
    tag = kind.__name__
    if _FROM_TEXT.get(tag) is kind:
        return [tag, str(value)]
    if _BINARY.get(tag) is kind:
        return [tag, b64encode(value).decode()]
    if _MOMENTS.get(tag) is kind:
        return [tag, value.replace(tzinfo=None).isoformat(), form_of(value.tzinfo), value.fold]
    arguments = _ARGUMENTS.get(kind)
    return None if arguments is None else [tag, *arguments(value)]


def _arguments_of_zone(zone: ZoneInfo) -> list[object]:
    if not zone.key:
        raise NoExactForm("a time zone that was read from a file")
    return [zone.key]


# For each type, the arguments from which its function in `_SIMPLE` rebuilds a value.
_ARGUMENTS: dict[type, Callable[[Any], Iterable[object]]] = {
    int: lambda number: [hex(number)],
    str: lambda text: [json.dumps(text)],
    date: lambda day: [day.isoformat()],
    timedelta: lambda duration: [duration.days, duration.seconds, duration.microseconds],
    timezone: lambda zone: [zone.utcoffset(None).total_seconds(), *zone.__getinitargs__()[1:]],
    ZoneInfo: _arguments_of_zone,
    TzInfo: lambda zone: [zone.utcoffset(None).total_seconds()],
}


def _form_of_container(value: Any, form_of: Callable[[object], Any]) -> list[Any] | None:
    kind = _type_of(value)
    tag = kind.__name__
    if kind in (set, frozenset):
        return [tag, sorted(map(form_of, value), key=json.dumps)]
    if kind in (list, tuple):
        return [tag, [form_of(item) for item in value]]
    if kind is deque:
        return [tag, [form_of(item) for item in value], value.maxlen]
    if _MAPPINGS.get(tag) is kind:
        return [tag, _pairs(value, form_of)]
    if kind is defaultdict and value.default_factory in _FACTORIES.values():
        return [tag, value.default_factory.__name__, _pairs(value, form_of)]
    return None


def _form_of_instance(value: Any, form_of: Callable[[object], Any]) -> list[Any] | None:
    kind = _type_of(value)
    if isinstance(value, Enum):
        return ["enum", name_of(kind), form_of(value.value)]
    if is_named_tuple(kind):
        return ["namedtuple", name_of(kind), [form_of(item) for item in value]]
    if is_data(kind):
        return ["object", name_of(kind), _pairs(attributes_of(value), form_of)]
    return None


def _pairs(mapping: Mapping[Any, object], form_of: Callable[[object], Any]) -> list[list[Any]]:
    return [[form_of(key), form_of(value)] for key, value in mapping.items()]


def _type_of(value: object) -> type:
    return type(value)
