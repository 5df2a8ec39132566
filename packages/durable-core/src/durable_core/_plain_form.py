"""The plain form of a value: what JSON has, and nothing else. `durable_core.parsing` makes the value again."""

import dataclasses
import math
import re
import sys
from datetime import date, datetime, time, timedelta
from enum import Enum
from types import CoroutineType
from typing import TYPE_CHECKING, TypeGuard, cast

from durable_core.errors import INSTEAD, NotEncodable, shortened

if TYPE_CHECKING:
    from pydantic import BaseModel

MAX_DEPTH = 200
MAX_DIGITS = 4_300  # what Python reads back, unless it is told otherwise
_HALF_CHARACTER = re.compile("[\ud800-\udfff]")  # lone surrogates, which UTF-8 cannot encode
_FIRST_TOO_LONG = 10**MAX_DIGITS


def plain(value: object) -> object:
    """Returns the plain form of a value: a copy. Raises: `NotEncodable`, naming the part that has none."""
    try:
        return _plain(value, MAX_DEPTH)
    except NotEncodable as refused:
        path = path_of(refused)
        path = path if len(path) <= 200 else f"{path[:100]}...{path[-97:]}"
        raise NotEncodable(f"the value{path} {refused}") from None


def _plain(value: object, depth: int) -> object:
    if type(value) is str and not value.isascii() and _HALF_CHARACTER.search(value):
        raise NotEncodable(f"is text with a lone surrogate: {shortened(value, 80)}")
    if type(value) is int and abs(value) >= _FIRST_TOO_LONG:
        raise NotEncodable(f"is an integer of more than {MAX_DIGITS} digits")
    if type(value) is float and not math.isfinite(value):
        raise NotEncodable(f"is {value}, which JSON does not have")
    if value is None or type(value) in (str, int, float, bool):
        return value
    if depth == 0:
        raise NotEncodable(f"is nested deeper than {MAX_DEPTH} levels, or contains itself")
    name: object = None
    try:
        if is_dict(value):
            made: dict[str, object] = {}
            for name, part in value.items():
                if type(name) is not str:
                    raise NotEncodable(f"has a key of type {type(name).__qualname__}, and keys must be str")
                if not name.isascii():
                    _plain(name, 0)
                made[name] = _plain(part, depth - 1)
            return made
        if is_list(value):
            parts: list[object] = []
            for part in value:
                name = len(parts)
                parts.append(_plain(part, depth - 1))
            return parts
    except NotEncodable as refused:
        came_up_in(name, refused)
        raise
    return _plain(_form(value), depth)


def _form(value: object) -> object:
    """Returns what stands for a value that JSON does not have. Its parts may have to be turned into their plain form too."""
    kind = type(value)
    if isinstance(value, Enum):
        return cast("object", value.value)
    if isinstance(value, datetime) and value.utcoffset() is None:
        raise NotEncodable(f"is {value!r}, which has no time zone, so its meaning depends on the machine: use datetime.now(UTC)")
    if isinstance(value, (date, time)):
        return value.isoformat()
    if isinstance(value, timedelta):
        return value.total_seconds()
    if is_model(kind):
        return cast("BaseModel", value).model_dump(mode="json", by_alias=True)
    if hasattr(kind, "__struct_fields__"):
        return cast("object", sys.modules["msgspec"].to_builtins(value))
    if dataclasses.is_dataclass(kind):
        return {name: getattr(value, name) for name in sorted(field.name for field in dataclasses.fields(kind) if field.init)}
    if is_stored_as_text(kind):
        return str(value)
    name = kind.__qualname__ if kind.__module__ == "builtins" else f"{kind.__module__}.{kind.__qualname__}"
    hint = "is an `await` missing?" if kind is CoroutineType else INSTEAD
    raise NotEncodable(f"is of type {name}, which has no form in JSON: {hint}")


def came_up_in(part: object, error: Exception) -> None:
    """Notes on an error in which part of a value it came up."""
    vars(error)["durable_path"] = f"[{part!r}]{path_of(error)}"


def path_of(error: Exception) -> str:
    """Returns where in a value an error came up."""
    return str(vars(error).get("durable_path", ""))


def is_model(kind: type[object]) -> bool:
    """Says whether it is a pydantic model, without importing pydantic."""
    return hasattr(kind, "__pydantic_validator__") and hasattr(kind, "model_validate")


def is_stored_as_text(kind: type[object]) -> bool:
    """Says whether it is Decimal or UUID, without importing them."""
    return (kind.__module__, kind.__name__) in (("decimal", "Decimal"), ("uuid", "UUID"))


def is_named_tuple(kind: type[object]) -> bool:
    """Says whether it is a named tuple, which is stored as a list."""
    return kind.__bases__ == (tuple,) and isinstance(getattr(kind, "_fields", None), tuple)


def is_dict(value: object) -> TypeGuard[dict[object, object]]:
    """Says whether it is a dict and no subclass."""
    return type(value) is dict


def is_list(value: object) -> TypeGuard[list[object] | tuple[object, ...]]:
    """Lists, tuples and named tuples; any other subclass may mean something else."""
    return type(value) in (list, tuple) or is_named_tuple(type(value))
