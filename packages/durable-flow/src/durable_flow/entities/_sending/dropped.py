"""Looks for a field among the classes that an entity declares."""

from collections.abc import Collection, Iterable
from contextlib import suppress
from typing import get_args

from durable_core.engines.values import (
    class_of,
    field_types,
    is_alias,
    origin_of,
    pydantic_fields,
    unwrap,
    written_annotations,
)
from durable_flow.runtime._interface.values import attributes_by_key, closest


def has_key(kind: type, name: str) -> bool:
    """Returns whether a class stores a field under this name."""
    return name in (attributes_by_key(kind) or ())


def corrected(name: str, classes: Iterable[type]) -> str | None:
    """Returns the field of one of these classes for which a name may be a typo."""
    known = [str(key) for kind in classes for key in attributes_by_key(kind) or ()]
    return closest(name, known)


def find_typo(names: Iterable[str], classes: Collection[type]) -> tuple[str, str] | None:
    """Returns a name that is no field of these classes but close to one, and that field."""
    for name in names:
        if (meant := corrected(name, classes)) is not None and meant != name:
            return name, meant
    return None


def annotations_in(declared: object) -> list[object]:
    """Returns an annotation and all that lie inside it, also those of fields."""
    found = [declared]
    for annotation in found:  # the loop appends to this list
        inner = [*get_args(annotation)]
        inner.append(getattr(annotation, "__supertype__", None))  # the base type of a `NewType`
        if is_alias(annotation):
            inner.append(unwrap(origin_of(annotation)))
        # Without its arguments, because a generic class may contain itself with ever longer ones.
        inner += field_annotations(origin_of(annotation)).values()
        found += [one for one in inner if one not in found]
    return found


def field_annotations(annotation: object) -> dict[str, object]:
    """Returns the annotations in a class and its bases. One that fails hides no other."""
    kind = class_of(annotation)
    if fields := pydantic_fields(kind):
        return {name: field.annotation for name, field in fields.items()}
    found: dict[str, object] = {}
    for base in kind.__mro__:
        for name in written_annotations(base):
            with suppress(Exception):  # the parser reports it, if it is that of a stored field
                found |= field_types(annotation, [name])
    return found
