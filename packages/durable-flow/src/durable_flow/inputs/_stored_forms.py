"""Turns an amount or a duration, as people enter it, into what its declared type reads.

    {"amount": 19.90, "grace": "90s"}  # from code: {"amount": "19.90", "grace": 90.0}

A wait tells its type, so `fitted` makes the stored form. Only the worker knows the type of an input
or a message. So such a value is stored as it is, with a note beside each part that a `Decimal` or a
`timedelta` could read. A value from code has no such notes. Tests: `test_typed_amounts.py`.
"""

import re
from collections.abc import Sequence
from contextlib import suppress
from datetime import timedelta

from durable_core import Store
from durable_core.codec import is_same_value
from durable_core.engines.values import is_dict, is_list, metadata_of, with_metadata
from durable_core.errors import NotEncodable
from durable_flow.inputs._durations import parse_duration
from durable_flow.inputs._lengths import SHORT
from durable_flow.runtime._interface.values import Shape, problems, split_type

_NUMBER_WITH_SEPARATORS = re.compile(r"[+-]?\d[\d.]*[,'\s][\d.,'\s]*\d")
_ANY = Shape(type="any")
_DEEPEST = 200  # levels: no deeper value can be stored


def typed_float(digits: str) -> object:
    """Returns a float with a note of its digits as they were entered, for a `Decimal` to read."""
    return with_metadata(float(digits), {"digits": digits})


def refuse_separators(typed: str) -> None:
    """Raises `ValueError` for a number such as `1,500`."""
    if len(typed) <= SHORT and _NUMBER_WITH_SEPARATORS.fullmatch(typed):
        raise ValueError(
            f"{typed[:80]!r} is ambiguous as a number: omit thousands separators, and write "
            "decimals with a point, as in 1500 or 1.5"
        ) from None


def shape_in(wait_type: str) -> Shape:
    """Returns the shape of a `Wait.type`, which takes anything if the type has none."""
    return split_type(wait_type)[1] or _ANY


def shape_of_field(wait_type: str, name: str) -> Shape:
    """Returns the shape of a field of the one class that a wait takes."""
    fields = [field for one in _members(shape_in(wait_type)) for field in one.get("fields", ())]
    return next((field["shape"] for field in fields if name in field["keys"]), _ANY)


def takes_duration(shape: Shape) -> bool:
    """Returns whether a text can only be meant as a duration."""
    members = [one for one in _members(shape) if one.get("type") != "null"]
    return [one.get("duration") for one in members] == [True]


def to_store(store: Store, typed: object, wait_type: str = "") -> object:
    """Returns what to store for a value that a person has entered.

    Raises: `ValueError` if a part is ambiguous.
    """
    value = fitted(typed, shape_in(wait_type))
    if wait_type:
        return value
    noted = _with_notes(typed, _DEEPEST)
    try:
        store.checkpointer.roundtrip(noted)
    except NotEncodable:  # a custom codec may not support the notes
        return value
    return noted


def _with_notes(typed: object, depth: int) -> object:
    """Attaches metadata to each int (its digits) and each duration string (its microseconds)."""
    if depth and is_dict(typed):
        fields = {name: _with_notes(part, depth - 1) for name, part in typed.items()}
        return with_metadata(fields, {}) if any(map(_has_notes, fields.values())) else fields
    if depth and is_list(typed):
        items = [_with_notes(item, depth - 1) for item in typed]
        return with_metadata(items, {}) if any(map(_has_notes, items)) else items
    # The text is no duration, or the number has more digits than can be stored.
    with suppress(ValueError):
        if type(typed) is int:
            return with_metadata(typed, {"digits": str(typed)})
        if type(typed) is str:
            length = parse_duration(typed) // timedelta(microseconds=1)
            return with_metadata(typed, {"microseconds": length})
    return typed


def _has_notes(part: object) -> bool:
    return type(part) not in (dict, list, str, int, float, bool, type(None))


def fitted(typed: object, shape: Shape, depth: int = _DEEPEST) -> object:
    """Converts the amounts and durations in an entered value to the stored form of `shape`.

    The result has no notes.

    Raises: `ValueError` for an ambiguous amount or duration. Other faults are left to `answer`.
    """
    if not (is_dict(typed) or is_list(typed)):
        return _fitted_scalar(typed, shape)
    if not depth:
        return typed
    if shape.get("type") == "union":
        return _fitted_to_union(typed, shape, depth)
    parts = shape.get("parts", [])
    each = parts[0] if shape.get("type") in ("list", "dict") and parts else _ANY
    if is_dict(typed):
        fields = {key: one["shape"] for one in shape.get("fields", ()) for key in one["keys"]}
        return {
            name: fitted(part, fields.get(str(name), each), depth - 1)
            for name, part in typed.items()
        }
    places = dict(enumerate(parts)) if shape.get("type") == "tuple" else {}
    return [fitted(item, places.get(index, each), depth - 1) for index, item in enumerate(typed)]


def _fitted_to_union(typed: object, shape: Shape, depth: int) -> object:
    """Converts a dict or a list only if all the members that would take it agree."""
    kinds = ("class", "dict", "any") if is_dict(typed) else ("list", "tuple", "any")
    members = [one for one in _members(shape) if one.get("type") in kinds]
    if len(members) == 1:
        return fitted(typed, members[0], depth)
    readings: list[object] = []
    for member in members:
        with suppress(ValueError):
            if not problems(member, reading := fitted(typed, member, depth)):
                readings.append(reading)
    if readings and all(is_same_value(one, readings[0]) for one in readings):
        return readings[0]
    return fitted(typed, _ANY, depth)


def _fitted_scalar(typed: object, shape: Shape) -> object:
    # `float` drops the note that `typed_float` has attached.
    value = float(typed) if isinstance(typed, float) else typed
    members = [one for one in _members(shape) if one.get("type") != "null"]
    others = [one for one in members if one.get("type") != "decimal"]
    if any(not problems(one, value) for one in others):
        return value
    if len(others) < len(members) and type(value) in (int, float):
        return metadata_of(typed).get("digits", str(value))
    if isinstance(value, str) and takes_duration(shape):
        return parse_duration(value).total_seconds()
    if isinstance(value, str) and not others:
        refuse_separators(value.strip())
    return value


def _members(shape: Shape) -> Sequence[Shape]:
    return shape.get("parts", ()) if shape.get("type") == "union" else [shape]
