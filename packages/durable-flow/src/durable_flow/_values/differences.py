"""Tells a repeated input from a different one, after both are parsed by their declared types."""

from collections.abc import Callable, Iterator, Mapping, Set
from dataclasses import Field
from datetime import datetime, timezone
from typing import cast

from durable_core.engines.values import Path, fields_of
from durable_flow._values.parts import SEQUENCES, is_instance, parts_of
from durable_flow.runtime._interface.values import stored_keys

type Read = Callable[[], Mapping[str, object]]
"""Parses a stored input anew, and returns its values by name."""


def find_difference(read_kept: Read, read_given: Read) -> str | None:
    """Returns the path of a part in which two inputs differ, or `None`. The path has no values.

    What may differ in a redelivery is left out: a dict, a field with `compare=False`, and a part
    that each read makes up, as a default factory does for a field that the record lacks.
    """
    kept, given = read_kept(), read_given()
    if not (differences := list(_differences(kept, given))):
        return None
    made_up = {*_differences(given, read_given()), *_differences(kept, read_kept())}
    return next((path for path in differences if path not in made_up), None)


def _differences(kept: Mapping[str, object], given: Mapping[str, object]) -> Iterator[str]:
    pairs = [(Path(None, name), kept[name], given[name]) for name in given if name in kept]
    seen: set[tuple[int, int]] = set()
    # The loop appends to `pairs`, which also keeps the objects alive, so no `id` is reused.
    for path, one, other in pairs:
        ids = id(one), id(other)
        if one is other or ids in seen:
            continue
        seen.add(ids)
        inner = _pairs_to_compare(path, one, other)
        if inner is None:
            yield str(path)
        else:
            pairs += inner


def _pairs_to_compare(
    path: Path, one: object, other: object
) -> list[tuple[Path, object, object]] | None:
    """Returns the pairs of parts that are left to compare, or `None` if the values differ."""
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
    return [] if _is_equal(one, other) else None


def _is_equal(one: object, other: object) -> bool:
    """Compares like `==`, but a NaN equals a NaN, and aware times are compared as instants."""
    if isinstance(one, datetime) and isinstance(other, datetime):
        return _with_fixed_offset(one) == _with_fixed_offset(other)
    return one == other or (one != one and other != other)


def _with_fixed_offset(moment: datetime) -> datetime:
    """Replaces a time's zone with its UTC offset, so that `==` compares the instant.

    In the hour that occurs twice when daylight saving time ends, `==` ignores `fold`, and finds no
    time of another zone equal.
    """
    offset = moment.utcoffset()
    return moment if offset is None else moment.replace(tzinfo=timezone(offset))


def _is_dict(value: object) -> bool:
    return isinstance(value, Mapping)


def _compared_fields(kind: type[object]) -> list[str]:
    fields: Mapping[str, Field[object]] = getattr(kind, "__dataclass_fields__", {})
    ignored = {name for name, field in fields.items() if not field.compare}
    return [name for name in stored_keys(kind) if name not in ignored]


def _lacks_equality(value: object) -> bool:
    """Returns whether a value is compared by identity, so that two reads of it never are equal."""
    if isinstance(value, Set):
        return any(map(_lacks_equality, cast("Set[object]", value)))
    return is_instance(value) and type(value).__eq__ is object.__eq__
