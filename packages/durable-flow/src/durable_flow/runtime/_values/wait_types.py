"""Writes and reads `Wait.type`, which says what values a wait accepts. [RUN-ANSWER-FIELDS]

`Wait.type` lists plain types and literal values, with `|` as separator. A type that has fields,
items or a format adds a `Shape` as a last alternative, in the form of a text: `str|"shape:{...}"`.
A client that knows no shapes sees one more literal value, and checks the rest as usual.
"""

import json
from enum import Enum
from types import NoneType
from typing import cast, get_args

from durable_core.codec import plain
from durable_core.engines.values import (
    OrNone,
    cached_by_annotation,
    declared_type,
    form_of,
    is_union,
    name_of,
    unwrap,
)
from durable_flow.runtime._values.shapes import Shape, TooManyParts, is_closed_enum, shape_of

_SHAPE = "shape:"
_DEEPEST = 4  # how many levels of nested classes a shape describes at most
_LONGEST = 8_000  # the most characters of a shape, which is stored with each waiting workflow
_MOST_PARTS = _LONGEST // 8  # a part has at least the 14 characters of {"type":"any"}
_PLAIN_TYPES = ("str", "int", "float", "bool", "list", "dict")


def type_stored(parse: object) -> str:
    """Returns the `Wait.type` of the stored values that a parser accepts; empty if unknown."""
    declared = declared_type(parse)
    if declared is None:
        return ""
    return _type(declared, isinstance(parse, OrNone))


@cached_by_annotation
def _type(declared: object, is_optional: bool) -> str:
    plain_types = "" if is_optional else _plain_types(declared)
    for depth in range(_DEEPEST, 0, -1):
        try:
            shape = shape_of(declared, depth, _MOST_PARTS)
        except TooManyParts:
            continue
        if is_optional:
            shape = Shape(type="union", parts=[shape, Shape(type="null")])
        if _takes_anything(shape) or (plain_types and not _has_details(shape)):
            break
        if len(text := json.dumps(shape, ensure_ascii=False, separators=(",", ":"))) <= _LONGEST:
            return f"{plain_types}|{as_choice(_SHAPE + text)}"
    return plain_types


def _takes_anything(shape: Shape) -> bool:
    return shape.get("type") == "any" or (
        shape.get("type") == "union" and any(map(_takes_anything, shape.get("parts", ())))
    )


def _has_details(shape: Shape) -> bool:
    """Returns whether a shape says more than the plain types do."""
    kind, parts = shape.get("type"), shape.get("parts", ())
    if kind == "union":
        return any(map(_has_details, parts))
    if kind in ("list", "dict"):
        return "keys" in shape or not all(map(_takes_anything, parts))
    return "duration" in shape or kind not in (*_PLAIN_TYPES, "null", "choice")


def _plain_types(declared: object) -> str:
    stored, annotation = form_of(declared).stored, unwrap(declared)
    if stored is NoneType:
        return as_choice(None)
    if is_union(stored):
        return (
            "|".join(types)
            if all(types := [_plain_types(part) for part in get_args(stored)])
            else ""
        )
    if isinstance(annotation, type) and issubclass(annotation, Enum) and is_closed_enum(annotation):
        return "|".join(map(as_choice, annotation))
    name = name_of(stored)
    return name if name in _PLAIN_TYPES else "|".join(map(as_choice, get_args(stored)))


def as_choice(value: object) -> str:
    """Returns a literal value in the form that it has in `Wait.type`."""
    # With compact separators, spaces occur only inside strings, where they can be escaped.
    text = json.dumps(plain(value), ensure_ascii=False, separators=(",", ":"), sort_keys=True)
    return text.replace(" ", r"\u0020").replace("|", r"\u007c")


def split_type(wait_type: str) -> tuple[str, Shape | None]:
    """Returns the plain types and values of a `Wait.type`, and the shape, if any."""
    plain_types, bar, last = wait_type.rpartition("|")
    if not (bar and last.startswith(f'"{_SHAPE}{{\\"type\\":')):
        return wait_type, None
    # The cast holds because `_type` wrote this text.
    return plain_types, cast("Shape", json.loads(json.loads(last).removeprefix(_SHAPE)))
