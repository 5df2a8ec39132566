"""Renames the keys of a stored pydantic model to the keys that the model validates.

A model is stored under its serialization aliases, and reads its validation aliases. Where the two
differ, a field would be missing or fall back to its default. Computed fields are stored too, and
are no input. Nor is a default of `None` that the field's type does not allow.
"""

from collections.abc import Mapping, Sequence
from types import NoneType
from typing import TYPE_CHECKING, Literal, cast, get_args, get_origin

from durable_core._values.classes import (
    add_part_annotations,
    annotation_of,
    cached_by_class,
    fields_of,
    is_model,
    is_named_tuple,
    is_root_model,
    is_typed_dict,
    pydantic_fields,
)
from durable_core._values.hints import class_of, members_of, unwrap, written_annotations
from durable_core._values.notes import metadata_of
from durable_core._values.plain_form import is_dict, is_list

if TYPE_CHECKING:
    from pydantic import BaseModel

type KeyPath = Sequence[str | int]


def config_of(kind: type[object]) -> Mapping[str, object]:
    """Returns the configuration of a pydantic model or dataclass."""
    return getattr(kind, "model_config", None) or getattr(kind, "__pydantic_config__", {})


def input_paths(kind: type[object], name: str) -> list[KeyPath]:
    """Returns the places in the input where a pydantic class looks for a field, in order."""
    config, alias = (
        config_of(kind),
        getattr(pydantic_fields(kind).get(name), "validation_alias", None),
    )
    if alias is None or config.get("validate_by_alias") is False:
        return [[name]]
    paths: list[KeyPath] = [
        [one] if isinstance(one, str) else one.path for one in getattr(alias, "choices", [alias])
    ]
    return (
        [*paths, [name]]
        if config.get("populate_by_name") or config.get("validate_by_name")
        else paths
    )


def computed_keys(kind: type[object]) -> set[str]:
    """Returns the keys under which a model stores its computed fields."""
    computed = cast("type[BaseModel]", kind).model_computed_fields if is_model(kind) else {}
    return {info.alias or name for name, info in computed.items()}


@cached_by_class
def needs_renaming(kind: type[object]) -> bool:
    """Returns whether a class, or one inside it, reads other keys than it stores."""
    try:
        return any(_differs(one) for one in _classes_in(kind, []))
    except NameError:  # a type alias names a local of the function that defined it
        return False


def _differs(kind: type[object]) -> bool:
    if computed_keys(kind) and config_of(kind).get("extra") in ("allow", "forbid"):
        return True
    fields = fields_of(kind) if pydantic_fields(kind) else None
    return any(
        [field.key] != input_paths(kind, field.name)[0] or _has_unfit_default(kind, field.name)
        for field in fields or ()
    )


def _has_unfit_default(kind: type[object], name: str) -> bool:
    """Returns whether a field is like `count: int = None`, which pydantic allows, as it does not
    validate defaults.
    """
    info = pydantic_fields(kind).get(name)
    if info is None or info.default is not None:
        return False
    return {NoneType, object}.isdisjoint(map(class_of, members_of(info.annotation)))


def _classes_in(annotation: object, seen: list[object]) -> list[type[object]]:
    if annotation in seen:
        return []
    seen.append(annotation)
    annotation = unwrap(annotation)
    kind = class_of(annotation)
    names = [field.name for field in fields_of(kind) or ()]
    if is_named_tuple(kind) or is_typed_dict(kind):
        names = list(written_annotations(kind))
    inner = [*get_args(annotation), *(_annotation_or_object(kind, name) for name in names)]
    return [kind, *(found for one in inner for found in _classes_in(one, seen))]


def _annotation_or_object(kind: type[object], name: str) -> object:
    try:
        return annotation_of(kind, name)
    # The annotation names a local of the defining function, which only pydantic could resolve.
    except NameError:
        return object


def renamed(annotations: Sequence[object], stored: object) -> object:
    """Returns a stored value with its keys renamed to those that pydantic reads for these types."""
    members = [member for annotation in annotations for member in members_of(annotation)]
    members += [
        annotation_of(class_of(member), "root")
        for member in members
        if is_root_model(class_of(member))
    ]
    if is_list(stored):
        return [renamed(_parts(members, index), item) for index, item in enumerate(stored)]
    if not is_dict(stored):
        return stored
    kinds = [
        kind
        for member in members
        for kind in map(class_of, members_of(member))
        if not is_root_model(kind)
    ]
    closest = min(
        (kind for kind in kinds if fields_of(kind)),
        key=lambda kind: _distance(kind, stored),
        default=None,
    )
    if closest is None or (
        _distance(closest, stored) and any(issubclass(kind, Mapping) for kind in kinds)
    ):
        return {key: renamed(_parts(members, key), part) for key, part in stored.items()}
    return _renamed_fields(closest, stored)


def _parts(members: Sequence[object], place: object) -> list[object]:
    found: list[object] = []
    for member in members:
        add_part_annotations(found, member, place)
    return found


def _distance(kind: type[object], stored: Mapping[object, object]) -> int:
    """Returns in how many keys and `Literal` tags a stored value differs from what a class would
    have stored.
    """
    fields = [field for field in fields_of(kind) or () if field.is_kept]
    distance = len(stored.keys() ^ {*(field.key for field in fields), *computed_keys(kind)})
    for field in fields:
        annotation = unwrap(_annotation_or_object(kind, field.name))
        distance += get_origin(annotation) is Literal and stored.get(field.key) not in get_args(
            annotation
        )
    return distance


def _renamed_fields(kind: type[object], stored: Mapping[object, object]) -> dict[object, object]:
    fields = [field for field in fields_of(kind) or () if field.key in stored]
    stored_keys = {*(field.key for field in fields), *computed_keys(kind)}
    as_input = {key: part for key, part in stored.items() if key not in stored_keys}
    # Keys that the model would not have stored come from JSON that somebody wrote as its input.
    # They take precedence over the stored key of the same field.
    given = set(as_input)
    for field in fields:
        path = input_paths(kind, field.name)[0]
        is_default = stored[field.key] is None and field.name in metadata_of(stored).get(
            "unset", ()
        )
        if path[0] not in given and not (is_default and _has_unfit_default(kind, field.name)):
            _put(
                as_input,
                path,
                renamed([_annotation_or_object(kind, field.name)], stored[field.key]),
            )
    return as_input


def _put(container: object, path: KeyPath, value: object) -> object:
    """Returns a dict or list with a value at the end of an `AliasPath`.

    What is missing on the way is made.
    """
    if not path:
        return value
    place, rest = path[0], path[1:]
    if isinstance(place, str):
        mapping = container if is_dict(container) else {}
        mapping[place] = _put(mapping.get(place), rest, value)
        return mapping
    items = list(container) if is_list(container) else []
    items += [None] * ((place + 1 if place >= 0 else -place) - len(items))
    items[place] = _put(items[place], rest, value)
    return items
