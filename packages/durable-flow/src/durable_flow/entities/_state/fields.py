"""Finds the fields by which a stored value differs from what a class makes of it."""

from collections.abc import Iterator, Sequence, Sized
from copy import deepcopy
from typing import cast

type Path = tuple[str | int, ...]


def _pairs_in(stored: object, understood: object) -> Iterator[tuple[str | int, object, object]]:
    """Yields the name or the index of each part that two values share, and both parts."""
    if isinstance(stored, dict) and isinstance(understood, dict):
        for name, part in cast("dict[str, object]", stored).items():
            if name in understood:
                yield name, part, cast("dict[str, object]", understood)[name]
    elif isinstance(stored, list) and isinstance(understood, list):
        both = zip(cast("list[object]", stored), cast("list[object]", understood), strict=False)
        for number, (part, other) in enumerate(both):
            yield number, part, other


def lost_fields(stored: object, understood: object) -> Iterator[Path]:
    """Yields the path of each field that is lost when a value is read and stored again."""
    shared = _pairs_in(stored, understood)
    if isinstance(stored, dict) and isinstance(understood, dict):
        yield from ((name,) for name in cast("dict[str, object]", stored) if name not in understood)
    for name, part, other in shared:
        if part != other:
            yield from ((name, *path) for path in lost_fields(part, other))


def differing_parts(first: object, second: object) -> Iterator[Path]:
    """Yields the path of each innermost part in which two stored values differ."""
    if first == second:
        return
    pairs = list(_pairs_in(first, second))
    # evaluated only if both are containers
    sizes = (len(cast("Sized", one)) for one in (first, second))
    if not pairs or any(size != len(pairs) for size in sizes):
        yield ()
    for name, part, other in pairs:
        yield from ((name, *path) for path in differing_parts(part, other))


def empty_dicts_in(stored: object) -> list[Path]:
    """Returns the path of each `{}` whose metadata says it is a dict, and not an empty class."""
    if not hasattr(stored, "note"):  # without metadata here, no inner part has any
        return []
    if getattr(stored, "note", {}).get("is_dict"):
        return [()]
    parts = _pairs_in(stored, stored)
    return sorted(
        ((name, *path) for name, part, _ in parts for path in empty_dicts_in(part)), key=repr
    )


def with_defaults(stored: object, understood: object) -> object:
    """Returns a stored value with the fields that its class has added in reading it."""
    if stored is None:
        return understood
    merged = deepcopy(stored)
    for *outer, name in lost_fields(understood, stored):
        _part_at(merged, outer)[name] = _part_at(understood, outer)[name]
    return merged


def without(stored: object, outer: Sequence[str | int], name: str | int) -> object:
    """Returns a copy of a stored value that lacks one field."""
    copied = deepcopy(stored)
    del _part_at(copied, outer)[name]
    return copied


def with_field(stored: object, outer: Path, name: str, value: object) -> object:
    """Returns a copy of a stored value in which one field has been set."""
    copied = deepcopy(stored)
    _part_at(copied, outer)[name] = value
    return copied


def _part_at(value: object, path: Sequence[str | int]) -> dict[str | int, object]:
    part = cast("dict[str | int, object]", value)  # or a list, where the path has an index
    return _part_at(part[path[0]], path[1:]) if path else part
