"""Divides what a value holds into the parts that are stored, and the attributes that are not."""

from collections import deque
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from enum import Enum
from types import MemberDescriptorType, NoneType
from typing import NamedTuple, cast

from durable_core.engines.values import SCALARS, Path, cached_by_class, fields_of
from durable_flow._values.texts import text_of

ROOT = Path(None, "state")
SEQUENCES: tuple[type, ...] = (list, tuple, deque)
_PRIVATE = "__pydantic_private__"


class _Layout(NamedTuple):
    """The names under which the instances of a class hold their values.

    Attributes:
        managed: The attributes that belong to Python, a `cached_property` or an ORM's session.
    """

    stored: Collection[str]
    other_slots: Collection[str]
    managed: Collection[str]


def parts_of(value: object) -> Mapping[object, object]:
    """Returns the stored parts of a value, by their field, key or index."""
    divide = _divider_of(type(value))
    return {} if divide is None else divide(value)


def inner_parts_of(value: object, path: Path) -> list[tuple[Path, object]]:
    """Returns the stored parts that have parts or attributes themselves."""
    parts = parts_of(value)
    if SCALARS.issuperset(map(type, parts.values())):
        return []
    owner = type(value) if is_instance(value) else None
    return [
        (Path(path, place, owner), part) for place, part in parts.items() if _divider_of(type(part))
    ]


def instances_in(state: object) -> Iterator[tuple[Path, object]]:
    """Yields each instance in the stored parts of a state."""
    found = [(ROOT, state)]
    for path, part in found:  # the loop appends to `found`
        if is_instance(part):
            yield path, part
        found += inner_parts_of(part, path)


def is_instance(value: object) -> bool:
    """Returns whether a value has fields, like a dataclass, or is an object without own `==`."""
    return _divider_of(type(value)) is _of_instance


def unstored_of(instance: object) -> dict[str, object]:
    """Returns the attributes of an instance that are neither stored fields nor caches."""
    stored, other_slots, managed = _layout_of(type(instance))
    held: Mapping[str, object] = getattr(instance, "__dict__", {})
    unstored = {name: held[name] for name in held if name not in stored and name not in managed}
    for name in other_slots:
        if name == _PRIVATE:
            unstored |= getattr(instance, name, None) or {}
        elif hasattr(instance, name):
            unstored[name] = getattr(instance, name)
    return unstored


@cached_by_class
def _layout_of(kind: type[object]) -> _Layout:
    stored = dict.fromkeys(field.name for field in fields_of(kind) or () if field.is_kept)
    members = {name: one for base in reversed(kind.__mro__) for name, one in vars(base).items()}
    other_slots = [
        name
        for name, member in members.items()
        if isinstance(member, MemberDescriptorType) and name not in stored
        if name == _PRIVATE or not name.startswith("__")
    ]
    managed = {"__orig_class__", "_sa_instance_state"}
    managed.update(getattr(kind, "__sqlmodel_relationships__", ()))
    managed.update(name for name, member in members.items() if _is_cache(member))
    return _Layout(stored, other_slots, managed)


def _is_cache(member: object) -> bool:
    """Returns whether a class attribute is a non-data descriptor, such as `cached_property`.

    It computes a value only while the instance does not hold one.
    """
    return hasattr(type(member), "__get__") and not hasattr(type(member), "__set__")


@cached_by_class
def _divider_of(kind: type[object]) -> Callable[[object], Mapping[object, object]] | None:
    if kind is NoneType or issubclass(kind, (Enum, type)):
        return None
    if fields_of(kind) is not None:
        return _of_instance
    if issubclass(kind, Mapping):
        return _of_mapping
    if issubclass(kind, SEQUENCES):
        return _of_sequence
    if issubclass(kind, (set, frozenset)):
        return _of_set
    return _of_instance if kind.__eq__ is object.__eq__ else None


def _of_instance(instance: object) -> Mapping[object, object]:
    parts: dict[object, object] = {
        name: getattr(instance, name, None) for name in _layout_of(type(instance)).stored
    }
    if extra := getattr(instance, "__pydantic_extra__", None):
        parts |= extra
    return parts


def _of_mapping(mapping: object) -> Mapping[object, object]:
    # `_divider_of` has checked the value's class, for this cast and those below.
    return cast("Mapping[object, object]", mapping)


def _of_sequence(items: object) -> Mapping[object, object]:
    return dict(enumerate(cast("Iterable[object]", items)))


def _of_set(items: object) -> Mapping[object, object]:
    """Numbers the items by their stored form, which is the same once they are read back."""
    inner = [item for item in cast("Iterable[object]", items) if _divider_of(type(item))]
    return _of_sequence(sorted(inner, key=text_of))
