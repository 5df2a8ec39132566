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

from durable_core.codec import plain
from durable_core.engines.values import (
    Changed,
    Comparison,
    Path,
    cached_by_class,
    difference_from_record,
    fields_of,
    read_instance,
    runs_own_code,
)
from durable_flow._values.parts import (
    ROOT,
    SEQUENCES,
    inner_parts_of,
    instances_in,
    is_instance,
    parts_of,
    unstored_of,
)
from durable_flow.entities._state.alike import Counterparts, differs_only_by_chance, is_alike
from durable_flow.runtime._interface.values import dropped_keys

_MISSING = object()


class Loss(NamedTuple):
    """A part of the state that storing would lose, and the remedy, as text for the error."""

    what: str
    remedy: str


class _Opened(NamedTuple):
    """An instance in the state before the function ran. Holding it keeps its id from reuse."""

    instance: object
    path: Path
    unstored: Mapping[str, object]


class _Pair(NamedTuple):
    """A container or an instance of the state, and what is read back for it.

    Attributes:
        is_untyped: Only its JSON comes back, as under `Any`. Then `other` is what its own class
            makes of that, or `None`.
    """

    path: Path
    part: object
    other: object
    is_untyped: bool


class Losses:
    """Finds what storing a state would lose. Create it before the function changes the state.

    Args:
        classes: All classes that the state's annotation names, at any depth.
        read_again: Returns a new copy of the state as it is now.
    """

    def __init__(
        self,
        state: object,
        classes: Collection[type],
        read_again: Callable[[], object],
    ) -> None:
        self._state = state
        self._classes = classes
        self._read_again = read_again
        instances = instances_in(state) if any(map(_may_derive, classes)) else ()
        self._opened = {id(one): _Opened(one, path, unstored_of(one)) for path, one in instances}

    def find(self, read_back: object) -> Loss | None:
        """Returns the outermost part of the state that `read_back` lacks."""
        pairs = list(self._pairs(read_back))
        counterparts = {id(pair.part): pair.other for pair in pairs}
        for pair in pairs:
            if loss := self._loss_of(pair, counterparts):
                return loss
        return None

    def _loss_of(self, pair: _Pair, counterparts: Counterparts) -> Loss | None:
        path, part, other, is_untyped = pair
        if not is_instance(part):
            return _loss_of_container(path, part, other)
        if is_untyped and fields_of(type(part)) is None:  # only its serializer knows what counts
            return None
        if is_untyped and (loss := _loss_in_output(path, part, other)):
            return loss
        is_other_class = other is not None and type(part) is not type(other)
        if is_other_class and (loss := self._loss_of_class(path, part, other)):
            return loss
        return self._loss_of_attribute(path, part, other, counterparts)

    def _pairs(self, read_back: object) -> Iterator[_Pair]:
        """Yields each container and instance of the state, with what is read back for it."""
        pairs = [(ROOT, self._state, read_back)]
        for path, part, other in pairs:  # the loop appends to this list
            is_untyped = is_instance(part) and not is_instance(other)
            if is_untyped:
                other = _read_alone(part)
            yield _Pair(path, part, other, is_untyped)
            if inner := inner_parts_of(part, path):
                theirs = parts_of(other)
                pairs += [(place, one, theirs.get(place.name)) for place, one in inner]

    def _loss_of_class(self, path: Path, part: object, other: object) -> Loss | None:
        """Returns the loss, if any, when a part would be read back as another class.

        A class that the state does not declare may just carry its fields, as a dict does.
        """
        # pydantic names a generic class like `Box[int]`, so the brackets are cut off.
        own, theirs = (type(one).__name__.partition("[")[0] for one in (part, other))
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
            # A private compiled pattern is only a cache.
            is_compiled = name.startswith("_") and isinstance(value, re.Pattern)
            if not (comes_back or is_compiled or self._is_from_reading(part, name)):
                return Loss(str(Path(path, name, type(part))), _remedy_for(type(part), name))
        return None

    def _is_from_reading(self, part: object, name: str) -> bool:
        """Returns whether an unstored attribute still has the value that parsing gives it.

        Then the function has left it alone, and the next read makes it anew: a total that follows
        from the fields, or a source of random numbers.
        """
        value = getattr(part, name)
        opened = self._opened.get(id(part))
        if opened is not None and not is_alike(opened.unstored.get(name, value), value, {}):
            return False
        copies: Counterparts = self._first_copies if opened else {}
        first = copies.get(id(part)) if opened else _read_alone(part)
        if is_alike(value, getattr(first, name, _MISSING), copies):
            return True
        if _is_data(value):
            return False  # data such as a generated id would be different after the next read
        second = self._second_copies.get(id(part)) if opened else _read_alone(part)
        made = getattr(first, name, None), getattr(second, name, None)
        return differs_only_by_chance(value, *made, copies)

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
    """Returns whether parsing can give an instance attributes beyond its stored fields."""
    return runs_own_code(kind) or not all(field.is_kept for field in fields_of(kind) or ())


def _read_alone(instance: object) -> object:
    """Returns an instance as its class would read it back on its own, or `None` if it cannot."""
    if fields_of(type(instance)) is not None:
        with suppress(Exception):  # the instance may need a custom codec, or its enclosing class
            return read_instance(type(instance), plain(instance))
    return None


def _loss_of_container(path: Path, part: object, other: object) -> Loss | None:
    kind = type(part)
    if issubclass(kind, deque):
        if getattr(part, "maxlen", None) not in (None, getattr(other, "maxlen", None)):
            return Loss(f"the maxlen of {path}", "use a list, and shorten it yourself")
    elif issubclass(kind, defaultdict) and _has_other_default(part, other):
        return Loss(f"the default of {path}", "declare a dict, and use `get` with a default")
    return _loss_of_key(path, part, other) if is_instance(other) else None


def _has_other_default(part: object, other: object) -> bool:
    """Returns whether two defaultdicts give different values for a missing key.

    A plain dict does not count, since it raises for a missing key, and so gives no wrong value.
    """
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
    # The keys of a stored dict are strings.
    for key in dropped_keys(other, cast("dict[str, object]", stored), ()):
        return Loss(str(Path(path, key)), f"add that field to {type(other).__name__}")
    return None


def _loss_in_output(path: Path, instance: object, read: object) -> Loss | None:
    """Finds what a serializer drops, in an instance of which only the JSON comes back.

    The class may refuse that JSON, or convert it once more. Neither is a loss, as nobody reads it.
    """
    if read is None:
        return None
    try:
        Comparison(type(instance), has_type_arguments=False).check(instance, read, path)
    except Changed as changed:
        if difference_from_record(read, plain(instance), may_add_fields=True) is None:
            name = type(instance).__name__
            return Loss(
                f"what {name} does not write, since {changed}",
                "store a dict with the values that you need",
            )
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
