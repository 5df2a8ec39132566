"""Checks that an argument reaches the job unchanged."""

import copy
import dataclasses
import sys
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import cast

from durable_core.codec import JsonCodec
from durable_core.engines.values import SCALARS, copy_of, is_plain, real_class
from durable_core.errors import NotEncodable
from durable_flow.runtime._interface.values import stored_keys

_JSON = JsonCodec()
_JSON_TYPES = (str, int, float, bool, list, dict, type(None))
_DEEPEST = 200  # levels; the codec refuses a value that is deeper, or contains itself


def as_stored(value: object) -> object:
    """Returns a value as read back from JSON. Raises: `NotEncodable`."""
    return _JSON.decode(_JSON.encode(value))


def own_copy(arguments: dict[str, object]) -> dict[str, object]:
    """Returns a copy of the arguments that a function may change."""
    if SCALARS.issuperset(map(type, arguments.values())):
        return dict(arguments)
    if is_plain(arguments):
        return cast("dict[str, object]", copy_of(arguments))  # a dict remains a dict
    return copy.deepcopy(arguments)


def prepared(value: object, place: str, depth: int = 0) -> object:
    """Returns an argument with Django's lazy strings evaluated, in the caller's language.

    Raises: `NotEncodable` for a model instance or a queryset, at any depth.
    """
    kind = type(value)  # `isinstance` would evaluate a lazy object
    if depth < _DEEPEST and kind is dict:
        items = cast("dict[object, object]", value).items()
        return {
            key: part if type(part) in SCALARS else prepared(part, f"{place}[{key!r}]", depth + 1)
            for key, part in items
        }
    if depth < _DEEPEST and kind in (list, tuple):
        parts = enumerate(cast("Sequence[object]", value))
        return [
            part if type(part) in SCALARS else prepared(part, f"{place}[{index}]", depth + 1)
            for index, part in parts
        ]
    if _is_of_django(kind, "django.utils.functional", "Promise") and hasattr(kind, "casefold"):
        return str(value)
    if _is_of_django(kind, "django.db.models", "QuerySet"):
        raise NotEncodable(f"{place} is a queryset: pass a list of primary keys")
    if _is_of_django(kind, "django.db.models", "Model") or hasattr(kind, "_sa_class_manager"):
        raise NotEncodable(
            f"{place} is an instance of the model {kind.__name__}, which would be out of date when "
            "the job runs: pass its primary key"
        )
    return value


def _is_of_django(kind: type, module: str, name: str) -> bool:
    base = getattr(sys.modules.get(module), name, None)  # an application need not have Django
    return base is not None and issubclass(kind, base)


def lost_types(given: object, read: object, place: str) -> Iterator[tuple[str, type]]:
    """Yields the place and the type of each part that would arrive as JSON or as a base class."""
    if _is_changed(given, read):
        yield place, real_class(type(given))
        return
    for step, part, read_part in _parts_of(given, read):
        if type(part) not in SCALARS:
            yield from lost_types(part, read_part, place + step)


def lost_keys(given: object, read: object, place: str) -> Iterator[str]:
    """Yields the place of each key of a dict that is read as a dataclass without such a field.

    A `TypedDict` keeps such keys, and pydantic has its own setting.
    """
    kind = type(read)
    is_plain_dataclass = dataclasses.is_dataclass(kind) and not hasattr(kind, "__pydantic_fields__")
    if is_plain_dataclass and issubclass(type(given), dict):
        # Unlike `dataclasses.fields`, this includes each `InitVar`.
        names: Iterable[str] = getattr(kind, "__dataclass_fields__", ())
        fields = {name: getattr(read, name, None) for name in names}
        keys = cast("Iterable[object]", given)
        yield from (f"{place}[{key!r}]" for key in keys if key not in fields)
        read = fields
    for step, part, read_part in _parts_of(given, read):
        if type(part) not in SCALARS:
            yield from lost_keys(part, read_part, place + step)


def _parts_of(given: object, read: object) -> Iterator[tuple[str, object, object]]:
    """Yields the path to each member, item or field, with the value before and after."""
    for name in stored_keys(type(given)):
        if (field := getattr(read, name, None)) is not None:  # a model may leave a field out
            yield f".{name}", getattr(given, name, None), field
    if isinstance(given, dict) and isinstance(read, dict):
        members = cast("Mapping[object, object]", read)
        for key, part in cast("Mapping[object, object]", given).items():
            yield f"[{key!r}]", part, members.get(key)
    elif isinstance(given, (list, tuple)) and isinstance(read, (list, tuple)):
        pairs = zip(cast("Sequence[object]", given), cast("Sequence[object]", read), strict=False)
        for index, (part, read_part) in enumerate(pairs):
            yield f"[{index}]", part, read_part


def _is_changed(given: object, read: object) -> bool:
    """Returns whether a value comes back as an unequal one of another type.

    JSON values do not count: text that an annotation turns into a date is only parsed.
    """
    kind = type(given)
    if kind in (set, frozenset):  # a set's items may have changed their type
        return given != read
    is_json = kind is tuple or issubclass(kind, _JSON_TYPES)
    return not is_json and kind is not type(read) and given != read
