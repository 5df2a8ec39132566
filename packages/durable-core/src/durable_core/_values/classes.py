"""One view of pydantic models, dataclasses, msgspec structs, named tuples and typed dicts.

Neither library is imported.
"""

import dataclasses
import sys
from collections import deque
from collections.abc import Callable, Collection, Mapping
from datetime import date, datetime, time
from functools import lru_cache
from typing import TYPE_CHECKING, NamedTuple, TypeGuard, cast, get_args

from durable_core._values.hints import (
    class_of,
    field_annotation,
    members_of,
    substitute,
    type_arguments,
)

if TYPE_CHECKING:
    from msgspec import Struct
    from pydantic import BaseModel
    from pydantic.fields import FieldInfo


SCALARS: frozenset[object] = frozenset({str, int, float, bool, type(None)})


class Field(NamedTuple):
    """A field of a class."""

    name: str
    key: str | int  # the field's key or index in the stored form
    is_kept: bool = True  # false if the class says that the field is no part of the value


def cached_by_class[T](function: Callable[[type[object]], T]) -> Callable[[type[object]], T]:
    """Caches what a function finds out about a class."""
    # The cast is for mypy, which does not consider a class hashable.
    return cast("Callable[[type[object]], T]", lru_cache(maxsize=1024)(function))


def cached_by_annotation[**P, T](function: Callable[P, T]) -> Callable[P, T]:
    """Caches what a function finds out about an annotation, if that has a hash."""
    # The cast restores the parameter types, which `lru_cache` loses.
    cached = cast("Callable[P, T]", lru_cache(maxsize=1024)(function))

    def call(*args: P.args, **kwargs: P.kwargs) -> T:
        try:
            return cached(*args, **kwargs)
        except TypeError:  # `Annotated` may hold something that has no hash
            return function(*args, **kwargs)

    return call


def is_mapping(value: object) -> TypeGuard[Mapping[object, object]]:
    """Returns whether a value is a dict or any other mapping."""
    return isinstance(value, Mapping)


def is_sequence(value: object) -> TypeGuard[Collection[object]]:
    """Returns whether a value is stored as a list, in its own order."""
    return isinstance(value, (list, tuple, deque))


def maxlen_of(value: object) -> int | None:
    """Returns the `maxlen` of a deque, and `None` for any other value."""
    return value.maxlen if isinstance(value, deque) else None


def is_set(value: object) -> TypeGuard[Collection[object]]:
    """Returns whether a value is stored as a list, in sorted order."""
    return isinstance(value, (set, frozenset))


def is_model(kind: type[object]) -> bool:
    """Returns whether this is a pydantic model."""
    return hasattr(kind, "__pydantic_validator__") and hasattr(kind, "model_validate")


def is_root_model(kind: type[object]) -> bool:
    """Returns whether this is a pydantic model that is stored as its only field."""
    return getattr(kind, "__pydantic_root_model__", False)


def is_struct(kind: type[object]) -> bool:
    """Returns whether this is a msgspec struct. Its internal base class has no tuple of fields."""
    return isinstance(getattr(kind, "__struct_fields__", None), tuple)


def is_named_tuple(kind: type[object]) -> bool:
    """Returns whether this is a named tuple, which is stored as a list."""
    return kind.__bases__[:1] == (tuple,) and isinstance(getattr(kind, "_fields", None), tuple)


def is_typed_dict(kind: type[object]) -> bool:
    """Returns whether this is a `TypedDict`, of `typing` or of `typing_extensions`."""
    return hasattr(kind, "__required_keys__") and issubclass(kind, dict)


def is_stored_as_text(kind: type[object]) -> bool:
    """Returns whether a class is `Decimal` or `UUID`, without importing them."""
    return (kind.__module__, kind.__name__) in (("decimal", "Decimal"), ("uuid", "UUID"))


@cached_by_class
def real_class(kind: type[object]) -> type[object]:
    """Returns the class itself, or `datetime` or `date` for freezegun's substitute.

    freezegun rebinds these two names in every module, also in ours, and an annotation keeps the
    class of its own moment. A substitute is a subclass that claims its base as a subclass too.
    """
    bases = (base for base in kind.__mro__ if base.__module__ == "datetime")
    return next((base for base in bases if issubclass(base, kind)), kind)


# freezegun replaces module attributes that are these classes, but not the members of a set.
TIMES: frozenset[object] = frozenset({real_class(datetime), real_class(date), time})


def pydantic_fields(kind: type[object]) -> Mapping[str, FieldInfo]:
    """Returns the fields of a pydantic model or dataclass, and none for any other class."""
    return (
        cast("type[BaseModel]", kind).model_fields
        if is_model(kind)
        else getattr(kind, "__pydantic_fields__", {})
    )


@cached_by_class
def fields_of(kind: type[object]) -> tuple[Field, ...] | None:
    """Returns the fields of a model, struct or dataclass, and `None` for any other class."""
    infos = pydantic_fields(kind)
    if is_model(kind):
        return tuple(
            Field(name, info.serialization_alias or name, not info.exclude)
            for name, info in infos.items()
        )
    if is_struct(kind):
        struct = cast("type[Struct]", kind)
        config = struct.__struct_config__
        if config.array_like:
            return tuple(
                Field(name, index)
                for index, name in enumerate(struct.__struct_fields__, config.tag is not None)
            )
        return tuple(
            map(Field, struct.__struct_fields__, struct.__struct_encode_fields__, strict=True)
        )
    if dataclasses.is_dataclass(kind):
        return tuple(
            Field(
                field.name,
                getattr(infos.get(field.name), "serialization_alias", None) or field.name,
                field.init or (field.compare and not field.name.startswith("_")),
            )
            for field in dataclasses.fields(kind)
        )
    return None


def annotation_of(kind: type[object], name: str) -> object:
    """Returns the annotation of a field. Raises: `NameError`."""
    return (
        pydantic_fields(kind)[name].annotation if is_model(kind) else field_annotation(kind, name)
    )


def add_part_annotations(found: list[object], annotation: object, place: object) -> None:
    """Adds what a container's annotation may declare for the index or key `place`.

    Nothing is added twice, or the list would double with each level of a recursive union.
    """
    for member in members_of(annotation):
        kind, arguments = class_of(member), get_args(member)
        if is_named_tuple(kind) or is_typed_dict(kind):
            names = dict[object, str](enumerate(getattr(kind, "_fields", ())))
            field = field_annotation(kind, names.get(place, str(place)))
            part = substitute(field, type_arguments(member))
        elif kind is tuple and arguments and arguments[-1] is not Ellipsis:
            if not (isinstance(place, int) and 0 <= place < len(arguments)):
                continue
            part = arguments[place]
        elif arguments and fields_of(kind) is None and kind is not object:
            part = arguments[-1] if issubclass(kind, Mapping) else arguments[0]
        elif kind is object:
            part = member  # the parts of `Any` or of a type variable have no declared type either
        else:
            continue
        if part not in found:
            found.append(part)


def set_field(instance: object, name: str, value: object) -> None:
    """Sets a field without validation, also in a frozen instance."""
    if is_struct(type(instance)):
        sys.modules["msgspec"].structs.force_setattr(instance, name, value)
    else:
        object.__setattr__(instance, name, value)
