"""`DeclaredKeys`: tells a former key of a nested `TypedDict` from one that it has never declared.

A nested `TypedDict` often describes only a part of a payload, so an undeclared key alone shows no
rename. Therefore a state is stored with the keys that its writer has declared, as an *outline*:
`{"lines": {"*": {"cents": {}}}}`.
"""

from collections.abc import Collection, Iterable, Iterator
from typing import NamedTuple, get_args

from durable_core.engines.values import (
    cached_by_annotation,
    class_of,
    is_dict,
    is_list,
    is_named_tuple,
    is_root_model,
    is_typed_dict,
    members_of,
)
from durable_flow.entities._sending.dropped import annotations_in, field_annotations
from durable_flow.entities._state.fields import Path
from durable_flow.entities._state.former_fields import EACH, parts_at
from durable_flow.runtime._interface.values import stored_keys

type Outline = dict[str, Outline]
type _Pattern = tuple[str, ...]


class KeyChanges(NamedTuple):
    """The stored keys that are no longer declared, and the new keys that have no value."""

    dropped: list[Path]
    added: list[Path]


class DeclaredKeys:
    """The keys that the class of a state declares for the dicts of one stored state."""

    def __init__(self, declared: object, stored: object) -> None:
        self._stored = stored
        self._keys: dict[_Pattern, set[str]] = {}
        if _has_typed_dict(declared):
            self._collect((), [declared], [stored])

    def outline(self) -> Outline:
        """Returns what to store with the state. It is empty without a nested `TypedDict`."""
        outline: Outline = {}
        if not any(self._keys):
            return outline
        for pattern, keys in self._keys.items():
            part = outline
            for name in pattern:
                part = part.setdefault(name, {})
            part |= {key: {} for key in sorted(keys)}
        return outline

    def changes_since(self, outline: object) -> KeyChanges:
        """Compares the keys with the outline that the state was stored with."""
        dropped: list[Path] = []
        added: list[Path] = []
        for pattern, keys in self._keys.items():
            former = {key for _, part in parts_at(pattern, outline) for key in part}
            for path, part in parts_at(pattern, self._stored) if former != keys else ():
                if pattern:  # the top level needs no outline for this
                    dropped += [(*path, key) for key in sorted(former - keys) if key in part]
                added += [(*path, key) for key in sorted(keys - former) if key not in part]
        return KeyChanges(dropped, added)

    def _collect(self, pattern: _Pattern, annotations: list[object], values: list[object]) -> None:
        """Follows the stored values, because a class may contain itself."""
        inner: dict[str, list[object]] = {}
        for annotation in annotations:
            for name, declared, is_key in _parts_of(annotation):
                if is_key:
                    self._keys.setdefault(pattern, set()).add(name)
                if _has_typed_dict(declared) and declared not in inner.get(name, ()):
                    inner.setdefault(name, []).append(declared)
        for name, of_parts in inner.items():
            if parts := [part for value in values for part in _values_at(value, name)]:
                self._collect((*pattern, name), of_parts, parts)


class _Part(NamedTuple):
    name: str  # as in the paths of `renamed=`
    annotation: object
    is_key: bool  # of a `TypedDict`


@cached_by_annotation
def _has_typed_dict(annotation: object) -> bool:
    return any(is_typed_dict(class_of(one)) for one in annotations_in(annotation))


@cached_by_annotation
def _parts_of(annotation: object) -> list[_Part]:
    return [part for member in members_of(annotation) for part in _parts_of_class(member)]


def _parts_of_class(annotation: object) -> Iterator[_Part]:
    kind = class_of(annotation)
    keys = stored_keys(kind)
    for name, inner in field_annotations(annotation).items():
        key = keys.get(name, name)
        if is_root_model(kind):
            yield from _parts_of(inner)
        elif is_named_tuple(kind) or isinstance(key, int):
            yield _Part(EACH, inner, is_key=False)
        elif is_typed_dict(kind) or name in keys:
            yield _Part(key, inner, is_typed_dict(kind))
    if not is_typed_dict(kind) and issubclass(kind, Collection):
        yield from (_Part(EACH, inner, is_key=False) for inner in get_args(annotation))


def _values_at(stored: object, name: str) -> Iterable[object]:
    if not is_dict(stored):
        return stored if name == EACH and is_list(stored) else ()
    if name == EACH:
        return stored.values()
    return [stored[name]] if name in stored else []
