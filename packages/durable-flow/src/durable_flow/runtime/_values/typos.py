"""Finds the keys of a stored value that its classes do not read, and the fields that were meant.

Nothing here parses or converts a value, because it runs for each message of an entity.
"""

import re
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import fields, is_dataclass
from functools import lru_cache
from typing import NamedTuple, cast

from durable_flow.runtime._values.known_keys import dropped_keys

type _Path = tuple[str | int, ...]

# The least similarity of a typo. "saets" reaches it for "seats", and "updated_at" does not for
# "created_at".
_ALIKE = 0.8
_STORED_AS_LIST = (list, tuple, set, frozenset, deque)


class Unknown(NamedTuple):
    """A dict in a value with keys that are no fields of the class which has read the dict.

    Attributes:
        read: The instance of that class.
        outer: The classes around it.
    """

    path: _Path
    read: object
    stored: Mapping[str, object]
    outer: tuple[type, ...]

    @property
    def kind(self) -> type:
        """The class that has read the dict."""
        return type(self.read)

    def dropped(self) -> list[str]:
        """Returns the unknown keys that no alias or validator reads either."""
        return dropped_keys(self.read, self.stored, self.outer)

    def meant_by(self, name: str) -> str | None:
        """Returns the field that the dict lacks, and for which a dropped key may be a typo."""
        spellings = _spellings_of_fields(self.kind)
        absent = [key for keys in spellings if keys.isdisjoint(self.stored) for key in sorted(keys)]
        return closest(name, absent)


def unknown_fields(
    stored: object, read: object, path: _Path = (), outer: tuple[type, ...] = ()
) -> Iterator[Unknown]:
    """Yields each dict with unknown keys, by walking a stored value beside its parsed form."""
    if getattr(type(read), "__pydantic_root_model__", False):
        outer = (*outer, type(read))
        read = vars(read)["root"]
    pairs: Iterable[tuple[tuple[str | int, object], object]] = ()
    if isinstance(stored, list) and isinstance(read, _STORED_AS_LIST):
        items = cast("list[object]", stored)
        pairs = zip(enumerate(items), cast("Iterable[object]", read), strict=False)
    elif isinstance(stored, dict):
        members = cast("dict[str, object]", stored)
        if (attributes := attributes_by_key(type(read))) is not None:
            if not members.keys() <= attributes.keys():
                yield Unknown(path, read, members, outer)
            outer = (*outer, type(read))
            known = (member for member in members.items() if member[0] in attributes)
            pairs = ((member, getattr(read, attributes[member[0]], None)) for member in known)
        elif isinstance(read, dict):
            parts = cast("dict[object, object]", read)
            if parts.keys() <= members.keys():
                # Match by key, because a `TypedDict` may drop or reorder keys.
                pairs = ((one, parts[one[0]]) for one in members.items() if one[0] in parts)
            else:  # the parser has converted the keys, as to numbers, so match by position
                pairs = zip(members.items(), parts.values(), strict=False)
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


attributes_by_key: Callable[[type], Mapping[object, str] | None] = lru_cache(_find_attributes)


def _spellings_of_fields(kind: type) -> list[set[str]]:
    """Returns, for each field, the keys that it is stored under or read from."""
    of_model = getattr(kind, "model_fields", {})
    found: list[set[str]] = []
    for key, attribute in (attributes_by_key(kind) or {}).items():
        alias = getattr(of_model.get(attribute), "validation_alias", None)
        choices: list[object] = getattr(alias, "choices", [alias])
        found.append({str(key), *(one for one in choices if isinstance(one, str))})
    return found


def closest(name: str, fields: Iterable[str]) -> str | None:
    """Returns the field for which a name may be a typo. "line2" is no typo for "line1"."""
    from difflib import get_close_matches  # imported here, since few programs need it

    numbers = re.findall(r"\d+", name)
    by_folded = {one.casefold(): one for one in fields if re.findall(r"\d+", one) == numbers}
    close = get_close_matches(name.casefold(), by_folded, n=1, cutoff=_ALIKE)
    return by_folded[close[0]] if close else None
