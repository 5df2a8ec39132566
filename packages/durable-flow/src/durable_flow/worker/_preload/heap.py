"""Finds the application's objects, for which libraries keep no list."""

import gc
import sys
from collections.abc import Mapping
from contextlib import suppress
from types import FrameType, FunctionType, ModuleType
from typing import Any, cast  # noqa: TID251 # the classes are known only by name

_MAX_DISTANCE = 6  # references from a pool to its socket; PyMongo has the most
_MAX_OWNERS = 50  # at each distance; each makes the search slower


def find_instances(*names: str) -> list[Any]:
    """Returns the unfrozen instances of classes such as `queue:Queue`, and imports nothing."""
    classes = tuple(filter(None, map(_imported_class, names)))
    if not classes:
        return []
    # by `type`: `isinstance` would evaluate a lazy object, such as Django's settings
    return [one for one in gc.get_objects() if issubclass(type(one), classes)]


def _imported_class(name: str) -> type | None:
    module, _, attribute = name.partition(":")
    found = getattr(sys.modules.get(module), attribute, None)
    return found if isinstance(found, type) else None


def is_tied_to_process(resource: object, pid: int) -> bool:
    """Returns whether an owner of a socket or a thread has noted the id of this process.

    That is how redis-py and PyMongo notice a fork, after which they make another one.
    """
    namespaces = {id(_attributes_of(module)) for module in list(sys.modules.values())}
    owned = [resource]
    for _ in range(_MAX_DISTANCE):
        owners = [
            one
            for one in gc.get_referrers(*owned)
            if one is not owned and id(one) not in namespaces and not _is_code(one)
        ]
        if any(_has_noted(owner, pid) for owner in owners):
            return True
        owned = owners[:_MAX_OWNERS]
    return False


def _is_code(found: object) -> bool:
    return issubclass(type(found), (type, ModuleType, FunctionType, FrameType))


def _has_noted(owner: object, pid: int) -> bool:
    return any(
        type(value) is int and value == pid and type(name) is str and "pid" in name.lower()
        for name, value in list(_attributes_of(owner).items())
    )


def _attributes_of(owner: object) -> Mapping[object, object]:
    """Runs no `__getattr__` of the application."""
    with suppress(AttributeError):
        owner = object.__getattribute__(owner, "__dict__")
    return cast("Mapping[object, object]", owner) if type(owner) is dict else {}  # by that check
