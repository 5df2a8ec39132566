"""Describes a declared type as JSON, which is called its *shape*.

With that, a client can check a signal's value without having the application's classes.

Clauses: [RUN-ANSWER-FIELDS]

A shape errs on the side of accepting: where only code can decide, as with a validator that runs
before the type is checked, the shape says "any".
"""

import dataclasses
import sys
from collections.abc import Iterable, Iterator, Sequence
from datetime import datetime, timedelta
from enum import Enum
from inspect import getattr_static
from types import NoneType
from typing import (
    TYPE_CHECKING,
    Literal,
    NamedTuple,
    NotRequired,
    TypedDict,
    cast,
    get_args,
    get_origin,
)

from durable_core.codec import plain
from durable_core.engines.values import (
    BASE64,
    DICTS,
    LISTS,
    SETS,
    TIMES,
    class_of,
    computed_keys,
    config_of,
    declared_keys,
    field_types,
    fields_of,
    input_paths,
    is_alias,
    is_named_tuple,
    is_path_class,
    is_root_model,
    is_stored_as_text,
    is_struct,
    is_typed_dict,
    is_union,
    origin_of,
    pydantic_fields,
    real_class,
    unwrap,
    written_annotations,
)
from durable_core.errors import Misconfigured, NotEncodable

if TYPE_CHECKING:
    from msgspec import Struct


class FieldShape(TypedDict):
    """A field of a class. May be given under any of `keys`, and the first key is shown."""

    keys: list[str]
    shape: Shape
    optional: NotRequired[bool]


class Shape(TypedDict, total=False):
    """A type, described as JSON. A client accepts any value for a `type` that it does not know."""

    # One of: any, null, bool, int, float, str, date, datetime, time, decimal, uuid, base64, choice,
    # list, tuple, dict, class, union.
    type: str
    # Whether a library such as pydantic also accepts other forms: "5" for an int, or a timestamp
    # for a datetime.
    lenient: bool
    duration: bool  # whether a float holds the seconds of a timedelta
    naive: bool  # whether a datetime may lack an offset
    limits: dict[str, float]  # by name: ge, gt, le, lt, min_length, max_length
    choices: list[object]
    # The shapes of a tuple's items or a union's members, or the one shape of a list's or dict's
    # values.
    parts: list[Shape]
    keys: str  # the type of a dict's keys, "int" or "uuid"; missing if any text will do
    fields: list[FieldShape]
    closed: bool  # whether a class refuses keys that it does not know


class _Reader(NamedTuple):
    """Which library parses a part of a value, and which types enclose that part."""

    library: Literal["", "pydantic", "msgspec"]
    is_strict: bool
    outer: tuple[object, ...]
    depth: int  # how many more levels of classes are described
    budget: Iterator[int]  # has an item for each part that may still be described


class TooManyParts(Exception):
    """A shape has more parts than its caller can use."""


_SCALARS: dict[object, str] = {
    NoneType: "null",
    bool: "bool",
    int: "int",
    float: "float",
    str: "str",
}
_LIMITS = ("ge", "gt", "le", "lt", "min_length", "max_length")
_CHANGES_TEXT = ("coerce_numbers_to_str", "str_strip_whitespace")


def shape_of(annotation: object, depth: int, most_parts: int = sys.maxsize) -> Shape:
    """Returns the shape of a type, with classes described down to `depth` levels.

    Raises: `TooManyParts`. Each level of a recursive union multiplies them.
    """
    return _shape(annotation, _Reader("", True, (), depth, iter(range(most_parts))))


def _shape(declared: object, reader: _Reader, given_metadata: Iterable[object] = ()) -> Shape:
    if next(reader.budget, None) is None:
        raise TooManyParts
    if declared in reader.outer:
        return {"type": "any"}
    if is_alias(declared):
        reader = reader._replace(outer=(*reader.outer, declared))
    metadata = list(given_metadata)
    try:
        annotation = unwrap(declared, metadata)
        metadata = (
            [one for given in metadata for one in getattr(given, "metadata", [given])]
            if reader.library
            else []
        )
        if not all(map(_only_restricts, metadata)):
            return {"type": "any"}
        if any(getattr(one, "strict", None) is False for one in metadata):
            reader = reader._replace(is_strict=False)
        shape = _bare_shape(annotation, reader)
    except NameError, Misconfigured, NotEncodable:
        # The type cannot be described. The worker reports that if it ever has to parse such a
        # value.
        return {"type": "any"}
    limits = {
        name: limit
        for one in metadata
        for name in _LIMITS
        if type(limit := getattr(one, name, None)) in (int, float)
    }
    if limits and all(abs(cast("float", limit)) < float("inf") for limit in limits.values()):
        shape["limits"] = cast("dict[str, float]", limits)
    return shape


def _only_restricts(metadata: object) -> bool:
    """Returns whether an `Annotated` item only adds constraints, and accepts no further types."""
    kind = type(metadata)
    is_constraint = kind.__module__ == "annotated_types" or kind.__name__ in (
        "Meta",
        "Strict",
        "Tag",
        "Discriminator",
    )
    if kind.__name__ == "_PydanticGeneralMetadata":
        return not any(
            getattr(metadata, name, False) for name in ("coerce_numbers_to_str", "strip_whitespace")
        )
    return is_constraint or kind is str or kind.__name__.endswith("Serializer")


def _bare_shape(annotation: object, reader: _Reader) -> Shape:
    kind, arguments = class_of(annotation), get_args(annotation)
    if is_union(annotation):
        return {"type": "union", "parts": [_shape(member, reader) for member in arguments]}
    if get_origin(annotation) is Literal:
        return {"type": "choice", "choices": [plain(one) for one in arguments]}
    if kind in _SCALARS:
        return (
            {"type": _SCALARS[kind]}
            if reader.is_strict
            else {"type": _SCALARS[kind], "lenient": True}
        )
    if (
        kind in LISTS
        or kind in SETS
        or (origin_of(annotation) is tuple and (not arguments or arguments[-1] is Ellipsis))
    ):
        return {"type": "list", "parts": [_shape(arguments[0] if arguments else object, reader)]}
    if get_origin(annotation) is tuple:
        return {"type": "tuple", "parts": [_shape(one, reader) for one in arguments]}
    if kind in DICTS:
        return _of_dict(annotation, reader)
    if issubclass(kind, Enum):
        return _of_enum(kind, reader)
    if fields_of(kind) is not None or is_typed_dict(kind) or is_named_tuple(kind):
        inner = reader._replace(outer=(*reader.outer, annotation), depth=reader.depth - 1)
        return (
            _of_class(annotation, inner)
            if reader.depth and annotation not in reader.outer
            else {"type": "any"}
        )
    return _of_format(kind, reader)


def _of_dict(annotation: object, reader: _Reader) -> Shape:
    arguments = get_args(annotation)
    shape = Shape(type="dict", parts=[_shape(arguments[1] if arguments else object, reader)])
    if not reader.library and (keys := declared_keys(annotation)) is not None:
        shape["keys"] = keys.__name__.lower()
    return shape


def is_closed_enum(kind: type[Enum]) -> bool:
    """Returns whether an enum takes the values of its members alone.

    An enum that defines `_missing_` takes other values too.
    """
    return getattr_static(kind, "_missing_") is vars(Enum)["_missing_"]


def _of_enum(kind: type[Enum], reader: _Reader) -> Shape:
    if not is_closed_enum(kind):
        return {"type": "any"}
    shape: Shape = {"type": "choice", "choices": [plain(one) for one in kind]}
    return shape if reader.is_strict else shape | {"lenient": True}


def _of_format(kind: type[object], reader: _Reader) -> Shape:
    if kind is timedelta:
        return {"type": "any"} if reader.library else {"type": "float", "duration": True}
    if is_path_class(kind) and not reader.library:
        return {"type": "str"}
    if kind is bytes and not reader.library:
        return Shape(type="class", fields=[_field([BASE64], {"type": BASE64}, True)], closed=True)
    if kind.__name__ == "AwareDatetime" and reader.library == "pydantic":
        return {"type": "datetime", "lenient": True}
    kind = real_class(kind)
    if kind not in TIMES and not is_stored_as_text(kind):
        return {"type": "any"}
    shape: Shape = {"type": kind.__name__.lower()}
    if reader.library == "pydantic" or (reader.library and shape["type"] == "decimal"):
        shape["lenient"] = True
    if reader.library and issubclass(kind, datetime):
        shape["naive"] = True
    return shape


def _of_class(annotation: object, reader: _Reader) -> Shape:
    kind = class_of(annotation)
    if hasattr(kind, "__pydantic_decorators__"):
        return _of_pydantic(
            kind, reader._replace(library="pydantic", is_strict=bool(config_of(kind).get("strict")))
        )
    if is_struct(kind):
        return _of_struct(annotation, reader._replace(library="msgspec", is_strict=True))
    if reader.library == "pydantic":  # the enclosing model may give its fields aliases
        return {"type": "any"}
    if is_named_tuple(kind):
        types = field_types(annotation, getattr(kind, "_fields", ())).values()
        return (
            {"type": "any"}
            if reader.library
            else {"type": "tuple", "parts": [_shape(one, reader) for one in types]}
        )
    required = _required_fields(kind)
    types_by_name = field_types(annotation, required)
    fields = [
        _field([name], _shape(types_by_name[name], reader), is_required)
        for name, is_required in required.items()
    ]
    return {"type": "class", "fields": fields}


def _required_fields(kind: type[object]) -> dict[str, bool]:
    """Returns for each field of a dataclass or a typed dict whether it has to be given."""
    if dataclasses.is_dataclass(kind):
        missing, fields = dataclasses.MISSING, dataclasses.fields(kind)
        return {
            field.name: field.default is missing and field.default_factory is missing
            for field in fields
            if field.init
        }
    required: frozenset[str] = getattr(kind, "__required_keys__", frozenset())
    # Under `from __future__ import annotations`, `__required_keys__` does not see `NotRequired`.
    return {
        name: name in required and "NotRequired" not in str(hint)
        for name, hint in written_annotations(kind).items()
    }


def _of_struct(annotation: object, reader: _Reader) -> Shape:
    config = cast("type[Struct]", class_of(annotation)).__struct_config__
    if config.array_like:
        return {"type": "list"}
    described = sys.modules["msgspec"].structs.fields(annotation)
    fields = [
        _field([field.encode_name], _shape(field.type, reader), field.required)
        for field in described
    ]
    if config.tag_field is not None:
        fields.append(
            _field([config.tag_field], {"type": "choice", "choices": [config.tag]}, False)
        )
    return {"type": "class", "fields": fields, "closed": config.forbid_unknown_fields}


def _of_pydantic(kind: type[object], reader: _Reader) -> Shape:
    decorators, config = getattr(kind, "__pydantic_decorators__"), config_of(kind)  # noqa: B009 a model or a dataclass
    is_custom = getattr(kind, "__pydantic_custom_init__", False) or any(
        "__get_pydantic_core_schema__" in vars(base)
        for base in kind.__mro__
        if not base.__module__.startswith("pydantic")
    )
    if is_custom or any(
        one.info.mode != "after"
        for one in (decorators.model_validators | decorators.root_validators).values()
    ):
        return {"type": "any"}
    validators = [
        one.info for one in (decorators.field_validators | decorators.validators).values()
    ]
    converted = {
        name for validator in validators if validator.mode != "after" for name in validator.fields
    }
    fields: list[FieldShape] = []
    is_closed = config.get("extra") == "forbid" and not computed_keys(kind)
    for field in fields_of(kind) or ():
        info, paths = pydantic_fields(kind)[field.name], input_paths(kind, field.name)
        is_described = converted.isdisjoint((field.name, "*")) and all(
            len(path) == 1 for path in paths
        )
        is_described = is_described and not any(config.get(name) for name in _CHANGES_TEXT)
        shape: Shape = (
            _shape(info.annotation, reader, info.metadata) if is_described else {"type": "any"}
        )
        if is_root_model(kind):
            return shape
        keys = dict.fromkeys([*(str(path[0]) for path in paths), str(field.key)])
        fields.append(_field(list(keys), shape, info.is_required()))
    return {"type": "class", "fields": fields, "closed": is_closed}


def _field(keys: Sequence[str], shape: Shape, is_required: bool) -> FieldShape:
    return (
        {"keys": list(keys), "shape": shape}
        if is_required
        else {"keys": list(keys), "shape": shape, "optional": True}
    )
