"""Finds what has changed inside an object, as JSON, and makes the same changes to another one."""

import dataclasses
import hashlib
import json
from collections import deque
from collections.abc import Iterator
from dataclasses import dataclass
from functools import lru_cache
from typing import Any, Literal, NotRequired, TypedDict  # noqa: TID251 # a context holds anything

from durable_ai._classes import (
    attributes_of,
    delete_attribute,
    is_data,
    is_installed,
    is_plain_class,
    package_of,
    set_attribute,
)
from durable_ai._exact import NoExactForm, form_of, is_same_form, is_scalar, value_of

# The most entries in one watched container. A longer one is taken for a cache or a catalog.
MAX_ENTRIES = 10_000
MAX_PARTS = 100_000  # the most objects in a whole snapshot
_MAX_DEPTH = 30
_FRAMEWORKS = frozenset(
    {"agents", "openai", "pydantic", "pydantic_ai", "langgraph", "langchain_core"}
)

type Shape = Literal["mapping", "sequence", "attributes", "contents", "too long", "opaque"]


class Change(TypedDict):
    """One change, as it is recorded."""

    do: Literal["set", "delete", "move to end", "extend", "fill"]
    at: list[Any]  # The path to the change: the exact forms of keys, indexes and attribute names.
    value: NotRequired[Any]  # the new value, in its exact form
    index: NotRequired[int]  # where "extend" begins
    was: NotRequired[str]  # the digest of what "set" or "fill" replaces


class TooLarge(Exception):
    """The object has more parts than a snapshot may have."""


@dataclass(slots=True)  # not frozen, because a frozen one is slower to create
class Snapshot:
    """An object, and which objects it held at one moment."""

    value: Any
    shape: Shape
    parts: dict[Any, Snapshot]
    # A copy of a set, deque or bytearray, or the length of a container that is too long to watch.
    copy: object = None

    def is_current(self) -> bool:
        """Returns whether the object still holds the very same objects, in the same order."""
        if self.shape == "too long":
            return len(self.value) == self.copy
        if self.shape == "contents":
            return bool(self.value == self.copy)
        now = _parts_of(self.value, self.shape)
        if list(now) != list(self.parts):
            return False
        for key, part in self.parts.items():
            if now[key] is not part.value or not (part.shape == "opaque" or part.is_current()):
                return False
        return True

    def digest(self) -> str:
        """Returns a short text that is the same for equal snapshots, in any process."""
        parts = [[_form_or_type(key), part.digest()] for key, part in self.parts.items()]
        own = _form_or_type(self.value if self.shape == "opaque" else self.copy)
        return hashlib.sha256(json.dumps([own, parts]).encode()).hexdigest()[:16]


def snapshot_of(root: object) -> Snapshot:
    """Returns a snapshot.

    It does not look into connections, clients and the like. Raises: `TooLarge`.
    """
    count = 0
    around: set[int] = set()
    # A cache by the `id` of the class, because the shape depends only on the class.
    shapes: dict[int, Shape] = {}

    def take(value: Any) -> Snapshot:
        nonlocal count
        count += 1
        if count > MAX_PARTS:
            raise TooLarge
        kind = id(type(value))  # pyright: ignore[reportUnknownArgumentType]
        shape = shapes.get(kind) or shapes.setdefault(kind, _shape_of(value))
        if shape == "opaque" or id(value) in around or len(around) > _MAX_DEPTH:
            return Snapshot(value, "opaque", {})
        if shape != "attributes" and len(value) > MAX_ENTRIES:
            return Snapshot(value, "too long", {}, len(value))
        if shape == "contents":
            return Snapshot(value, shape, {}, value.copy())
        around.add(id(value))
        parts = {key: take(part) for key, part in _parts_of(value, shape).items()}
        around.remove(id(value))
        return Snapshot(value, shape, parts)

    return take(root)


def _shape_of(value: object) -> Shape:
    kind = type(value)
    if value is None or kind in (str, int, float, bool):
        return "opaque"
    if issubclass(kind, dict):
        return "mapping"
    if issubclass(kind, list | tuple):
        return "sequence"
    if kind in (set, deque, bytearray):
        return "contents"
    if (
        package_of(kind) in _FRAMEWORKS
        and dataclasses.is_dataclass(kind)
        and hasattr(kind, "__aenter__")
    ):
        return "opaque"  # an agent, a model or a toolset
    if is_data(kind) or (is_plain_class(kind) and package_of(kind) not in _FRAMEWORKS):
        return "attributes"
    return "opaque"


def _parts_of(value: Any, shape: Shape) -> dict[Any, object]:
    if shape == "mapping":
        return dict(value)
    if shape == "sequence":
        return dict(enumerate[object](value))
    if shape != "attributes":
        return {}
    attributes = attributes_of(value)
    kind: type = value.__class__
    if _has_private_state(kind):
        return {name: part for name, part in attributes.items() if not name.startswith("_")}
    return attributes


@lru_cache(maxsize=1024)
def _has_private_state(kind: type) -> bool:
    """Returns whether a class may be a library's, whose private state must not be recorded."""
    return is_installed(kind) and not is_data(kind)


def _form_or_type(value: object) -> object:
    try:
        return form_of(value)
    except NoExactForm:
        return type(value).__name__


# Finding changes


class Differences:
    """The changes between two snapshots of one object."""

    def __init__(self, before: Snapshot, after: Snapshot) -> None:
        self.changes: list[Change] = []
        # the objects that were changed, and those that lead to them
        self.holders: list[object] = []
        self.lost: list[str] = []  # the changes that cannot be recorded, in words
        self._compare(before, after, [])

    def _compare(self, before: Snapshot, after: Snapshot, path: list[object]) -> None:
        count = len(self.changes)
        if "too long" in (before.shape, after.shape):
            if before.copy != after.copy:
                self.lost.append(f"{path} has more than {MAX_ENTRIES} entries")
        elif after.shape == "contents":
            if before.copy != after.copy:
                self._add(Change(do="fill", at=path, value=list(after.value), was=before.digest()))
        elif after.shape == "sequence":
            self._compare_items(before, after, path)
        else:
            self._compare_entries(before, after, path)
        if len(self.changes) > count:
            self.holders.append(after.value)

    def _compare_items(self, before: Snapshot, after: Snapshot, path: list[object]) -> None:
        items = [part.value for part in after.parts.values()]
        kept = len(before.parts)
        if kept > len(items) or not all(
            _is_kept(part.value, items[index]) for index, part in before.parts.items()
        ):
            self._add(Change(do="fill", at=path, value=items, was=before.digest()))
            return
        for index, part in before.parts.items():
            self._compare(part, after.parts[index], [*path, index])
        if len(items) > kept:
            self._add(Change(do="extend", at=path, value=items[kept:], index=kept))

    def _compare_entries(self, before: Snapshot, after: Snapshot, path: list[object]) -> None:
        for key in before.parts:
            if key not in after.parts:
                self._add(Change(do="delete", at=[*path, key]))
        old_order = iter(before.parts)
        for key, part in after.parts.items():
            # `in` consumes the iterator up to the key, so this is true while keys keep their order.
            is_in_place = key in old_order
            old = before.parts.get(key)
            if old is None:
                self._add(Change(do="set", at=[*path, key], value=part.value, was=""))
                continue
            if not is_in_place and after.shape == "mapping":
                self._add(Change(do="move to end", at=[*path, key]))
            if _is_kept(old.value, part.value):
                self._compare(old, part, [*path, key])
            else:
                self._add(Change(do="set", at=[*path, key], value=part.value, was=old.digest()))

    def _add(self, change: Change) -> None:
        """Adds a change, whose path and value are still the objects themselves."""
        path = change["at"]
        try:
            change["at"] = [form_of(key) for key in path]
            if "value" in change:
                change["value"] = form_of(change["value"])
        except NoExactForm as reason:
            self.lost.append(f"{path} holds {reason}")
        else:
            self.changes.append(change)


def _is_kept(old: object, new: object) -> bool:
    return old is new or (is_scalar(old) and is_scalar(new) and is_same_form(old, new))


# Making changes


def holders_of(root: object, change: Change) -> Iterator[Any]:
    """Yields the objects that lead to a change; the last is the one to change.

    Raises: `LookupError` where the path ends.
    """
    path = change["at"] if change["do"] in ("extend", "fill") else change["at"][:-1]
    holder = root
    yield holder
    for key in path:
        holder = _parts_of(holder, _shape_of(holder))[value_of(key)]
        yield holder


def fits(holder: Any, change: Change) -> bool:
    """Returns whether the object is as it was just before the change."""
    if change["do"] == "extend":
        return len(holder) >= change.get("index", 0)
    if change["do"] == "fill":
        return snapshot_of(holder).digest() == change.get("was")
    parts, key = _parts_of(holder, _shape_of(holder)), value_of(change["at"][-1])
    if change["do"] != "set":
        return key in parts
    return change.get("was") == (snapshot_of(parts[key]).digest() if key in parts else "")


def make_change(holder: Any, change: Change) -> None:
    """Makes a change to the object that `holders_of` has found.

    Raises: `LookupError` if the object is of another kind.
    """
    shape, value = _shape_of(holder), value_of(change.get("value"))
    key = value_of(change["at"][-1]) if change["at"] else None
    match change["do"], shape:
        case "extend", "sequence":
            _insert(holder, change.get("index", 0), value)
        case "fill", "sequence" | "contents":
            holder.clear()
            add = holder.update if hasattr(holder, "update") else holder.extend
            add(value)
        case "set", "mapping":
            holder[key] = value
        case "delete", "mapping":
            holder.pop(key, None)
        case "move to end", "mapping":
            holder[key] = holder.pop(key)
        case "set", "attributes":
            set_attribute(holder, str(key), value)
        case "delete", "attributes":
            delete_attribute(holder, str(key))
        case _:
            raise LookupError(change["at"])


def _insert(items: list[object], index: int, new: list[object]) -> None:
    """Inserts the items that a step has appended, at their recorded index.

    Items that a hook added while the step ran are recorded too. The hook adds them again on a
    replay, so they are not duplicated here.
    """
    later = items[index:]
    for item in new:
        if item in later:
            later.remove(item)
    items[index:] = new + later
