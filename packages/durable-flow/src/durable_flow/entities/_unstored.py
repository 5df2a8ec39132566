"""`Unstored`: finds a change of a state that would vanish, because the attribute is no field.

@dataclass
class Order:
    status = "new"  # has no annotation
"""

from contextlib import suppress
from copy import deepcopy
from functools import cached_property
from typing import cast

_MISSING = object()
_CONTAINERS = (list, dict, set)


class Unstored:
    """The attributes of a state that are no stored fields, as they were before the request."""

    def __init__(self, state: object, stored: object) -> None:
        self._state = state
        self._before = _attributes_of(state, stored)
        self._copies: dict[str, object] = {}
        for name, value in self._before.items():
            if isinstance(value, _CONTAINERS):
                with suppress(Exception):
                    copied = deepcopy(cast("object", value))
                    if copied == value:  # or its parts have no `==`
                        self._copies[name] = copied

    def lost_change(self, read_back: object, stored: object) -> str | None:
        """Returns the name of an attribute that has changed, and does not come back so."""
        for name, value in _attributes_of(self._state, stored).items():
            before = self._before.get(name, getattr(type(self._state), name, _MISSING))
            if isinstance(before, cached_property) or _is_same(
                self._copies.get(name, before), value
            ):
                continue
            is_shared = value is getattr(type(self._state), name, _MISSING)
            if is_shared or not _is_same(getattr(read_back, name, _MISSING), value):
                return name
        return None


def _attributes_of(state: object, stored: object) -> dict[str, object]:
    """Includes the containers of a dataclass itself, which all keys would share."""
    if not isinstance(stored, dict) or not hasattr(state, "__dict__"):
        return {}  # a custom codec stores the object itself
    attributes: dict[str, object] = {}
    if hasattr(state, "__dataclass_fields__"):
        of_class = vars(type(state)).items()
        attributes |= {name: one for name, one in of_class if type(one) in _CONTAINERS}
    attributes |= vars(state)
    attributes |= getattr(state, "__pydantic_private__", None) or {}
    return {
        name: value
        for name, value in attributes.items()
        if name not in stored and not name.startswith("__")
    }


def _is_same(first: object, second: object) -> bool:
    with suppress(Exception):  # as for an array, which has no single answer
        return first is second or bool(first == second)
    return True
