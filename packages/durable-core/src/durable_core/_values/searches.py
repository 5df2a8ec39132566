"""Remembers what the unions inside a union have found, while that one tries several members.

Two members such as `And` and `Or` may read the same children, which are unions again. Without a
memory, each level of a tree would double the work. So the attempts share each part that has been
read, and what is known of its plain form.

A shared part must not reach the application, so the value is built once more in the end, by the
choices that were made. A constructor may also have changed a part that it was given, as by
`child.parent = self`, and so have misled another attempt. Then the search is repeated without
sharing, at the cost of one read of a part for each union around it.
Test: `test_a_constructor_that_changes_its_children_misleads_no_other_member`.
"""

import dataclasses
import threading
from collections import defaultdict
from collections.abc import Sequence
from functools import partial
from operator import is_
from types import MemberDescriptorType
from typing import NamedTuple, NoReturn

from durable_core._exceptions import NotEncodable
from durable_core._values import classes
from durable_core._values.declared_forms import UnsortedSet, rank_in_set
from durable_core._values.forms import Reader
from durable_core._values.notes import type_of
from durable_core._values.plain_form import (
    MAX_DEPTH,
    is_dict,
    is_list,
    is_same_value,
    plain,
    stand_in_for,
)
from durable_core._values.redaction import Mismatch

type Choice = tuple[Reader, object]
"""The reader of the member that a union has chosen, and the value that it has read."""

_NOT_ENCODABLE = object()


def is_stored_as(read: object, stored: object) -> bool:
    """Returns whether a value would be stored as the record that it was read from."""
    try:
        return (type(read) is type(stored) and read == stored) or is_same_value(plain(read), stored)
    except NotEncodable:  # the store has a codec that holds more than JSON
        return True


class _Outcome(NamedTuple):
    """The result of reading one stored part as one union type."""

    union: Sequence[object]  # the union's member types
    stored: object  # held so that no other object gets its `id`
    read: Reader
    value: object = None
    is_refusal: bool = False


class Search:
    """Caches the results of nested unions while one value is read.

    Each table that is keyed by `id` also holds the object, so that the id cannot be reused.
    """

    def __init__(self) -> None:
        self._outcomes: defaultdict[int, list[_Outcome]] = defaultdict(list)
        # What each shared container or instance held when first seen, for `is_intact`.
        self._contents: dict[int, tuple[object, Sequence[object]]] = {}
        self._forms: dict[int, tuple[object, object]] = {}
        self._compared: dict[tuple[int, int], tuple[object, bool]] = {}
        self._is_sharing = True
        self.has_shared = False

    def recall(self, union: Sequence[object], stored: object) -> Reader | None:
        """Returns a reader that repeats this union's earlier result for a stored part, if any."""
        for outcome in self._outcomes[id(stored)]:
            if outcome.union == union:
                if outcome.is_refusal or not self._is_sharing:
                    return outcome.read
                self.has_shared = True
                return partial(_give, outcome.value)
        return None

    def remember(self, union: Sequence[object], stored: object, choice: Choice) -> None:
        """Keeps what a union has read."""
        read, value = choice
        self._outcomes[id(stored)].append(_Outcome(union, stored, read, value))
        if self._is_sharing:
            self._note_contents(value)

    def remember_refusal(self, union: Sequence[object], stored: object, reason: str) -> None:
        """Remembers that a union has refused a part.

        Only the text is kept, because callers add their path to the exception as it propagates.
        """
        refusal = _Outcome(union, stored, partial(_refuse, reason), is_refusal=True)
        self._outcomes[id(stored)].append(refusal)

    def is_intact(self) -> bool:
        """Returns whether no constructor has changed a shared part since a union returned it."""
        for value, before in self._contents.values():
            now = _contents_of(value)
            if len(now) != len(before) or not all(map(is_, now, before, strict=True)):
                return False
        return True

    def stop_sharing(self) -> None:
        """From now on, builds each part anew with the union member that was chosen for it."""
        self._is_sharing = False

    def start_over(self) -> None:
        """Stops sharing, and forgets the choices that were made with shared parts."""
        self.stop_sharing()
        self._outcomes.clear()

    def _note_contents(self, value: object) -> None:
        pending = [value]
        while pending:
            part = pending.pop()
            if type(part) not in classes.SCALARS and id(part) not in self._contents:
                contents = _contents_of(part)
                self._contents[id(part)] = part, contents
                pending += contents

    def is_stored_as(self, read: object, stored: object) -> bool:
        """Like the function `is_stored_as`, but visits no part twice."""
        if not self._is_sharing:
            return is_stored_as(read, stored)
        if type(read) is type(stored) and read == stored:
            return True
        form = self._plain(read, MAX_DEPTH)
        return form is _NOT_ENCODABLE or self._is_same(form, stored)

    def _plain(self, value: object, depth: int) -> object:
        """Returns the plain form of a value, or `_NOT_ENCODABLE`."""
        if id(value) in self._forms:
            return self._forms[id(value)][1]
        form: object
        try:
            whole = stand_in_for(value) if dataclasses.is_dataclass(type(value)) else value
            if depth and (is_dict(whole) or is_list(whole) or isinstance(whole, UnsortedSet)):
                parts: list[object] = []
                for part in whole.values() if is_dict(whole) else whole:
                    parts.append(self._plain(part, depth - 1))
                form = _assemble(whole, parts)
            else:
                form = plain(whole)
        except NotEncodable:
            form = _NOT_ENCODABLE
        self._forms[id(value)] = value, form
        return form

    def _is_same(self, form: object, stored: object) -> bool:
        """Like `is_same_value`, with a cache, for a form that `_plain` has made."""
        key = id(form), id(stored)
        if key in self._compared:
            return self._compared[key][1]
        if is_dict(form) and is_dict(stored) and form.keys() == stored.keys():
            is_same = all(self._is_same(part, stored[name]) for name, part in form.items())
        elif is_list(form) and is_list(stored) and type_of(stored) is list:
            is_same = len(form) == len(stored) and all(
                map(self._is_same, form, stored, strict=True)
            )
        else:
            return is_same_value(form, stored)
        self._compared[key] = stored, is_same
        return is_same


class _Thread(threading.local):
    """The state of the current read. Readers never await, so a thread has one read at a time."""

    is_trying = False  # whether an enclosing union is trying several members
    search: Search | None = None  # created when a union is first met inside that enclosing union


this_thread = _Thread()


def _assemble(container: object, parts: list[object]) -> object:
    """Returns the plain form of a container from those of its parts. Raises: `NotEncodable`."""
    if any(part is _NOT_ENCODABLE for part in parts):
        return _NOT_ENCODABLE
    if is_dict(container) and is_dict(keys := plain(dict.fromkeys(container))):
        return dict(zip(keys, parts, strict=True))
    return sorted(parts, key=rank_in_set) if isinstance(container, UnsortedSet) else parts


def _contents_of(value: object) -> Sequence[object]:
    """Returns the objects that a container or an instance holds directly."""
    if classes.is_mapping(value) and isinstance(value, dict):
        return [*value, *value.values()]
    if classes.is_sequence(value) or classes.is_set(value):
        return list(value)
    if (fields := classes.fields_of(type(value))) is None:
        return ()
    attributes: dict[str, object] = getattr(value, "__dict__", {})
    in_slots = [
        getattr(value, field.name, None)
        for field in fields
        if type(getattr(type(value), field.name, None)) is MemberDescriptorType
    ]
    return [*attributes.values(), *in_slots]


def _give(value: object, _stored: object) -> object:
    return value


def _refuse(reason: str, _stored: object) -> NoReturn:
    raise Mismatch(reason)
