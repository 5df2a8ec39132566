"""Tells a repeated input from another one. Both are as their declared types have read them."""

from collections.abc import Mapping, Set
from dataclasses import Field
from typing import cast

from durable_core._flow.values import Path, fields_of, stored_keys
from durable_flow._values.parts import SEQUENCES, is_instance, parts_of


def find_difference(kept: Mapping[str, object], given: Mapping[str, object]) -> str | None:
    """Returns the path of a part that differs, among values by name. It holds none of their data.

    What may differ in a redelivery is left out: a dict, and a field with `compare=False`.
    """
    pairs = [(Path(None, name), kept[name], given[name]) for name in given if name in kept]
    seen: set[tuple[int, int]] = set()
    for path, one, other in pairs:  # which grows, and so keeps each id in use
        ids = id(one), id(other)
        if one is other or ids in seen:
            continue
        seen.add(ids)
        inner = _pairs_to_compare(path, one, other)
        if inner is None:
            return str(path)
        pairs += inner
    return None


def _pairs_to_compare(
    path: Path, one: object, other: object
) -> list[tuple[Path, object, object]] | None:
    """Returns the parts on which the answer depends, or `None` if the values differ."""
    kind = type(one)
    if _is_dict(one) and _is_dict(other):
        return []
    if fields_of(kind) is not None:
        if type(other) is not kind:
            return None
        return [
            (Path(path, name, kind), getattr(one, name, None), getattr(other, name, None))
            for name in _compared_fields(kind)
        ]
    if issubclass(kind, SEQUENCES) and type(other) is kind:
        items, other_items = parts_of(one), parts_of(other)
        if len(items) != len(other_items):
            return None
        return [(Path(path, place), item, other_items[place]) for place, item in items.items()]
    if _lacks_equality(one) and type(other) is kind:
        return []
    return [] if one == other else None


def _is_dict(value: object) -> bool:
    return isinstance(value, Mapping)


def _compared_fields(kind: type[object]) -> list[str]:
    fields: Mapping[str, Field[object]] = getattr(kind, "__dataclass_fields__", {})
    ignored = {name for name, field in fields.items() if not field.compare}
    return [name for name in stored_keys(kind) if name not in ignored]


def _lacks_equality(value: object) -> bool:
    """Returns whether `==` would find a difference between two reads of one record."""
    if isinstance(value, Set):
        return any(map(_lacks_equality, cast("Set[object]", value)))
    return is_instance(value) and type(value).__eq__ is object.__eq__
