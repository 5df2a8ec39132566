"""Tells from a class alone which keys of a dict it drops when it reads that dict.

Parsing the dict again with other values would show more, but a validator must get only what was
sent.
"""

import dataclasses
import inspect
from collections.abc import Collection, Iterable, Iterator, Mapping
from types import CodeType
from typing import cast

from durable_core.engines.values import (
    Field,
    cached_by_class,
    computed_keys,
    config_of,
    fields_of,
    input_paths,
    is_mapping,
    is_root_model,
    is_struct,
    nodes_of,
    pydantic_fields,
)

# The node types in pydantic's schema whose validator gets the raw dict, and not the parsed fields.
_WITH_DICT = ("function-before", "function-wrap", "function-plain")


def dropped_keys(
    read: object, stored: Mapping[str, object], outer: Iterable[type[object]]
) -> list[str]:
    """Returns the keys of a dict that were not used for the instance `read`.

    `outer` are the classes around it, whose validators may have changed the dict. A validator is
    taken to read each key that its code names. If it names none, and has filled a field, then any
    key may have been its source.
    """
    kind = type(read)
    if config_of(kind).get("extra") == "allow" or is_root_model(kind):
        return []
    known = _known_keys(kind)
    unknown = [key for key in stored if key not in known]
    of_code = [texts for one in (*outer, kind) if (texts := _texts_in_code(one)) is not None]
    unnamed = [key for key in unknown if not any(key in texts for texts in of_code)]
    if of_code and unnamed == unknown and _has_filled_field(read, stored):
        return []
    return unnamed


@cached_by_class
def _known_keys(kind: type[object]) -> Collection[object]:
    known = set[object](computed_keys(kind))
    for field in fields_of(kind) or ():
        known |= _keys_of(kind, field)
    if is_struct(kind):
        known.add(getattr(kind, "__struct_config__").tag_field)  # noqa: B009 - any class
    return known


def _keys_of(kind: type[object], field: Field) -> set[object]:
    paths = input_paths(kind, field.name) if pydantic_fields(kind) else []
    return {field.key, *(path[0] for path in paths)}


def _has_filled_field(read: object, stored: Mapping[str, object]) -> bool:
    """Returns whether a field may have been set although the dict has none of its keys."""
    kind = type(read)
    # Only a pydantic model knows which of its fields were set.
    given: Collection[str] | None = getattr(read, "model_fields_set", None)
    return any(
        _keys_of(kind, field).isdisjoint(stored)
        for field in fields_of(kind) or ()
        if given is None or field.name in given
    )


@cached_by_class
def _texts_in_code(kind: type[object]) -> Collection[str] | None:
    """Returns the string constants in a class's own validators that get the raw dict.

    Returns `None` if the class has no such validator.
    """
    functions = [
        function
        for function in _functions_with_dict(kind)
        if not str(getattr(function, "__module__", "")).startswith("pydantic")
    ]
    codes = [getattr(one, "__code__", None) for one in functions]
    return frozenset(_texts_in(tuple(codes))) if functions else None


def _functions_with_dict(kind: type[object]) -> Iterator[object]:
    for node in nodes_of(kind):
        function: object = None
        if node.get("custom_init"):
            function = getattr(node["cls"], "__init__")  # noqa: B009 - of the class
        elif node.get("type") in _WITH_DICT:
            function = node["function"]
        elif node.get("type") == "tagged-union":
            function = node["discriminator"]
        if is_mapping(function):
            # The schema wraps a validator's function in a dict, but not a serializer's.
            function = function["function"]
        if callable(function):
            yield inspect.unwrap(function)


def _texts_in(constant: object) -> Iterator[str]:
    if isinstance(constant, str):
        yield constant
    elif isinstance(constant, CodeType):
        yield from _texts_in(constant.co_consts)
    elif isinstance(constant, (tuple, frozenset)):
        for part in cast("Iterable[object]", constant):
            yield from _texts_in(part)


@cached_by_class
def stored_keys(kind: type[object]) -> Mapping[str, str | int]:
    """Returns the key of each field that is stored. Other fields may hold circular references."""
    fields = fields_of(kind) or ()
    if dataclasses.is_dataclass(kind):
        names = {field.name for field in dataclasses.fields(kind) if field.init}
        return {field.name: field.key for field in fields if field.name in names}
    return {field.name: field.key for field in fields if field.is_kept}
