"""`FormerFields`: the `renamed=` and `removed=` of an entity.

[RUN-ENTITY-RENAMED] A field in `renamed=` is read under its new name, by a request, `timers=` and
    `state`, and the next request stores it so. A state that has both names is refused, and so is a
    class that has the old one. The order of the entries does not matter.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from copy import deepcopy
from typing import cast

from durable_core.engines.values import is_mapping
from durable_core.errors import Misconfigured, shortened
from durable_flow.entities._state.fields import Path

EACH = "*"  # in a path, for every item of a list or a dict

type _Pattern = list[str]


class FormerFields:
    """The fields that stored states may have, and that their classes no longer have."""

    def __init__(
        self, name: str, renamed: Mapping[str, str] | None, removed: Collection[str]
    ) -> None:
        renamed = {} if renamed is None else renamed
        _check_renamed(name, renamed)
        _check_removed(name, removed)
        self._name = name
        entries = [(old.split("."), new) for old, new in renamed.items()]
        # Rename the innermost fields first, while the fields around them have their stored names.
        self._renamed = sorted(entries, key=lambda entry: len(entry[0]), reverse=True)
        self._removed = [old.split(".") for old in removed]

    def is_removed(self, path: Path) -> bool:
        """Returns whether `removed=` names the field at a path."""
        return any(_matches(pattern, path) for pattern in self._removed)

    def check_unused(self, present: object) -> None:
        """Raises if the class still has an old name of `renamed=`: each read would rename it."""
        for pattern, _ in self._renamed:
            if any(_owners_of(pattern, present)):
                raise Misconfigured(
                    f"renamed= of entity {self._name!r} has {'.'.join(pattern)!r} as an old name, "
                    "and the class of its state has that field: delete the entry, or give the "
                    "field a name that no stored state has"
                )

    def rename(self, stored: object) -> object:
        """Returns a stored state with the present names. Raises: `Misconfigured`."""
        for _ in self._renamed:  # a field may have been renamed several times
            before, stored = stored, self._rename_once(stored)
            if stored is before:
                break
        return stored

    def _rename_once(self, stored: object) -> object:
        for pattern, new in self._renamed:
            if not any(_owners_of(pattern, stored)):
                continue
            stored = deepcopy(stored)
            for owner in _owners_of(pattern, stored):
                if new in owner:
                    raise Misconfigured(
                        f"the state of entity {self._name!r} has both {'.'.join(pattern)!r} and "
                        f"its new name {new!r}: if only {new!r} counts, move the old name from "
                        "renamed= to removed=. Otherwise declare both fields, and merge them"
                    )
                owner[new] = owner.pop(pattern[-1])
        return stored


def _matches(pattern: _Pattern, path: Path) -> bool:
    if len(pattern) != len(path):
        return False
    return all(wanted in (EACH, name) for wanted, name in zip(pattern, path, strict=True))


def _owners_of(pattern: _Pattern, stored: object) -> Iterator[dict[str, object]]:
    """Yields each dict that has the field which a pattern names."""
    *outer, name = pattern
    return (owner for _, owner in parts_at(outer, stored) if name in owner)


def parts_at(
    pattern: Sequence[str], stored: object, path: Path = ()
) -> Iterator[tuple[Path, dict[str, object]]]:
    """Yields each dict that a pattern leads to, with its path."""
    parts: Iterable[tuple[str | int, object]] = ()
    if isinstance(stored, dict):
        fields = cast("dict[str, object]", stored)  # stored dicts have string keys
        if not pattern:
            yield path, fields
        elif pattern[0] == EACH:
            parts = fields.items()
        elif pattern[0] in fields:
            parts = [(pattern[0], fields[pattern[0]])]
    elif isinstance(stored, list) and pattern and pattern[0] == EACH:
        # A stored list may hold any values.
        parts = enumerate(cast("list[object]", stored))
    for name, part in parts:
        yield from parts_at(pattern[1:], part, (*path, name))


def _is_path(text: object) -> bool:
    if not isinstance(text, str):
        return False
    names = text.split(".")
    return all(names) and names[-1] != EACH


def _check_renamed(name: str, renamed: object) -> None:
    if is_mapping(renamed):
        pairs = renamed.items()
        if all(_is_path(old) and _is_path(new) and "." not in str(new) for old, new in pairs):
            return
    raise Misconfigured(
        f"renamed= of entity {name!r} takes the old path and the new name of each field, such as "
        f'{{"cents": "balance", "lines.*.qty": "quantity"}}, and not {shortened(renamed)}'
    )


def _check_removed(name: str, removed: object) -> None:
    is_list = issubclass(type(removed), list | tuple | set | frozenset)
    # `is_list` is tested before the cast is used.
    if not is_list or not all(map(_is_path, cast("Collection[object]", removed))):
        raise Misconfigured(
            f"removed= of entity {name!r} takes a list of fields, such as "
            f'["note", "lines.*.note"], and not {shortened(removed)}'
        )
