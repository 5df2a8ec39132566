"""Subclasses of supported types, such as Django's `SafeString` and asyncpg's `UUID`.

Clauses: [RUN-VALUE-SUBCLASS]
"""

import sys
from datetime import date, datetime, timedelta
from enum import Enum
from types import MemberDescriptorType
from typing import cast

from durable_core._values.classes import cached_by_class, fields_of, is_stored_as_text, real_class

# A datetime is listed because it is a subclass of date.
_BASES: frozenset[object] = frozenset(
    {str, int, bool, float, list, tuple, dict, real_class(datetime), real_class(date), timedelta}
)


def as_base(value: object) -> object:
    """Returns a shallow copy of a value in the supported type that its class extends.

    Returns the value itself if there is no such type, or if the copy would lose something.
    """
    base = base_of(type(value))
    if base is None or has_own_data(value):
        return value
    return _copy_as(base, value)


def as_name[Name: str | None](name: Name) -> Name:
    """Returns an id or a key as an exact `str`, as stores require. Anything else is unchanged."""
    # The cast holds because `as_base` returns a str for a str.
    return name if type(name) is str else cast("Name", as_base(name))


def as_queue[Queue](queue: Queue) -> Queue:
    """Like `as_name`, for a queue's name, which may also be a member of a string enum."""
    if queue is None or type(queue) is str:
        return queue
    # The type is checked later, by whoever uses the queue's name.
    return cast("Queue", queue.value if isinstance(queue, Enum) else as_base(queue))


def has_own_data(value: object) -> bool:
    """Returns whether an instance has attributes that its supported base class does not have."""
    base = base_of(type(value))
    if base is None:
        return False
    if getattr(value, "__dict__", None):
        return True
    added = [kind for kind in type(value).__mro__ if kind not in base.__mro__]
    return any(
        isinstance(slot, MemberDescriptorType) and hasattr(value, name)
        for kind in added
        for name, slot in vars(kind).items()
        if name not in ("__dict__", "__weakref__")
    )


@cached_by_class
def base_of(kind: type[object]) -> type[object] | None:
    """Returns the supported type that a class extends, unless the class has a form of its own."""
    if issubclass(kind, Enum) or fields_of(kind) is not None:
        return None
    base = next((one for one in kind.__mro__ if one in _BASES or is_stored_as_text(one)), None)
    return None if base is kind else base


def _copy_as(base: type[object], value: object) -> object:
    """Copies what the base class holds, whatever the subclass makes of `str()` or `int()`."""
    if isinstance(value, str):
        return str.__str__(value)
    if isinstance(value, int):
        return int.__int__(value)
    if isinstance(value, float):
        return float.__float__(value)
    if base is dict:
        return _copy_dict(cast("dict[object, object]", value))
    if base is list or base is tuple:
        return _copy_items(cast("type[list[object]]", base), cast("list[object]", value))
    if isinstance(value, datetime):
        return datetime.combine(value, value.timetz())
    if isinstance(value, date):
        return date(value.year, value.month, value.day)
    if isinstance(value, timedelta):
        return timedelta.__pos__(value)
    if base.__name__ == "UUID":
        return sys.modules["uuid"].UUID(int=getattr(value, "int"))  # noqa: B009 - uuid is not imported
    return sys.modules["decimal"].Decimal(value)


def _copy_dict(value: dict[object, object]) -> object:
    """Copies a dict subclass, unless its `items()` hides data, as that of a multi-dict does."""
    shown = dict(value.items())  # `items()` keeps the order of an `OrderedDict`
    held = dict(dict[object, object].items(value))
    is_whole = shown.keys() == held.keys() and all(shown[key] is held[key] for key in held)
    return shown if is_whole else value


def _copy_items(base: type[list[object]], value: list[object]) -> object:
    """Copies a list or tuple subclass, unless its `__iter__` yields other items than it holds."""
    shown = base(iter(value))
    held = base(base.__iter__(value))
    return held if list(map(id, shown)) == list(map(id, held)) else value
