"""Compares the state that a function has left with the one that the next request would get.

Each write already compares the stored fields of an instance with what its own class reads back.
This module compares the rest: attributes that are not stored, and the classes of the parts.
"""

import re
from collections import defaultdict, deque
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import suppress
from datetime import datetime
from functools import cached_property
from typing import NamedTuple, cast

from durable_core._flow import runs_own_code
from durable_core._flow.values import Path, cached_by_class, dropped_keys, fields_of
from durable_core.codec import plain
from durable_core.parsing import parsed
from durable_flow.entities._alike import Counterparts, is_alike
from durable_flow.entities._parts import (
    ROOT,
    SEQUENCES,
    inner_parts_of,
    instances_in,
    is_instance,
    parts_of,
    unstored_of,
)

_MISSING = object()


class Loss(NamedTuple):
    """What would not come back, in the words of the error."""

    what: str
    remedy: str


class _Opened(NamedTuple):
    """An instance as the function has got it. Holding the instance keeps its id in use."""

    instance: object
    path: Path
    unstored: Mapping[str, object]


class Losses:
    """Is made before the function gets a state, to tell afterwards what it has changed.

    Args:
        classes: All classes that the state's annotation names, at any depth.
        read_again: Returns a new copy of the state as it is now.
    """

    def __init__(
        self,
        workflow: str,
        state: object,
        classes: Collection[type],
        read_again: Callable[[], object],
    ) -> None:
        self._workflow = workflow
        self._state = state
        self._classes = classes
        self._read_again = read_again
        instances = instances_in(state) if any(map(_may_derive, classes)) else ()
        self._opened = {id(one): _Opened(one, path, unstored_of(one)) for path, one in instances}

    def find(self, read_back: object) -> Loss | None:
        """Returns the outermost part of the state that `read_back` lacks."""
        pairs = list(self._pairs(read_back))
        counterparts = {id(part): other for _, part, other in pairs}
        for path, part, other in pairs:
            if loss := self._loss_of(path, part, other, counterparts):
                return loss
        return None

    def _loss_of(
        self, path: Path, part: object, other: object, counterparts: Counterparts
    ) -> Loss | None:
        if not is_instance(part):
            return _loss_of_container(path, part, other)
        if other is None:  # only its JSON comes back, and its class does not read that
            return _loss_of_secret(path, part)
        if type(part) is not type(other) and (loss := self._loss_of_class(path, part, other)):
            return loss
        return self._loss_of_attribute(path, part, other, counterparts)

    def _pairs(self, read_back: object) -> Iterator[tuple[Path, object, object]]:
        """Yields each container and instance of the state, with what is read back for it."""
        pairs = [(ROOT, self._state, read_back)]
        for path, part, other in pairs:  # which grows
            if type(part) is not type(other) and is_instance(part) and not is_instance(other):
                other = self._read_alone(part)  # under `Any`, it may come back as its JSON
            yield path, part, other
            if inner := inner_parts_of(part, path):
                theirs = parts_of(other)
                pairs += [(place, one, theirs.get(place.name)) for place, one in inner]

    def _read_alone(self, instance: object) -> object:
        """Returns what its own class makes of an instance's stored form, or `None`."""
        if fields_of(type(instance)) is not None:
            with suppress(Exception):  # it may need a custom codec, or the class around it
                return parsed(self._workflow, "state", type(instance), plain(instance))
        return None

    def _loss_of_class(self, path: Path, part: object, other: object) -> Loss | None:
        """A class that the state does not declare may stand for its fields, as a dict does."""
        own, theirs = (type(one).__name__.partition("[")[0] for one in (part, other))  # `Box[int]`
        what = f"the class of {path}, which would come back as {theirs}"
        if own != theirs and isinstance(part, type(other)):
            return Loss(what, f"declare the subclass {own} there, in a union with a tag field")
        if own != theirs and type(part) in self._classes:
            return Loss(what, f'give {own} a tag, such as `kind: Literal["{own}"] = "{own}"`')
        return _loss_of_key(path, part, other)

    def _loss_of_attribute(
        self, path: Path, part: object, other: object, counterparts: Counterparts
    ) -> Loss | None:
        for name, value in unstored_of(part).items():
            comes_back = is_alike(value, getattr(other, name, _MISSING), counterparts)
            is_compiled = name.startswith("_") and isinstance(value, re.Pattern)  # only a cache
            if not (comes_back or is_compiled or self._is_from_reading(part, name)):
                return Loss(str(Path(path, name, type(part))), _remedy_for(type(part), name))
        return None

    def _is_from_reading(self, part: object, name: str) -> bool:
        """Returns whether an attribute is as a read of its instance has made it.

        Then the function has left it alone, and the next read makes it anew: a total that follows
        from the fields, or a source of random numbers.
        """
        value = getattr(part, name)
        opened = self._opened.get(id(part))
        if opened is not None and not is_alike(opened.unstored.get(name, value), value, {}):
            return False
        copies: Counterparts = self._first_copies if opened else {}
        first = copies.get(id(part)) if opened else self._read_alone(part)
        if is_alike(value, getattr(first, name, _MISSING), copies):
            return True
        if _is_data(value):
            return False  # such as a generated id, which has to stay
        second = self._second_copies.get(id(part)) if opened else self._read_alone(part)
        return not is_alike(getattr(first, name, None), getattr(second, name, None), {})

    @cached_property
    def _first_copies(self) -> Counterparts:
        return self._copy_opened()

    @cached_property
    def _second_copies(self) -> Counterparts:
        return self._copy_opened()

    def _copy_opened(self) -> Counterparts:
        by_path = dict(instances_in(self._read_again()))
        return {key: by_path.get(opened.path) for key, opened in self._opened.items()}


@cached_by_class
def _may_derive(kind: type[object]) -> bool:
    """Returns whether a read can give an instance more than its stored fields."""
    return runs_own_code(kind) or not all(field.is_kept for field in fields_of(kind) or ())


def _loss_of_container(path: Path, part: object, other: object) -> Loss | None:
    kind = type(part)
    if issubclass(kind, deque):
        if getattr(part, "maxlen", None) not in (None, getattr(other, "maxlen", None)):
            return Loss(f"the maxlen of {path}", "use a list, and shorten it yourself")
    elif issubclass(kind, defaultdict) and _has_other_default(part, other):
        return Loss(f"the default of {path}", "declare a dict, and use `get` with a default")
    return _loss_of_key(path, part, other) if is_instance(other) else None


def _has_other_default(part: object, other: object) -> bool:
    """Where a plain dict is declared, a missing key raises, and so gives no wrong value."""
    own: Callable[[], object] | None = getattr(part, "default_factory", None)
    theirs: Callable[[], object] | None = getattr(other, "default_factory", None)
    if own is None or theirs is None or own is theirs:
        return False
    default, other_default = own(), theirs()
    return not is_alike(default, other_default, {}) or _has_other_default(default, other_default)


def _loss_of_key(path: Path, part: object, other: object) -> Loss | None:
    """Finds a key or a field that the class which reads the part does not have."""
    stored = plain(part) if _can_store(part) else None
    if not isinstance(stored, dict) or fields_of(type(other)) is None:
        return None
    for key in dropped_keys(other, cast("dict[str, object]", stored), ()):  # a plain form
        return Loss(str(Path(path, key)), f"add that field to {type(other).__name__}")
    return None


def _loss_of_secret(path: Path, instance: object) -> Loss | None:
    for name, value in parts_of(instance).items():
        if hasattr(value, "get_secret_value"):
            what = f"{Path(path, name, type(instance))}, for which pydantic writes asterisks"
            return Loss(what, "store a reference to the secret")
    return None


def _remedy_for(kind: type, name: str) -> str:
    attribute = f"{kind.__name__}.{name}"
    if fields_of(kind) is None:
        return f"let the serializer of {kind.__name__} write it"
    if _has_field(kind, name):
        option = "exclude=True" if hasattr(kind, "model_fields") else "init=False"
        remedy = f"remove {option} from {attribute}"
    elif name.startswith("_"):
        remedy = f"declare {attribute} as a field, without the underscore"
    else:
        remedy = f"declare {attribute} as a field, with an annotation"
    return f"{remedy}. If it follows from other fields, make it a property or a cached_property"


def _has_field(kind: type, name: str) -> bool:
    return any(field.name == name for field in fields_of(kind) or ())


def _is_data(value: object) -> bool:
    """Returns whether a field could hold a value, unlike a connection or a bound method."""
    if is_instance(value):
        return _can_store(value) and not unstored_of(value)
    if issubclass(type(value), (dict, set, frozenset, *SEQUENCES)):
        return all(map(_is_data, parts_of(value).values()))
    return isinstance(value, (bytes, datetime)) or _can_store(value)


def _can_store(value: object) -> bool:
    try:
        plain(value)
    except Exception:  # pydantic has an error of its own, and so may a serializer
        return False
    return True
