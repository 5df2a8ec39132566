"""Remembers which dates, Decimals and the like this process has written in plain form.

Clauses: [RUN-VALUE-ANY]

The writer of a bare dict knows the values but not the declared type, and the reader knows only that
type. Where one process does both, the process can tell that a part has lost its type. The record
says nothing about the loss: metadata would lengthen every record that holds a date.
"""

from collections.abc import Sequence
from typing import NamedTuple, cast

from durable_core._values.classes import SCALARS, is_mapping, is_sequence
from durable_core._values.comparison import ABSENT, Path
from durable_core._values.notes import type_of

_INBOX = "inbox:"  # `keys.INBOX`, repeated because the codec must not import `keys`
_MOST_RECORDS = 1024
MOST_PARTS = 32


class Conversion(NamedTuple):
    """A part of a value that was written in plain form."""

    path: Path
    kind: type[object]
    fingerprint: object


def fingerprint_of(part: object) -> object:
    """Returns what tells one plain part from another, without keeping the value in memory."""
    kind = type_of(part)
    return hash(part) if kind in SCALARS else kind


unread: dict[tuple[str, str], Sequence[Conversion]] = {}
"""The conversions in each record that has not been read yet, by workflow and key."""


def remember(workflow: str, key: str, conversions: Sequence[Conversion]) -> None:
    """Keeps the conversions in a record until the record is read."""
    # Entries pile up when other processes read the records that this one writes.
    if len(unread) >= _MOST_RECORDS:
        unread.clear()
    unread[_record(workflow, key)] = conversions


def not_undone(workflow: str, key: str, read: object) -> list[Conversion]:
    """Returns the parts that a read left in plain form, such as a date as text.

    It also forgets the conversions of that record.
    """
    conversions = unread.pop(_record(workflow, key), ())
    return [
        conversion
        for conversion in conversions
        if fingerprint_of(_part_at(read, conversion.path)) == conversion.fingerprint
    ]


def _record(workflow: str, key: str) -> tuple[str, str]:
    """Returns a record's key in `unread`. All messages share one: the store numbers them later."""
    return workflow, _INBOX if key.startswith(_INBOX) else key


def _part_at(value: object, path: Path) -> object:
    if path.outer is None:
        return value
    outer = _part_at(value, path.outer)
    if path.owner is not None:
        return getattr(outer, str(path.name), ABSENT)
    if is_mapping(outer):
        return outer.get(path.name, ABSENT)
    if is_sequence(outer) and isinstance(path.name, int) and path.name < len(outer):
        return cast("Sequence[object]", outer)[path.name]
    return ABSENT
