"""Refuses a value that would lose fields, because its receiver reads it as a base class.

The sender of a signal finds that out from the `Shape` of the wait. For inputs, `durable-flow` knows
the declared types, and refuses through `refuse_or_defer`.

[RUN-ANSWER-WHOLE] While a workflow waits for a class, an answer or a signal is refused if it is of
    a subclass with further fields, also inside a list or a dict. Further fields of the class itself
    are accepted, since a deploy may have added them.
"""

from collections.abc import Collection, Generator, Iterable, Iterator, Sequence
from contextvars import ContextVar
from typing import cast

from durable_core.engines.values import (
    SCALARS,
    config_of,
    fields_of,
    is_mapping,
    is_sequence,
)
from durable_core.errors import NotEncodable
from durable_core.frozen import contextmanager
from durable_flow.runtime._values.known_keys import stored_keys
from durable_flow.runtime._values.shape_checks import Problem
from durable_flow.runtime._values.shapes import Shape

_deferred: ContextVar[list[NotEncodable] | None] = ContextVar("durable_deferred", default=None)


def refuse_or_defer(refusal: NotEncodable) -> None:
    """Raises an error, unless the caller is in a `deferring_refusals` block, which collects it."""
    deferred = _deferred.get()
    if deferred is None:
        raise refusal
    deferred.append(refusal)


@contextmanager
def deferring_refusals() -> Generator[Sequence[NotEncodable]]:
    """Collects the errors of `refuse_or_defer` in a list, instead of raising them.

    A call that may be replayed raises one only before its first write.
    """
    deferred: list[NotEncodable] = []
    token = _deferred.set(deferred)
    try:
        yield deferred
    finally:
        _deferred.reset(token)


def describe_narrowing(given: type, read: type, dropped: Iterable[object]) -> str:
    """Returns the end of an error message: which fields an instance would lose, and what to do."""
    own, other = given.__name__, read.__name__
    what = "the subclass " if issubclass(given, read) else ""
    return (
        f"is of type {own}, and would come back as {other}, without "
        f"{', '.join(map(repr, dropped))}: declare {what}{own}, alone or in a union, or pass an "
        f"instance of {other}"
    )


def narrowed_parts(
    shapes: Sequence[Shape], value: object, path: tuple[object, ...] = ()
) -> Iterator[Problem]:
    """Yields each instance in a value that the given shapes would read as its base class.

    It does not look inside an instance, because the store checks that.
    """
    shapes = list(_alternatives(shapes))
    if not shapes or any(shape.get("type") == "any" for shape in shapes):
        return
    parts: Iterable[tuple[object, object]] = ()
    if fields_of(type(value)) is not None:
        if (text := _narrowing_of(type(value), shapes)) is not None:
            yield Problem(path, text)
    elif is_mapping(value):
        parts = value.items()
    elif is_sequence(value):
        parts = enumerate(value)
    for place, part in parts:
        if type(part) not in SCALARS:
            inner = [one for shape in shapes for one in _shapes_at(shape, place)]
            yield from narrowed_parts(inner, part, (*path, place))


def _alternatives(shapes: Iterable[Shape]) -> Iterator[Shape]:
    for shape in shapes:
        if shape.get("type") == "union":
            yield from _alternatives(shape.get("parts", ()))
        else:
            yield shape


def _shapes_at(shape: Shape, place: object) -> Sequence[Shape]:
    """Returns the shape of an item or a member, if this shape has such a part."""
    parts = shape.get("parts", [])
    if shape.get("type") == "tuple":
        return parts[place : place + 1] if isinstance(place, int) else ()
    return parts or [field["shape"] for field in shape.get("fields", ()) if place in field["keys"]]


def _narrowing_of(kind: type, shapes: Sequence[Shape]) -> str | None:
    """Returns the error text if the shapes would read a class as one of its bases, or `None`.

    A shape does not name its class, so a base class is recognized by its fields.
    """
    own = _keys_of(kind)
    classes = [shape for shape in shapes if shape.get("type") == "class"]
    takes_dict = any(shape.get("type") == "dict" for shape in shapes)
    if takes_dict or any(_has_keys(shape, own) for shape in classes):
        return None
    for base in cast("Sequence[type[object]]", kind.__mro__[1:]):  # an MRO holds only classes
        keys = _keys_of(base)
        if not keys or config_of(base).get("extra") == "allow":
            continue
        if any(_has_keys(one, keys) and len(one.get("fields", ())) == len(keys) for one in classes):
            return describe_narrowing(kind, base, [key for key in own if key not in keys])
    return None


def _keys_of(kind: type) -> list[str]:
    return list(map(str, stored_keys(kind).values()))


def _has_keys(shape: Shape, keys: Collection[str]) -> bool:
    return {key for field in shape.get("fields", ()) for key in field["keys"]}.issuperset(keys)
