"""Compares two values of an attribute that is not stored, which can be any object.

`==` is not enough: a class may lack it, NaN differs from itself, and a part may link to its parent.
"""

from collections.abc import Mapping
from concurrent.futures import Executor
from contextlib import suppress
from random import Random
from types import FunctionType, MethodType

from durable_core.engines.values import fields_of
from durable_flow._values.parts import SEQUENCES, is_instance, parts_of, unstored_of

type Counterparts = Mapping[int, object]
"""For the id of an instance in one state, the instance that stands for it in another."""


def is_alike(one: object, other: object, counterparts: Counterparts) -> bool:
    """Returns false if two values are seen to differ. Paired `counterparts` count as equal."""
    pairs = [(one, other)]
    compared: set[tuple[int, int]] = set()
    # The loop appends to `pairs`, which keeps each object alive, so that its id is not reused.
    for first, second in pairs:
        ids = id(first), id(second)
        if first is second or ids in compared:
            continue
        compared.add(ids)
        if id(first) in counterparts and counterparts[id(first)] is second:
            continue
        if (inner := _pairs_to_compare(first, second)) is None:
            return False
        pairs += inner
    return True


def differs_only_by_chance(
    value: object, first: object, second: object, counterparts: Counterparts
) -> bool:
    """Returns whether `value` equals `first`, except where `first` and `second` differ too.

    `first` and `second` were made in the same way, so such a part is new each time, as a lock is.
    """
    triples = [(value, first, second)]
    compared: set[int] = set()
    # The loop appends to `triples`, which keeps each object alive, so that its id is not reused.
    for own, one, other in triples:
        if id(own) in compared or is_alike(own, one, counterparts):
            continue
        if is_alike(one, other, {}):
            return False
        compared.add(id(own))
        parts, of_one, of_other = map(_inside_of, (own, one, other))
        if of_one.keys() == of_other.keys():
            if parts.keys() != of_one.keys():
                return False
            triples += [(part, of_one[place], of_other[place]) for place, part in parts.items()]
    return True


def _inside_of(value: object) -> Mapping[object, object]:
    """Returns the parts of a value to compare. The internals of a `Random` or executor are not."""
    if (members := _members_of(value)) is not None:
        return members
    if isinstance(value, Random | Executor):
        return {}
    return dict[object, object](unstored_of(value).items())


def _pairs_to_compare(one: object, other: object) -> list[tuple[object, object]] | None:
    """Returns the pairs of parts that remain to be compared, or `None` if the values differ."""
    own, theirs = _members_of(one), _members_of(other)
    if own is not None and theirs is not None:
        is_other_class = is_instance(one) and type(one) is not type(other)
        if is_other_class or own.keys() != theirs.keys():
            return None
        return [(part, theirs[place]) for place, part in own.items()]
    if not is_instance(one):
        with suppress(Exception):  # `==` on arrays gives no single truth value
            return [] if one == other or (one != one and other != other) else None
    if type(one) is not type(other):
        return None
    return [(_contents_of(one), _contents_of(other))]


def _members_of(value: object) -> Mapping[object, object] | None:
    if isinstance(value, MethodType):  # `==` on bound methods requires the very same instance
        return {"function": value.__func__, "instance": value.__self__}
    if fields_of(type(value)) is not None:
        return dict[object, object]([*parts_of(value).items(), *unstored_of(value).items()])
    return parts_of(value) if issubclass(type(value), (Mapping, *SEQUENCES)) else None


def _contents_of(value: object) -> object:
    """Returns what `copy` would take of an object, or `None` if it shows nothing, as a lock."""
    if isinstance(value, FunctionType):
        return value.__code__, value.__defaults__, value.__kwdefaults__, _closure_of(value)
    with suppress(Exception):
        return value.__reduce_ex__(4)
    return None


def _closure_of(function: FunctionType) -> list[object]:
    with suppress(ValueError):  # a variable of the closure has no value yet
        return [cell.cell_contents for cell in function.__closure__ or ()]
    return []
