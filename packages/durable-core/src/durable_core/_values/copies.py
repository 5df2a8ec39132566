"""Copies recorded values, so that a workflow cannot change the records that a pass has loaded.

    order = await run.awaiting("order", dict)
    order["items"].pop()  # must not change the record that the pass has loaded

Tests: `test_own_copies.py`.

[RUN-OWN-COPY] Each call gives the workflow a separate copy of the value: an input, an answer, a
    signal, a message, a checkpoint, or the result of a step or a child. Changing the copy changes
    no record and no other call's value, in the first pass, in a replay and in the cache. A value
    passed as a child's input, a reply or a default counts as it was when the call began.
"""

from copy import deepcopy
from typing import cast

from durable_core._values.classes import SCALARS
from durable_core._values.notes import Noted, NotedDict, NotedList, with_metadata

_DICTS: frozenset[object] = frozenset({dict, NotedDict})
_CONTAINERS = _DICTS | {list, NotedList}
# Limits the recursion, because a custom codec may decode to a value that contains itself.
_DEEPEST = 250


def copy_of(stored: object) -> object:
    """Returns a copy of a decoded value, with the metadata, that shares nothing mutable."""
    return stored if type(stored) in SCALARS else _copy(stored, {})


def _copy(stored: object, made: dict[int, object]) -> object:
    """Does what `deepcopy` does, several times faster for JSON data. `made` is the memo.

    A custom codec may decode to objects of any class, and to parts that occur twice.
    """
    if id(stored) in made:
        return made[id(stored)]
    kind = type(stored)
    if kind not in _CONTAINERS:
        return stored if isinstance(stored, Noted) else _copy_object(stored, made)
    # The value may also be a list, which is copied and indexed in the same way.
    original = cast("dict[object, object]", stored)
    shallow = original.copy() if kind is dict or kind is list else with_metadata(original, {})
    # The copy has the type of the original.
    copy = made[id(stored)] = cast("dict[object, object]", shallow)
    for place, part in original.items() if kind in _DICTS else enumerate(original):
        if type(part) not in SCALARS:
            copy[place] = _copy(part, made)
    return copy


def _copy_object(stored: object, made: dict[int, object]) -> object:
    try:
        return deepcopy(stored, made)
    except Exception:  # a custom codec may return a handle that cannot be copied
        return stored


def is_json(stored: object, depth: int = _DEEPEST) -> bool:
    """Returns whether a decoded value has only the types of JSON, with or without metadata.

    Other objects come from a custom codec, and may have no copy and no equality.
    """
    kind = type(stored)
    if kind not in _CONTAINERS:
        return kind in SCALARS or isinstance(stored, Noted)
    original = cast("dict[object, object]", stored)  # it may also be a list
    parts = original.values() if kind in _DICTS else original
    return depth > 0 and all(is_json(part, depth - 1) for part in parts)
