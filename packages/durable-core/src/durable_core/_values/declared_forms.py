"""The stored forms of sets, bytes, paths, and dicts with int or UUID keys.

Clauses: [RUN-VALUE-DECLARED]

A codec refuses these values, because only a declared type brings the values back. So whoever knows
the type converts the values first: `declared`.

| Value | Stored form |
| --- | --- |
| set, frozenset | a sorted list |
| bytes | `{"base64": "aGk="}`, so that no text is taken for bytes, and no bytes for text |
| path | its text |
| int or UUID key | its text |
"""

import binascii
import json
import re
import sys
from collections.abc import Callable, Mapping, MutableMapping, MutableSet, Set
from typing import cast, get_args

from durable_core._values import hints

BASE64 = "base64"
SETS: Mapping[object, Callable[[list[object]], object]] = {
    set: set,
    frozenset: frozenset,
    Set: set,
    MutableSet: set,
}
"""For each set annotation, the function that builds its value from a list."""
DICTS: frozenset[object] = frozenset({dict, Mapping, MutableMapping})

_INTEGER = re.compile("0|-?[1-9][0-9]*")


def is_path_class(kind: type[object]) -> bool:
    """Returns whether a class is a path class of `pathlib`, without importing `pathlib`."""
    return issubclass(kind, getattr(sys.modules.get("pathlib"), "PurePath", ()))


def key_class_of(kind: type[object]) -> type[object] | None:
    """Returns `int` or `UUID` if a class is one of them or extends it, and else `None`."""
    if issubclass(kind, int):
        return None if kind is bool else int
    uuid: type[object] | None = getattr(sys.modules.get("uuid"), "UUID", None)
    return uuid if uuid is not None and issubclass(kind, uuid) else None


def declared_keys(annotation: object) -> type[object] | None:
    """Returns `int` or `UUID` if an unwrapped annotation is a dict with such keys."""
    arguments = get_args(annotation)
    if not arguments or hints.origin_of(annotation) not in DICTS:
        return None
    kind = hints.class_of(hints.unwrap(arguments[0]))
    return kind if key_class_of(kind) is kind else None


def has_declared_form(annotation: object) -> bool:
    """Returns whether an unwrapped annotation is a set, bytes, a path, or has int or UUID keys."""
    kind = hints.class_of(annotation)
    is_such_class = kind is bytes or kind in SETS or is_path_class(kind)
    return is_such_class or declared_keys(annotation) is not None


class UnsortedSet(list[object]):
    """The items of a set, which are to be sorted by `rank_in_set` once they are in plain form."""


def rank_in_set(item: object) -> tuple[float, str]:
    """Returns the sort key of the plain form of an item, which is the same in every process."""
    if isinstance(item, (int, float)):
        return item, ""
    return 0, json.dumps(item, ensure_ascii=False, sort_keys=True)


def write_bytes(value: bytes) -> dict[str, str]:
    """Returns the stored form of bytes."""
    return {BASE64: binascii.b2a_base64(value, newline=False).decode()}


def read_base64(text: str) -> bytes:
    """Returns the bytes of a text. Raises: `ValueError`."""
    return binascii.a2b_base64(text, strict_mode=True)


def write_key(key: object) -> str:
    """Returns the text of an int or a UUID."""
    return int.__repr__(key) if isinstance(key, int) else str(key)


def read_key(kind: type[object], text: object) -> object:
    """Returns the int or the UUID of a stored key. Raises: `ValueError`."""
    if not isinstance(text, str) or (kind is int and not _INTEGER.fullmatch(text)):
        raise ValueError("it is not the text of a key")
    # Both `int` and `UUID` can be built from text.
    return cast("Callable[[str], object]", kind)(text)
