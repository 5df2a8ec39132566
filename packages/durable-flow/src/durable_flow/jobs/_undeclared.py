"""Warns the caller of an argument that is accepted, although it loses its type.

`delay` refuses most of these. A start as a workflow, and a dict in place of a class, only warn.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence, Set
from typing import cast

from durable_core import keys
from durable_core._flow import SCALARS
from durable_core._flow.values import (
    Comparison,
    Path,
    class_of,
    fields_of,
    members_of,
    warn_of_losses,
)

_CONTAINERS = (dict, list, tuple, set, frozenset)


def warn_of_undeclared(workflow: str, declared: object, given: object, read: object) -> None:
    """Logs core's warning, which a worker in the same process then does not repeat."""
    if not (converted := list(_converted(given, read, Path(None, "the value")))):
        return
    comparison = Comparison(declared)
    for path, part, read_part in converted:
        # a `UUID` for a declared `str` arrives as the job wants it
        if type(read_part) is dict or _is_free_form(comparison.annotations_at(path)):
            comparison.untyped.append((path, part))
    warn_of_losses(workflow, keys.INPUT, comparison)


def _is_free_form(annotations: Sequence[object]) -> bool:
    classes = [class_of(member) for one in annotations for member in members_of(one)]
    return not classes or object in classes


def _converted(given: object, read: object, path: Path) -> Iterator[tuple[Path, object, object]]:
    """Yields each part that is read as plain JSON. The store's write checks inside instances."""
    owner = type(read) if fields_of(type(read)) else None
    for name, part, read_part in _paired(given, read):
        if issubclass(type(part), _CONTAINERS):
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
        return [
            (field.name, members[key], getattr(read, field.name, None))
            for field in fields_of(type(read)) or ()
            for key in members.keys() & {field.name, field.key}
        ]
    if isinstance(given, (list, tuple)) and isinstance(read, (list, tuple)):
        items, read_items = cast("Sequence[object]", given), cast("Sequence[object]", read)
        return zip(range(len(items)), items, read_items, strict=False)
    if isinstance(given, (set, frozenset)) and isinstance(read, (set, frozenset)):
        sent, got = cast("Set[object]", given), cast("Set[object]", read)
        return zip(range(len(sent)), sent - got, got - sent, strict=False)
    return ()
