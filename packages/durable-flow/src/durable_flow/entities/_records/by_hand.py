"""How `durable send` stores a message for the key of an entity.

The message has the same stored form as one from `Entity.send`, with the flag `by_hand`. A worker
that does not know the flag ignores it.
"""

import secrets
from collections.abc import Iterator
from itertools import count
from typing import NamedTuple, cast

from durable_core import keys
from durable_flow.entities._records.forms import (
    ONCE,
    Ending,
    Line,
    Message,
    Report,
    RequestInput,
    open_letter,
)
from durable_flow.entities._records.roles import ENDING, role_of
from durable_flow.runtime.history import History
from durable_flow.runtime.history.messages import message_in

RECEIPT_KEYS = (keys.STARTED, keys.INPUT, ENDING)
"""The records that `read_receipt` needs."""


class Receipt(NamedTuple):
    """The request that has used a `once`.

    `message` is `None` for a timer, and `report` is `None` until the request has ended.
    """

    ticket: str
    message: Message | None
    report: Report | None

    @property
    def has_changed_nothing(self) -> bool:
        """Whether the request was refused or skipped."""
        return self.report is not None and ("refused" in self.report or "skipped" in self.report)

    @property
    def frees_once(self) -> bool:
        """Whether the next message with the same `once` replaces this request."""
        is_by_hand = self.message is not None and self.message.get("by_hand", False)
        return is_by_hand and self.report is not None and "skipped" in self.report


def read_receipt(records: History) -> Receipt | None:
    """Reads a request's records. Returns `None` if the workflow is not a request."""
    if role_of(records) != "request":
        return None
    # The key's workflow has written this input.
    given = cast("RequestInput", records[keys.INPUT])
    report = cast("Ending", records[ENDING])["report"] if ENDING in records else None
    return Receipt(given["ticket"], given.get("message"), report)


def waiting_message(records: History, once: str) -> Message | None:
    """Returns the first message with this `once` that still waits in a key's inbox, if any."""
    # Compare with the last handled message, since a batch records no turn for the others.
    handled = Line(records).handled
    waiting = (key for key in records if key.startswith(keys.INBOX) and key > handled)
    letters = (open_letter(message_in(records[key])) for key in waiting)
    return next((message for own_once, message in letters if own_once == once), None)


def may_repeat(typed: Message, first: Message | None) -> bool:
    """Returns whether a message that an operator has typed may be the same as `first`.

    The message classes are not available here. The operator may omit the class, and default values.
    """
    if first is None:
        return False
    kinds = {one["kind"] for one in (typed, first) if "kind" in one}
    return len(kinds) <= 1 and _is_part_of(typed["value"], first["value"])


def _is_part_of(typed: object, stored: object) -> bool:
    if isinstance(typed, dict) and isinstance(stored, dict):
        fields = cast("dict[str, object]", stored)
        given = cast("dict[str, object]", typed).items()
        return all(name in fields and _is_part_of(value, fields[name]) for name, value in given)
    if isinstance(typed, list) and isinstance(stored, list):
        own, items = cast("list[object]", typed), cast("list[object]", stored)
        return len(own) == len(items) and all(map(_is_part_of, own, items, strict=True))
    return typed == stored


def message_by_hand(value: object, kind: str | None) -> Message:
    """Returns the stored form of what an operator has typed."""
    message = Message(value=value, by_hand=True)
    if kind is not None:
        message["kind"] = kind
    return message


def as_letter(once: str, message: Message) -> dict[str, object]:
    """Returns the inbox form of a message and its `once`, which `open_letter` reads."""
    return {ONCE: once, "message": message}


def new_once() -> str:
    """Returns the `once` of a message that was given none, and so is never a repeat."""
    return f"message@{secrets.token_hex(10)}"


def onces_of_event(once: str) -> Iterator[str]:
    """Yields a `once`, and then those under which its event is sent again after each refusal."""
    yield once
    for number in count(1):
        yield f"{once}@resent-{number}"
