"""Finds the part of an argument that would lose its type, because nothing declares it."""

from collections.abc import Iterable, Iterator, Mapping, Sequence, Set
from contextlib import suppress
from typing import Literal, cast, get_args, get_origin

from durable_core.engines.values import (
    SCALARS,
    Comparison,
    Path,
    annotation_of,
    class_of,
    fields_of,
    members_of,
)
from durable_flow.runtime._interface.values import stored_keys

_CONTAINERS = (dict, list, tuple, set, frozenset)
_MOST_TYPES = 200  # stop after this many, since a generic alias can expand without end


def is_open(annotation: object, seen: list[object]) -> bool:
    """Returns whether a type may have an undeclared part, such as another key of a `TypedDict`."""
    if annotation is Ellipsis or annotation in seen:
        return False
    seen.append(annotation)
    try:
        members = members_of(annotation)
        return len(seen) > _MOST_TYPES or any(_is_open_member(one, seen) for one in members)
    except Exception:  # an annotation cannot be evaluated, which the parser will report
        return True


def _is_open_member(member: object, seen: list[object]) -> bool:
    if get_origin(member) is Literal:
        return False
    kind = class_of(member)
    if _keeps_other_keys(kind):
        return True
    if (fields := fields_of(kind)) is not None:
        return any(is_open(annotation_of(kind, field.name), seen) for field in fields)
    if parts := get_args(member):
        return any(is_open(part, seen) for part in parts)
    return kind is object or (issubclass(kind, Iterable) and not issubclass(kind, (str, bytes)))


def _keeps_other_keys(kind: type) -> bool:
    """Returns whether this is a `TypedDict`, or a pydantic model with `extra="allow"`."""
    config: Mapping[str, object] = getattr(kind, "model_config", {})
    return hasattr(kind, "__required_keys__") or config.get("extra") == "allow"


def describe_undeclared(declared: object, given: object, read: object) -> str | None:
    """Describes the first part that the job would get as plain JSON, if there is one."""
    with suppress(Exception):  # a custom `__eq__` may raise, and a cyclic value may recurse
        if given == read:
            return None
    comparison = Comparison(declared)
    for path, part, read_part in _converted(given, read, Path(None, "the value")):
        # A conversion to a declared type, as of a `UUID` to `str`, is what the job asks for.
        if type(read_part) is dict or _is_free_form(comparison.annotations_at(path)):
            return (
                f"{path} is of type {type(part).__name__}, and the job would get it as plain JSON: "
                "declare that type in the annotation of the parameter or field"
            )
    return None


def _is_free_form(annotations: Sequence[object]) -> bool:
    classes = [class_of(member) for one in annotations for member in members_of(one)]
    return not classes or object in classes


def _converted(given: object, read: object, path: Path) -> Iterator[tuple[Path, object, object]]:
    """Yields each part that is read as plain JSON."""
    fields = {field.name for field in fields_of(type(read)) or ()}
    for name, part, read_part in _paired(given, read):
        owner = type(read) if name in fields else None
        is_instance = type(read_part) is type(part) and fields_of(type(part)) is not None
        if is_instance or issubclass(type(part), _CONTAINERS):
            yield from _converted(part, read_part, Path(path, name, owner))
        elif type(part) not in SCALARS:
            is_json = type(read_part) in SCALARS or type(read_part) is dict
            if is_json and part != read_part:
                yield Path(path, name, owner), part, read_part


def _paired(given: object, read: object) -> Iterable[tuple[object, object, object]]:
    """Returns the name of each part of a container, with the value before and after."""
    if isinstance(given, dict):
        members = cast("Mapping[object, object]", given)
        if isinstance(read, dict):
            after = cast("Mapping[object, object]", read)
            return [(key, part, after[key]) for key, part in members.items() if key in after]
        fields = [
            (field.name, members[key], getattr(read, field.name, None))
            for field in fields_of(type(read)) or ()
            for key in members.keys() & {field.name, field.key}
        ]
        return [*fields, *_paired(members, getattr(read, "__pydantic_extra__", None) or {})]
    if isinstance(given, (list, tuple)) and isinstance(read, (list, tuple)):
        items, read_items = cast("Sequence[object]", given), cast("Sequence[object]", read)
        return zip(range(len(items)), items, read_items, strict=False)
    if isinstance(given, (set, frozenset)) and isinstance(read, (set, frozenset)):
        sent, got = cast("Set[object]", given), cast("Set[object]", read)
        return zip(range(len(sent)), sent - got, got - sent, strict=False)
    return _paired_fields(given, read)  # pyright: ignore[reportUnknownArgumentType]


def _paired_fields(given: object, read: object) -> list[tuple[str, object, object]]:
    names = stored_keys(type(read)) if type(read) is type(given) else ()
    return [
        (name, getattr(given, name, None), field)
        for name in names
        if (field := getattr(read, name, None)) is not None  # a model may leave a field out
    ]
