"""Finds the fields of a stored message that its classes do not read, and what they were meant as.

Nothing here parses or converts a message, because it runs for each one.
"""

from collections import deque
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import fields, is_dataclass
from functools import lru_cache
from typing import NamedTuple, cast, get_args, get_type_hints

from durable_core._flow.values import dropped_keys
from durable_flow._values.typos import closest
from durable_flow.entities._fields import Path

_STORED_AS_LIST = (list, tuple, set, frozenset, deque)


class Unknown(NamedTuple):
    """A dict in a message with keys that are no fields of the class which has read the dict.

    Attributes:
        read: The instance of that class.
        outer: The classes around it.
    """

    path: Path
    read: object
    stored: Mapping[str, object]
    outer: tuple[type, ...]

    @property
    def kind(self) -> type:
        """The class."""
        return type(self.read)

    def dropped(self) -> list[str]:
        """Returns those of the keys that no alias or validator reads either."""
        return dropped_keys(self.read, self.stored, self.outer)

    def meant_by(self, name: str) -> str | None:
        """Returns the field that the dict lacks, and for which a dropped key may be a typo."""
        spellings = _spellings_of_fields(self.kind)
        absent = [key for keys in spellings if keys.isdisjoint(self.stored) for key in sorted(keys)]
        return closest(name, absent)


def unknown_fields(
    stored: object, read: object, path: Path = (), outer: tuple[type, ...] = ()
) -> Iterator[Unknown]:
    """Walks a stored value beside what a parser has made of it."""
    if getattr(type(read), "__pydantic_root_model__", False):
        outer = (*outer, type(read))
        read = vars(read)["root"]
    pairs: Iterable[tuple[tuple[str | int, object], object]] = ()
    if isinstance(stored, list) and isinstance(read, _STORED_AS_LIST):
        items = cast("list[object]", stored)
        pairs = zip(enumerate(items), cast("Iterable[object]", read), strict=False)
    elif isinstance(stored, dict):
        members = cast("dict[str, object]", stored)
        if (attributes := _attributes_by_key(type(read))) is not None:
            if not members.keys() <= attributes.keys():
                yield Unknown(path, read, members, outer)
            outer = (*outer, type(read))
            known = (member for member in members.items() if member[0] in attributes)
            pairs = ((member, getattr(read, attributes[member[0]], None)) for member in known)
        elif isinstance(read, dict):  # whose keys may have become numbers
            pairs = zip(members.items(), cast("dict[object, object]", read).values(), strict=False)
    for (place, part), read_part in pairs:
        if read_part is not part and isinstance(part, (dict, list)):
            yield from unknown_fields(cast("object", part), read_part, (*path, place), outer)


def _find_attributes(kind: type) -> Mapping[object, str] | None:
    """Returns the fields of a class by the keys under which they are stored."""
    if hasattr(kind, "__struct_fields__"):
        stored = getattr(kind, "__struct_encode_fields__", ())
        return dict(zip(stored, getattr(kind, "__struct_fields__", ()), strict=True))
    if (of_model := getattr(kind, "model_fields", None)) is not None:
        return {field.serialization_alias or name: name for name, field in of_model.items()}
    return {field.name: field.name for field in fields(kind)} if is_dataclass(kind) else None


_attributes_by_key: Callable[[type], Mapping[object, str] | None] = lru_cache(_find_attributes)


def has_key(kind: type, name: str) -> bool:
    """Returns whether a class stores a field under this name."""
    return name in (_attributes_by_key(kind) or ())


def corrected(name: str, classes: Iterable[type]) -> str | None:
    """Returns the field of one of these classes for which a name may be a typo."""
    known = [str(key) for kind in classes for key in _attributes_by_key(kind) or ()]
    return closest(name, known)


def _spellings_of_fields(kind: type) -> list[set[str]]:
    """Returns, for each field, the keys that it is stored under or read from."""
    of_model = getattr(kind, "model_fields", {})
    found: list[set[str]] = []
    for key, attribute in (_attributes_by_key(kind) or {}).items():
        alias = getattr(of_model.get(attribute), "validation_alias", None)
        choices: list[object] = getattr(alias, "choices", [alias])
        found.append({str(key), *(one for one in choices if isinstance(one, str))})
    return found


def find_typo(names: Iterable[str], classes: Collection[type]) -> tuple[str, str] | None:
    """Returns a name that is no field of these classes but close to one, and that field."""
    for name in names:
        if (meant := corrected(name, classes)) is not None and meant != name:
            return name, meant
    return None


def annotations_in(declared: object) -> list[object]:
    """Returns an annotation and all that lie inside it, also those of fields."""
    found = [declared]
    for annotation in found:  # which grows
        inner = [*get_args(annotation), getattr(annotation, "__value__", None)]
        inner.append(getattr(annotation, "__supertype__", None))  # of a `NewType`
        if isinstance(annotation, type):
            with suppress(Exception):  # a name that cannot be evaluated is the parser's to report
                inner += get_type_hints(annotation).values()
        found += [one for one in inner if one not in found]
    return found
