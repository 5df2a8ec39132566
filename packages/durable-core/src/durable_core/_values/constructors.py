"""Finds the stored fields that a constructor or a validator has changed at a read.

Clauses: [RUN-VALUE-CONSTRUCTOR]

    @dataclass
    class Upload:
        path: Path
        size: int = 0

        def __post_init__(self):
            self.size = self.path.stat().st_size

This passes the check at the write, and has another size once the file has grown. The reader does
not refuse the value, because constructors also upgrade old values.
Test: `test_a_changed_field_is_logged_once`.
"""

import dataclasses
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from typing import get_args

from durable_core._log import is_first, log
from durable_core._values import classes, hints
from durable_core._values.comparison import difference_from_record
from durable_core._values.plain_form import is_dict, is_list, parts_by_place
from durable_core._values.plans import has_only_generated_code
from durable_core._values.readers import declared_type, form_of

# Bounds the search, because a recursive generic alias may expand to ever new types.
_MOST_TYPES = 1_000


def runs_own_code(parse: object) -> bool:
    """Returns whether a declared type may call a constructor or validator of the application."""
    # Cache by the type, not by the parser: a workflow may build a new parser on each pass.
    declared = declared_type(parse)
    return declared is not None and _search(declared)


@classes.cached_by_annotation
def _search(declared: object) -> bool:
    seen: list[object] = []
    pending = [declared]
    while pending and len(seen) < _MOST_TYPES:
        with suppress(Exception):  # the reader reports an annotation that cannot be evaluated
            annotation = hints.unwrap(pending.pop())
            if annotation not in seen:
                seen.append(annotation)
                if _has_own_code(kind := hints.class_of(annotation)):
                    return True
                pending += get_args(annotation)
                for name in _names_in(kind):
                    with suppress(NameError):  # a field that is not stored may have any type
                        pending.append(hints.field_annotation(kind, name))
    return bool(pending)


def _names_in(kind: type[object]) -> Iterable[str]:
    """Returns the fields to search. The schema of a pydantic class has all nested classes."""
    if classes.is_typed_dict(kind) or classes.is_named_tuple(kind):
        return hints.written_annotations(kind)
    return [] if _has_schema(kind) else [field.name for field in classes.fields_of(kind) or ()]


def _has_schema(kind: type[object]) -> bool:
    return hasattr(kind, "__pydantic_core_schema__")


def _has_own_code(kind: type[object]) -> bool:
    if _has_schema(kind):
        return any(map(_calls_application, nodes_of(kind)))
    if dataclasses.is_dataclass(kind):
        return not has_only_generated_code(kind)
    return classes.is_struct(kind) and hasattr(kind, "__post_init__")


def nodes_of(kind: type[object]) -> Iterator[Mapping[object, object]]:
    """Yields each dict in the schema of a pydantic class."""
    pending: list[object] = [getattr(kind, "__pydantic_core_schema__", None)]
    seen: set[int] = set()
    while pending:
        part = pending.pop()
        if id(part) in seen:
            continue
        seen.add(id(part))
        if classes.is_mapping(part):
            yield part
            pending += part.values()
        elif classes.is_sequence(part):
            pending += part


def _calls_application(node: Mapping[object, object]) -> bool:
    if node.get("post_init") or node.get("custom_init"):
        return True
    # In a pydantic schema, only nodes of these two types describe a validator function.
    if node.get("type") not in ("no-info", "with-info"):
        return False
    return not str(getattr(node.get("function"), "__module__", "")).startswith("pydantic")


def warn_of_changed_fields(workflow: str, key: str, read: object, stored: object) -> None:
    """Logs each field that differs from its record, once for its class."""
    # The application's property or `__eq__` may raise. That must not fail the read.
    with suppress(Exception):
        changed: list[tuple[type[object], str]] = []
        _differs(read, stored, changed)
        for kind, name in changed:
            if is_first("changed field", kind, name):
                log.warning(
                    "%r of workflow %r: a constructor or validator has changed the stored field "
                    "%s.%s. It runs at each read, so a retry or a replay may get yet another "
                    "value: if it looks at a file, a clock or a database, let it set the field "
                    "only while that is None",
                    key,
                    workflow,
                    kind.__name__,
                    name,
                )


def _differs(read: object, stored: object, found: list[tuple[type[object], str]]) -> bool:
    """Returns whether a part differs from its stored form.

    For a dataclass, model or struct it returns false, and adds the changed fields to `found`.
    """
    if type(read) is type(stored) and type(read) in classes.SCALARS:
        return read != stored
    if read is None or stored is None:
        return True
    if classes.fields_of(type(read)) is not None:
        _compare_fields(read, stored, found)
        return False
    pairs: Iterable[tuple[object, object]]
    if classes.is_mapping(read) and is_dict(stored):
        by_text: dict[object, object] = {str(name): part for name, part in read.items()}
        # Either the keys have changed, or they are no strings and are stored in another form.
        if by_text.keys() != stored.keys():
            return len(read) != len(stored) or all(type(name) is str for name in read)
        pairs = [(by_text[name], part) for name, part in stored.items()]
    elif classes.is_sequence(read) and is_list(stored):
        if len(read) != len(stored):
            return True
        pairs = zip(read, stored, strict=True)
    elif classes.is_set(read) and is_list(stored):
        are_scalars = all(type(one) in classes.SCALARS for one in (*read, *stored))
        return read != set(stored) if are_scalars else len(read) != len(stored)
    else:
        return _is_other_value(read, stored)
    differences = [_differs(part, stored_part, found) for part, stored_part in pairs]
    return any(differences)


def _is_other_value(read: object, stored: object) -> bool:
    """Returns whether a value differs from the parsed form of its record.

    Comparing text would not do: SQL or a person may have spelled the same value differently.
    """
    try:
        return form_of(type(read)).read(stored) != read
    except Exception:  # only the value's own library can read its stored form
        return False


def _compare_fields(read: object, stored: object, found: list[tuple[type[object], str]]) -> None:
    kind = type(read)
    parts: Mapping[object, object] = parts_by_place(stored)
    if classes.is_root_model(kind):
        parts = {"root": stored}
    inside: list[tuple[type[object], str]] = []
    for field in classes.fields_of(kind) or ():
        is_stored = field.is_kept and field.key in parts
        if is_stored and _differs(getattr(read, field.name), parts[field.key], inside):
            inside.append((kind, field.name))
    if inside and not _serializer_may_undo(read, stored):
        found += inside


def _serializer_may_undo(read: object, stored: object) -> bool:
    """Returns whether a validator may only reverse what a serializer of pydantic does."""
    if not _has_schema(type(read)):
        return False
    if any(node.get("type") == "generator" for node in nodes_of(type(read))):
        return True  # serializing the model to compare it would use up its iterator
    return difference_from_record(read, stored, may_add_fields=True) is None
