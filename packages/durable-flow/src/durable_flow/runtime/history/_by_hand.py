"""Refuses a mistyped field in an input or a message that an operator has typed.

    durable start team/1 '{"plan": "pro", "seat": 20}'  # `seats` would get its default

The console does not have the value's class, so it cannot check the fields. It adds `BY_HAND` to the
`life:start` record, or beside the wrapped message, and the worker does the check.

A value is checked once, when it is first read, and a marker keeps the names that were mistyped. A
replay refuses only those, for as long as its class still drops them. So a deploy can make a refused
value fit, and cannot stop a workflow that has got past the value. Tests: `test_mistyped_fields.py`.
"""

from collections.abc import Container, Iterable, Iterator
from contextlib import suppress

from durable_core import keys
from durable_core.engines.records import History
from durable_core.engines.values import declared_type, is_dict, is_list
from durable_core.errors import NotParsed, shortened
from durable_core.parsing import Parser, parsed
from durable_flow.runtime._values.typos import unknown_fields
from durable_flow.runtime.history._records import has_begun_again
from durable_flow.runtime.history.messages import is_envelope, message_in

BY_HAND = "by_hand"
MISTYPED = "life:mistyped:"
"""Key prefix, followed by the key of a hand-typed value. The record lists its mistyped fields."""


def is_input_to_judge(records: History) -> bool:
    """Returns whether the input was typed by hand, and nothing has run on it."""
    if keys.STARTED not in records or MISTYPED + keys.INPUT in records:
        return False
    if not is_dict(note := records[keys.STARTED]) or BY_HAND not in note:
        return False
    # Only a new workflow is checked. `Again` keeps the `BY_HAND` flag for later inputs, and a
    # stored history may have recorded calls without a `MISTYPED` marker.
    return not has_begun_again(records) and not any(map(_is_of_call, records))


def _is_of_call(key: str) -> bool:
    if keys.is_reserved(key):
        return keys.call_of(key) != key or key.startswith(keys.CHECKPOINT)
    return key != keys.INPUT


def mistyped_names(returns: Parser[object], stored: object, read: object) -> list[str]:
    """Returns the mistyped fields of a `stored` value, which the parser has turned into `read`."""
    if declared_type(returns) is None:
        # A parser function may rename fields on purpose, such as `userId` to `user_id`.
        return []
    return [name for name, _, _ in _typos(stored, read)]


def markers_for_messages(
    workflow: str, records: History, entries: Iterable[str], returns: Parser[object]
) -> dict[str, list[str]]:
    """Returns the `MISTYPED` markers to write before a read of these inbox entries is recorded."""
    markers: dict[str, list[str]] = {}
    for entry in entries:
        with suppress(NotParsed):  # the read itself raises this error later
            record = records[entry]
            if is_dict(record) and BY_HAND in record and is_envelope(record):
                message = message_in(record)
                read = parsed(workflow, entry, returns, message)
                if names := mistyped_names(returns, message, read):
                    markers[MISTYPED + entry] = names
    return markers


def parse_message[T](workflow: str, records: History, entry: str, returns: Parser[T]) -> T:
    """Returns the message in an entry of the inbox. Raises: `NotParsed`."""
    message = message_in(records[entry])
    read = parsed(workflow, entry, returns, message)
    refuse_noted(workflow, records, entry, returns, message, read)
    return read


def refuse_noted(
    workflow: str, records: History, key: str, returns: Parser[object], stored: object, read: object
) -> None:
    """Raises `NotParsed` if a field in the value's `MISTYPED` marker is still a typo."""
    if MISTYPED + key in records and is_list(names := records[MISTYPED + key]) and names:
        still = [name for name in mistyped_names(returns, stored, read) if name in names]
        refuse_typos(workflow, key, stored, read, among=still)


def refuse_typos(
    workflow: str, key: str, stored: object, read: object, among: Container[object] | None = None
) -> None:
    """Raises `NotParsed` for a mistyped field in `stored`, which was parsed into `read`."""
    for name, meant, kind in _typos(stored, read):
        if among is None or name in among:
            reason = (
                f"it was typed by hand with {name!r}, which is not a field of {kind.__name__}, so "
                f"{meant!r} would get its default: write {meant!r}"
            )
            advice = "Delete the workflow, and start it again" if key == keys.INPUT else ""
            raise NotParsed(workflow, key, shortened(stored), reason, advice=advice)


def _typos(stored: object, read: object) -> Iterator[tuple[str, str, type]]:
    """Yields each mistyped name, the field that was meant, and its class."""
    for unknown in unknown_fields(stored, read):
        for name in unknown.dropped():
            if (meant := unknown.meant_by(name)) is not None:
                yield name, meant, unknown.kind
