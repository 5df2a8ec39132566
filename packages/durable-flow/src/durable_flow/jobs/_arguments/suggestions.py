"""For the refusal of an argument: finds an annotation under which `delay` would accept it.

Each annotation is tried on the value before it is shown.
"""

import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from enum import Enum
from inspect import Parameter, formatannotation
from pathlib import Path
from types import GenericAlias, NoneType
from typing import TypedDict, Union, cast, get_args

from durable_core import keys
from durable_core.engines.values import annotation_of, class_of, is_plain, members_of, real_class
from durable_core.parsing import as_declared, check_parser, parsed
from durable_flow.jobs._arguments.values import as_stored, lost_types
from durable_flow.runtime._interface.values import stored_keys

_BASES: tuple[type[object], ...] = (bool, int, float, str, dict, list, tuple, set, frozenset, Path)
_COLLECTIONS = (list, tuple, set, frozenset)
_QUALIFIER = re.compile(r"""(?P<quoted>'[^']*'|"[^"]*")|\b(?:[A-Za-z_][\w-]*\.(?:<locals>\.)?)+""")
_JSON_CLASSES = frozenset({bool, int, float, str, NoneType, list, dict})
_MOST_KEYS = 8  # of a larger dict, only the keys that need a type are shown
_MOST_POSITIONS = 8
_LONGEST = 1_000  # characters; longer advice is left out


@dataclass(frozen=True, slots=True)
class _Annotation:
    type: object
    text: str


def is_accepted(declared: object, value: object) -> bool:
    """Returns whether a job would get a value with its types, under an annotation."""
    try:
        parser = check_parser(cast("type[object]", declared))
        read = parsed("", keys.INPUT, parser, as_stored(as_declared(parser, value)))
        return not any(lost_types(value, read, ""))
    except Exception:  # the application's constructors may raise anything
        return False


def advice_for(name: str, values: Sequence[object], declared: object, written: object) -> str:
    """Returns how to declare a parameter that takes these values, or a field inside them, or "".

    If possible the declaration adds to the parameter's type, which other callers may need.
    """
    try:
        text = _advice(name, values, declared, written)
    except RecursionError, NameError:  # a value contains itself, or a field has an unknown type
        return ""
    return text if len(text) <= _LONGEST else ""


def _advice(name: str, values: Sequence[object], declared: object, written: object) -> str:
    if written is Parameter.empty or list(_classes_in(declared)) == [object]:
        return _declaration(name, values) or next(_for_fields(values), "")
    old = _Annotation(declared, _text_of(written))
    if (union := _widened(name, values, old)) is not None:
        return union
    if (replacement := _declaration(name, values)) is not None:
        return f"{replacement}, unless another call needs {old.text}"
    return next(_for_fields(values), "")


def _text_of(written: object) -> str:
    """Returns an annotation without the names of modules."""
    if isinstance(written, str):
        return written
    return _QUALIFIER.sub(lambda found: found["quoted"] or "", formatannotation(written))


def _widened(name: str, values: Sequence[object], old: _Annotation) -> str | None:
    """Returns the declaration of a union that keeps these values, and those of the old type."""
    inference = _Inference(by_position=False)
    added = inference.annotate(name, values)
    if inference.definitions or _may_displace(added.type, old.type):
        return None
    try:
        union = cast("Mapping[object, object]", Union)[old.type, added.type]
    except TypeError:  # the old annotation is a parser function, which cannot be in a union
        return None
    is_right = all(is_accepted(union, value) for value in values)
    return f"`{name}: {old.text} | {added.text}`" if is_right else None


def _may_displace(added: object, old: object) -> bool:
    """Returns whether `str` in a union could capture a type stored as text, like `Decimal`."""
    return str in _classes_in(added) and not _JSON_CLASSES.issuperset(_classes_in(old))


def _classes_in(annotation: object) -> Iterator[type]:
    for member in members_of(annotation):
        yield class_of(member)
        for part in get_args(member):
            yield from _classes_in(part)


def _declaration(name: str, values: Sequence[object]) -> str | None:
    for by_position in (False, True):
        inference = _Inference(by_position=by_position)
        annotation = inference.annotate(name, values)
        if all(is_accepted(annotation.type, value) for value in values):
            definitions = "; ".join(inference.definitions)
            return f"`{name}: {annotation.text}`" + (definitions and f" after `{definitions}`")
    return None


def _for_fields(values: Iterable[object]) -> Iterator[str]:
    """Yields a declaration for each field that does not keep its value, at any depth."""
    for value in values:
        kind = type(value)
        if issubclass(kind, dict):
            yield from _for_fields(cast("Mapping[object, object]", value).values())
        elif issubclass(kind, _COLLECTIONS):
            yield from _for_fields(cast("Iterable[object]", value))
        for name in stored_keys(type(value)):
            part = getattr(value, name, None)
            if is_accepted(annotation_of(type(value), name), part):
                continue
            if (text := _declaration(name, [part])) is None:
                yield from _for_fields([part])
            else:
                yield f"{text} as the field of {kind.__name__}"


class _Inference:
    """Derives one annotation from sample values.

    Args:
        by_position: Describes a short, mixed list as a tuple, because a union cannot tell a
            `Decimal` from text.
    """

    def __init__(self, *, by_position: bool) -> None:
        self.definitions: list[str] = []  # source of `TypedDict`s, the innermost first
        self._by_position = by_position
        self._titles: set[str] = set()

    def annotate(self, name: str, values: Iterable[object]) -> _Annotation:
        by_class: dict[type, list[object]] = {}
        for value in values:
            by_class.setdefault(_class_to_declare(value), []).append(value)
        if not by_class:
            return _Annotation(object, "object")
        members = [self._of_class(name, kind, samples) for kind, samples in by_class.items()]
        types = tuple(one.type for one in members)
        union = cast("Mapping[object, object]", Union)[types]  # subscripted at run time
        return _Annotation(union, " | ".join(one.text for one in members))

    def _of_class(self, name: str, kind: type, samples: Sequence[object]) -> _Annotation:
        if kind is dict:
            return self._of_dicts(name, cast("Sequence[Mapping[object, object]]", samples))
        if kind in _COLLECTIONS:
            rows = [list(one) for one in cast("Sequence[Iterable[object]]", samples)]
            return self._of_rows(name, kind, rows)
        return _Annotation(kind, "None" if kind is NoneType else kind.__name__)

    def _of_rows(self, name: str, kind: type, rows: Sequence[Sequence[object]]) -> _Annotation:
        items = [item for row in rows for item in row]
        if self._by_position and len(rows[0]) <= _MOST_POSITIONS and _are_mixed(items):
            columns = zip(*rows, strict=False)
            return _generic(tuple, *(self.annotate(name, column) for column in columns))
        if kind is tuple:
            return _generic(tuple, self.annotate(name, items), _Annotation(..., "..."))
        return _generic(kind, self.annotate(name, items))

    def _of_dicts(self, name: str, dicts: Sequence[Mapping[object, object]]) -> _Annotation:
        by_key: dict[object, list[object]] = {}
        for one in dicts:
            for key, part in one.items():
                by_key.setdefault(key, []).append(part)
        parts = [part for one in dicts for part in one.values()]
        is_nested = any(issubclass(type(part), (dict, *_COLLECTIONS)) for part in parts)
        is_record = _are_mixed(parts) or (is_nested and len(by_key) <= _MOST_KEYS)
        if not is_record or any(type(key) is not str for key in by_key):
            return _generic(dict, self.annotate(name, by_key or [""]), self.annotate(name, parts))
        fields = {
            str(key): self.annotate(str(key), samples)
            for key, samples in by_key.items()
            if len(by_key) <= _MOST_KEYS or not is_plain(samples)
        }
        is_total = all(len(one) == len(by_key) for one in dicts)
        return self._define(name, fields, is_total=is_total)

    def _define(
        self, name: str, fields: Mapping[str, _Annotation], *, is_total: bool
    ) -> _Annotation:
        title = "".join(filter(str.isalpha, name.title())) + "Data"
        if title in self._titles:
            title += str(len(self._titles))
        self._titles.add(title)
        listed = ", ".join(f"{key!r}: {one.text}" for key, one in fields.items())
        option = "" if is_total else ", total=False"
        self.definitions.append(f"{title} = TypedDict({title!r}, {{{listed}}}{option})")
        # Type checkers do not allow `TypedDict` with fields that are known only at run time.
        make = cast("Callable[..., object]", TypedDict)
        types = {key: one.type for key, one in fields.items()}
        return _Annotation(make(title, types, total=is_total), title)


def _class_to_declare(value: object) -> type:
    kind = real_class(type(value))
    if issubclass(kind, Enum) or hasattr(kind, "_fields"):  # `_fields` marks a named tuple
        return kind
    return next((base for base in _BASES if issubclass(kind, base)), kind)


def _are_mixed(values: Iterable[object]) -> bool:
    return len({_class_to_declare(one) for one in values if one is not None}) > 1


def _generic(kind: type, *parts: _Annotation) -> _Annotation:
    alias = GenericAlias(kind, tuple(one.type for one in parts))
    return _Annotation(alias, f"{kind.__name__}[{', '.join(one.text for one in parts)}]")
