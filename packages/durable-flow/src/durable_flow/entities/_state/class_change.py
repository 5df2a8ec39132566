"""`ClassChange`: tells what a deploy has done to the class of a stored state.

| The class lacks a stored field | The stored state lacks a field | So the deploy has |
| --- | --- | --- |
| no | yes | added a field |
| yes | no | removed a field, or rolled back to older code |
| yes | yes | perhaps renamed a field, whose value would give way to a default |
"""

from collections.abc import Callable, Collection, Iterator, Mapping
from functools import cached_property
from typing import NoExtraItems, cast

from durable_core.engines.values import (
    computed_keys,
    config_of,
    fields_of,
    is_mapping,
    is_root_model,
    is_typed_dict,
    origin_of,
    unwrap,
)
from durable_flow.entities._sending.dropped import annotations_in
from durable_flow.entities._state.declared_keys import KeyChanges
from durable_flow.entities._state.fields import Path, differing_parts, lost_fields, without
from durable_flow.entities._state.former_fields import EACH, FormerFields
from durable_flow.runtime._interface.values import dropped_keys, stored_keys


class ClassChange:
    """Compares a stored state with what the present class makes of it.

    Args:
        state: The instance that was read from `stored`.
        understood: The stored form of that instance.
        reread: Returns such a form for any stored state, or `None` if the class refuses it.
        nested_keys: What has changed in the nested `TypedDict` classes.
    """

    def __init__(
        self,
        declared: object,
        former: FormerFields,
        stored: object,
        state: object,
        understood: object,
        reread: Callable[[object], object],
        nested_keys: KeyChanges,
    ) -> None:
        self._declared = declared
        self._stored = stored
        self._state = state
        self._understood = understood
        self._reread = reread
        self._nested_keys = nested_keys
        not_kept = dict.fromkeys(lost_fields(stored, understood))
        # Inside a pydantic model, a `TypedDict` does not keep a key, and a validator may read it.
        kept = [path for path in nested_keys.dropped if path not in not_kept]
        self._undeclared = dict.fromkeys([*_undeclared_keys(declared, stored), *kept])
        lost = self._undeclared | not_kept
        # computed fields may differ from one read to the next
        computed = computed_keys(type(state))
        self._lost = [
            path for path in lost if path[0] not in computed and not former.is_removed(path)
        ]

    def describe_rename(self) -> str | None:
        """Returns advice if a field seems renamed, so that a default would replace its value."""
        if not self._lost or not (absent := self._absent_fields()):
            return None
        # Checking a path parses the whole state again, so check only one item of each list.
        samples = {self._as_pattern(path): path for path in self._lost}
        return self._describe(list(samples.values()), absent)

    def describe_nested_loss(self) -> str | None:
        """Returns advice if a nested class lacks a stored field, which a request cannot keep."""
        nested = [path for path in self._lost if len(path) > 1 and path not in self._undeclared]
        return self._describe(nested, [])

    def describe_loss(self) -> str | None:
        """Returns advice if there is any stored field that the class does not read."""
        return self._describe(self._lost, self._absent_fields())

    def _describe(self, lost: list[Path], absent: list[Path]) -> str | None:
        unread = next(filter(self._is_unread, lost), None)
        if unread is None:
            return None
        old = self._as_pattern(unread)
        found = f"has a field {old!r}, which its class lacks"
        removal = f'If you have removed it, declare removed=["{old}"] in @entity'
        if not absent:
            return f"{found}: add it to the class again, with a default. {removal}"
        siblings = [path for path in absent if path[:-1] == unread[:-1]]
        new = siblings[0][-1] if len(siblings) == 1 else "its new name"
        names = dict.fromkeys(repr(self._as_pattern(path)) for path in siblings or absent)
        return (
            f"{found}, and has no value for {', '.join(names)}. If you have renamed it, declare "
            f'renamed={{"{old}": "{new}"}} in @entity. {removal}'
        )

    def _absent_fields(self) -> list[Path]:
        """Returns the fields that the class has and the stored state lacks.

        The class is asked too, since it may leave its defaults out of the stored form.
        """
        absent = [*lost_fields(self._understood, self._stored), *self._nested_keys.added]
        # For these the outline shows which keys are new, and which have just never had a value.
        is_outlined = set(self._lost).issubset(self._nested_keys.dropped)
        if is_mapping(stored := self._stored) and not is_outlined:
            absent += [(key,) for key in keys_of(self._declared) if key not in stored]
        return list(dict.fromkeys(absent))

    def _is_unread(self, path: Path) -> bool:
        """Returns whether the class ignores a stored field.

        An alias or a validator may read it under another name, so this parses the state without it.
        """
        if path in self._undeclared:
            return True
        *outer, name = path
        if not outer and self._is_named_by_class(name):
            return False
        without_it = self._reread(without(self._stored, outer, name))
        changed = set(differing_parts(self._understood, without_it))
        # A default such as `uuid4` differs in any two reads.
        return changed.issubset(differing_parts(self._understood, self._reread(self._stored)))

    def _is_named_by_class(self, name: str | int) -> bool:
        """Returns whether an alias or a validator of the state's class names a stored field.

        Parsing without the field would not show that if its value equals the default.
        """
        kind = type(self._state)
        if fields_of(kind) is None or is_root_model(kind):
            return False
        stored = cast("Mapping[str, object]", self._stored)  # a state with a field is a mapping
        # Supply all fields, so that a validator counts as reading only the names in its code.
        whole = dict.fromkeys(map(str, stored_keys(kind).values())) | dict(stored)
        return name not in dropped_keys(self._state, whole, ())

    def _as_pattern(self, path: Path) -> str:
        """Returns a path as `removed=` takes it, and so without the keys of dicts."""
        *outer, last = path
        names = [str(name) if name in self._field_names else EACH for name in outer]
        return ".".join([*names, str(last)])

    @cached_property
    def _field_names(self) -> set[str]:
        annotations = annotations_in(self._declared)
        return {key for one in annotations for key in keys_of(one) if isinstance(key, str)}


def lists_its_keys(declared: object) -> bool:
    """Returns whether a state is a `TypedDict`, which a read leaves as it is stored."""
    kind = _class_of(declared)
    return isinstance(kind, type) and is_typed_dict(kind) and not _takes_any_key(kind)


def _takes_any_key(kind: type[object]) -> bool:
    """Returns whether a `TypedDict` allows extra keys. Only its bases show an inherited option."""
    has_extra_items = getattr(kind, "__extra_items__", NoExtraItems) is not NoExtraItems
    if has_extra_items or config_of(kind).get("extra") == "allow":
        return True
    bases = map(_class_of, getattr(kind, "__orig_bases__", ()))
    return any(_takes_any_key(base) for base in bases if isinstance(base, type))


def _class_of(annotation: object) -> object:
    return origin_of(unwrap(annotation))


def _undeclared_keys(declared: object, stored: object) -> list[Path]:
    """Returns the stored keys that a `TypedDict` state does not declare, at its top level."""
    if not lists_its_keys(declared):
        return []
    keys = set(keys_of(declared))
    # A `TypedDict` is stored as a dict.
    return [(key,) for key in cast("Mapping[str, object]", stored) if key not in keys]


def keys_of(annotation: object) -> Iterator[str | int]:
    """Yields the stored names of the fields of a class, also of a `TypedDict`."""
    kind = _class_of(annotation)
    if not isinstance(kind, type) or is_root_model(kind):
        return
    yield from stored_keys(kind).values()
    for group in "__required_keys__", "__optional_keys__":
        keys: Collection[str] = getattr(kind, group, ())
        yield from sorted(keys)
