"""Finds the types of which no value can be stored, though their class can be a parser.

A class reads its fields only on getting a value, which for a step is after the step function has
run. Where some value might do, such as an empty list or `None`, the type is not refused.

Clauses: [RUN-VALUE-UNSTORABLE]
"""

import dataclasses
from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import cast, get_args

from durable_core._exceptions import INSTEAD, Misconfigured
from durable_core._values import classes, hints
from durable_core._values.declared_forms import is_path_class
from durable_core._values.readers import OrNone, field_types, form_of, is_type

type _Schema = Mapping[str, object]  # a part of pydantic's core schema
type _Seen = tuple[object, ...]  # the enclosing types, to stop at a class that contains itself
# Each type seen, with the reason why it cannot be stored, or "". A list, as types may be
# unhashable.
type _Found = list[tuple[object, str]]

_OF_JSON = (str, int, float, bool, type(None), list, dict)


def check_storable(parse: object) -> None:
    """Raises `Misconfigured`, naming the field, if a parser is a type that no record can have."""
    if isinstance(parse, OrNone) or not is_type(parse):
        return
    if obstacle := _obstacle_of_whole(parse):
        raise Misconfigured(f"no value of {hints.name_of(parse)} can be stored: {obstacle}")


@classes.cached_by_annotation
def _obstacle_of_whole(declared: object) -> str:
    return _obstacle(declared, [], 0)


def _obstacle(declared: object, found: _Found, depth: int) -> str:
    """Returns why no value of a type can be stored, or `""`. It looks into each type once."""
    for known, obstacle in found:
        if known == declared:
            return obstacle
    if depth > hints.DEEPEST_TYPE:
        return ""
    index = len(found)
    found.append((declared, ""))  # a placeholder, which ends the recursion of a recursive class
    obstacle = _look_into(declared, found, depth + 1)
    found[index] = declared, obstacle
    return obstacle


def _look_into(declared: object, found: _Found, depth: int) -> str:
    try:
        annotation = hints.unwrap(declared)
        form_of(declared if is_type(declared) else object)
    except (Misconfigured, NameError) as refused:
        return str(refused)
    kind, parts = hints.class_of(annotation), get_args(annotation)
    if hints.is_union(annotation):
        obstacles = [_obstacle(member, found, depth) for member in parts]
        return obstacles[0] if all(obstacles) else ""
    if kind is tuple and Ellipsis not in parts:
        return _first(_obstacle(part, found, depth) for part in parts)
    if classes.is_model(kind):
        if _has_own_methods(kind):
            return ""
        return _in_schema(getattr(kind, "__pydantic_core_schema__"), {})  # noqa: B009 - any class
    if classes.is_struct(kind):
        return _in_struct(annotation)
    fields = field_types(annotation, _required_fields(kind))
    in_fields = _first(
        _within(kind.__name__, name, _obstacle(part, found, depth)) for name, part in fields.items()
    )
    return in_fields or _in_constructor(kind, fields)


def _first(obstacles: Iterable[str]) -> str:
    return next(filter(None, obstacles), "")


def _within(owner: str, field: str, obstacle: str) -> str:
    return obstacle and f"in {owner}.{field}, {obstacle}"


def _required_fields(kind: type[object]) -> Iterable[str]:
    """Returns the fields that are in every record of a class."""
    if dataclasses.is_dataclass(kind):
        return [field.name for field in dataclasses.fields(kind) if field.init]
    if classes.is_typed_dict(kind):
        required: frozenset[str] = vars(kind)["__required_keys__"]
        # `__required_keys__` misses a `NotRequired` that is inside a string annotation.
        return [
            name
            for name, written in hints.written_annotations(kind).items()
            if name in required and "NotRequired" not in str(written)
        ]
    return getattr(kind, "_fields", ()) if classes.is_named_tuple(kind) else ()


def _in_constructor(kind: type[object], fields: Mapping[str, object]) -> str:
    """Finds a dataclass that needs more than its fields, such as an `InitVar`."""
    if not dataclasses.is_dataclass(kind) or classes.pydantic_fields(kind):
        return ""
    try:
        hints.signature_of(kind).bind(**fields)
    except TypeError as error:
        return f"{kind.__name__} cannot be built from its fields: {error}"
    return ""


def _has_own_methods(model: type[object]) -> bool:
    """Returns whether the application's code writes or reads a model, whatever its schema says."""
    return any(
        not getattr(model, name).__module__.startswith(("pydantic.", "sqlmodel."))
        for name in ("model_dump", "model_validate_json")
    )


def _of_arbitrary_class(kind: object) -> str:
    """Returns why a field that accepts only instances of `kind` cannot be stored, or `""`."""
    with suppress(TypeError):  # some classes refuse `issubclass`
        if isinstance(kind, type) and not any(issubclass(one, kind) for one in _OF_JSON):
            return f"{kind.__name__} cannot be saved: {INSTEAD}"
    return ""


def _in_schema(schema: _Schema, definitions: Mapping[object, _Schema], owner: str = "") -> str:
    """Returns why no value of a pydantic schema can be stored, or `""`.

    It does not look into a part whose input the application's own code reads.
    """
    # Each cast here relies on the structure of pydantic's core schema.
    inner = cast("_Schema", schema.get("schema"))
    match schema["type"]:
        case "definitions":
            listed = cast("list[_Schema]", schema["definitions"])
            return _in_schema(inner, {one["ref"]: one for one in listed})
        case "definition-ref" if (name := schema["schema_ref"]) in definitions:
            others = {key: one for key, one in definitions.items() if key != name}
            return _in_schema(definitions[name], others)
        case "model" if not schema.get("custom_init") and "serialization" not in schema:
            return _in_schema(inner, definitions, hints.name_of(schema["cls"]))
        case "function-after" if "serialization" not in schema:
            return _in_schema(inner, definitions, owner)
        case "model-fields":
            fields = cast("Mapping[str, _Schema]", schema["fields"])
            return _first(
                _within(owner, name, _in_field(field, definitions))
                for name, field in fields.items()
            )
        case "is-instance":
            return _of_arbitrary_class(schema["cls"])
        case _:
            return ""


def _in_field(field: _Schema, definitions: Mapping[object, _Schema]) -> str:
    schema = cast("_Schema", field["schema"])
    has_default = schema["type"] == "default"
    if field.get("serialization_exclude"):
        # With a validation alias, an excluded field may read what another field writes.
        is_lost = not has_default and "validation_alias" not in field
        return "an excluded field needs a default" if is_lost else ""
    if not has_default:
        return _in_schema(schema, definitions)
    if "serialization_exclude_if" in field or "on_error" in schema or _is_none(schema):
        return ""
    return _in_schema(cast("_Schema", schema["schema"]), definitions)


def _is_none(with_default: _Schema) -> bool:
    """Returns whether a default is `None`, which is stored whatever the field declares."""
    return "default" in with_default and with_default["default"] is None


def _in_struct(annotation: object) -> str:
    from msgspec import inspect as types  # the application has already imported msgspec

    def within(info: types.Type, seen: _Seen) -> str:
        if isinstance(info, types.CustomType):
            return "" if is_path_class(info.cls) else _of_arbitrary_class(info.cls)
        if not isinstance(info, types.StructType) or info.cls in seen:
            return ""
        return _first(
            _within(hints.name_of(info.cls), field.name, within(field.type, (*seen, info.cls)))
            for field in info.fields
            if field.required
        )

    try:
        return within(types.type_info(annotation), ())
    except TypeError as refused:  # msgspec does not support the type, and would refuse each value
        return str(refused)
