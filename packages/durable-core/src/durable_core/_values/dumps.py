"""Turns a pydantic model or a msgspec struct into a deterministic plain form, with metadata.

The libraries write a set in the order of the hashes, which differs between processes, and keep
neither zones nor unset fields. So the object and the dump are walked side by side. Where a custom
serializer has changed the structure, the dump is unchanged.
"""

import sys
from collections.abc import Collection, Iterable, Mapping
from datetime import datetime, time
from typing import TYPE_CHECKING, cast

from durable_core._exceptions import NotEncodable
from durable_core._values.classes import (
    SCALARS,
    fields_of,
    is_mapping,
    is_model,
    is_root_model,
    is_sequence,
    is_set,
    maxlen_of,
)
from durable_core._values.declared_forms import is_path_class, rank_in_set
from durable_core._values.notes import with_metadata
from durable_core._values.rows import check_loaded, is_row, note_plain_fields
from durable_core._values.subclasses import as_base
from durable_core._values.zones import with_zone

if TYPE_CHECKING:
    from pydantic import BaseModel


def dump(instance: object) -> object:
    """Returns the plain form of a model or a struct."""
    if is_model(type(instance)):
        return _complete(instance, _dump_model(cast("BaseModel", instance)))
    return _complete(instance, sys.modules["msgspec"].to_builtins(instance, enc_hook=_as_base))


def _dump_model(model: BaseModel) -> object:
    try:
        # pydantic's warnings would quote values. The same problems show when the value is read
        # back.
        return model.model_dump(mode="json", by_alias=True, warnings=False)
    except UnicodeDecodeError:
        raise NotEncodable(
            "is a pydantic model with bytes that are not UTF-8: set ser_json_bytes='base64' and "
            "val_json_bytes='base64' in the model_config of the class that has the field"
        ) from None


def _as_base(value: object) -> object:
    """Converts a part that msgspec does not know."""
    if is_path_class(type(value)):
        return str(value)
    base = as_base(value)
    if base is value:
        raise TypeError(f"Encoding objects of type {type(value).__name__} is unsupported")
    return base


def dict_places(
    value: Mapping[object, object], stored: Collection[object]
) -> Iterable[tuple[object, object]]:
    """Returns each key of a dict with the key that stands for it in the plain form, where an int or
    a date has become text.
    """
    if all(key in stored for key in value):
        return zip(value, value, strict=True)
    return zip(value, stored, strict=True) if len(value) == len(stored) else ()


def _complete(value: object, dumped: object) -> object:
    kind = type(value)
    if isinstance(value, (datetime, time)):
        return with_zone(value, dumped)
    if is_root_model(kind):
        return _complete(vars(value)["root"], dumped)
    if type(dumped) is tuple:
        dumped = list(cast("tuple[object, ...]", dumped))
    if type(dumped) in (dict, list):
        # It may also be a list, which is indexed in the same way.
        parts = cast("dict[object, object]", dumped)
        for place, part in _parts(value, parts):
            if type(part) not in SCALARS:
                parts[place] = _complete(part, parts[place])
        dumped = _in_fixed_order(value, dumped)
    if (maxlen := maxlen_of(value)) is not None:
        return with_metadata(dumped, {"maxlen": maxlen})
    if is_model(kind):
        if is_row(kind):
            check_loaded(value)
            note_plain_fields(value, dumped)
        given = cast("BaseModel", value).model_fields_set
        if unset := [field.name for field in fields_of(kind) or () if field.name not in given]:
            return with_metadata(dumped, {"unset": unset})
    return dumped


def _parts(value: object, dumped: Collection[object]) -> Iterable[tuple[object, object]]:
    """Returns the parts of an object, each with its place in the dump."""
    places = dumped if is_mapping(dumped) else range(len(dumped))
    if (fields := fields_of(type(value))) is not None:
        return [
            (field.key, getattr(value, field.name, None)) for field in fields if field.key in places
        ]
    if is_mapping(value) and is_mapping(dumped):
        return [(place, value[key]) for key, place in dict_places(value, places)]
    if (is_sequence(value) or is_set(value)) and is_sequence(dumped) and len(value) == len(dumped):
        return enumerate(value)
    return ()


def _in_fixed_order(value: object, dumped: object) -> object:
    """Sorts the items of a set and the fields of a class.

    Dicts keep their order, and so do the extra fields of a model.
    """
    if is_set(value) and is_sequence(dumped):
        return sorted(dumped, key=rank_in_set)
    if (
        is_mapping(dumped)
        and fields_of(type(value)) is not None
        and not getattr(value, "__pydantic_extra__", None)
    ):
        return {key: dumped[key] for key in sorted(dumped, key=str)}
    return dumped
