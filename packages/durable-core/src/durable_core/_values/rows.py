"""Rows of SQLModel: pydantic models with `table=True`, which SQLAlchemy maps.

Such a class validates nothing when built, so the fields would keep the plain form. The fields are
converted here, without the constraints and validators that the row itself has never passed.

Clauses: [RUN-VALUE-ROW]
"""

import json
import sys
from collections.abc import Iterable
from typing import TYPE_CHECKING, Protocol, cast

from durable_core._exceptions import NotEncodable
from durable_core._values.classes import (
    SCALARS,
    cached_by_class,
    fields_of,
    is_mapping,
    is_sequence,
    pydantic_fields,
    set_field,
)
from durable_core._values.notes import with_metadata

if TYPE_CHECKING:
    from pydantic import TypeAdapter


class _State(Protocol):
    """What SQLAlchemy knows about an instance."""

    expired_attributes: Iterable[str]
    callables: Iterable[str]  # the attributes that its query has deferred


def is_row(kind: type[object]) -> bool:
    """Returns whether a class is a table class of SQLModel."""
    return hasattr(kind, "__sqlmodel_relationships__") and hasattr(kind, "__mapper__")


def check_loaded(row: object) -> None:
    """Refuses a row whose columns are still in the database: pydantic would omit those.

    To load the columns here would use the application's session outside its thread.
    """
    held = vars(row)
    state = cast("_State", held.get("_sa_instance_state"))
    if getattr(state, "key", None) is None:  # the row was never saved
        return
    unloaded = {*state.expired_attributes, *state.callables}
    missing = [
        name
        for name, field in pydantic_fields(type(row)).items()
        # A missing field without a default may just never have been set, so it counts only if
        # SQLAlchemy lists it as unloaded.
        if name not in held and not field.exclude and (name in unloaded or not field.is_required())
    ]
    if missing:
        raise NotEncodable(
            f"holds a row of {type(row).__name__} that has not loaded {', '.join(missing)}, as "
            "after a commit: call session.refresh(row), or use expire_on_commit=False"
        )


def convert_rows(read: object) -> None:
    """Converts the fields of every SQLModel row inside a value to their declared types."""
    if is_row(type(read)):
        for name, converted in _conversions(read).items():
            set_field(read, name, converted)
    for part in _parts_of(read):
        if type(part) not in SCALARS:
            convert_rows(part)


def _parts_of(value: object) -> Iterable[object]:
    if (fields := fields_of(type(value))) is not None:
        return [getattr(value, field.name, None) for field in fields]
    if is_mapping(value):
        return value.values()
    return value if is_sequence(value) else ()


def note_plain_fields(row: object, dumped: object) -> None:
    """Marks the fields that hold a plain value despite their type, so that a read keeps it.

    An example is the int 0 in a `Decimal` column of a new row.
    """
    if type(dumped) is not dict:  # the class has a serializer of its own
        return
    parts = cast("dict[object, object]", dumped)
    conversions = _conversions(row)
    for field in fields_of(type(row)) or ():
        if field.name in conversions and field.key in parts:
            parts[field.key] = with_metadata(parts[field.key], {"is_plain": True})


def _conversions(row: object) -> dict[str, object]:
    """Returns the value in the declared type for each field that holds its plain form."""
    conversions: dict[str, object] = {}
    for name, adapter in _adapters_of(type(row)).items():
        held = vars(row).get(name)
        if not _is_json(held):
            continue
        try:
            converted = adapter.validate_json(json.dumps(held))
        except TypeError, ValueError:
            continue  # the value does not fit its annotation, and stays as it is
        # Convert only to types that JSON lacks. Otherwise the text "5" would become 5.
        if not _is_json(converted):
            conversions[name] = converted
    return conversions


def _is_json(value: object) -> bool:
    if type(value) is dict:
        items = cast("dict[object, object]", value).items()
        return all(type(key) is str and _is_json(part) for key, part in items)
    if type(value) is list:
        return all(map(_is_json, cast("list[object]", value)))
    return type(value) in SCALARS


@cached_by_class
def _adapters_of(kind: type[object]) -> dict[str, TypeAdapter[object]]:
    """Returns what reads each field, if pydantic knows its type."""
    pydantic = sys.modules["pydantic"]
    adapters: dict[str, TypeAdapter[object]] = {}
    for name, field in pydantic_fields(kind).items():
        try:
            adapters[name] = pydantic.TypeAdapter(field.annotation)
        except pydantic.PydanticUserError:
            continue
    return adapters
