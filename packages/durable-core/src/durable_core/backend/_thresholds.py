"""What counts as large, what to do about it, and which writes no limit may refuse."""

from collections.abc import Generator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import cast

from durable_core import keys
from durable_core._values.classes import SCALARS
from durable_core._values.plain_form import MAX_DEPTH

LARGE_VALUE = 2_000_000  # bytes
LONG_HISTORY = 10_000  # records
FULL_INBOX = 1_000  # unread messages

ITEMS_REMEDY = "Give each step a batch of items, or split them among child workflows"
HISTORY_REMEDY = (
    "Return `Again` (continue-as-new) to start an empty history, or move work into child workflows"
)
INBOX_REMEDY = "Send less, or let the workflow read messages in batches"
STEP_REMEDY = (
    "Then fork the workflow before this step, and delete the original: reviving it only replays "
    "this failure. Inside a saga, start a new run instead"
)

_CONTAINERS = (list, tuple, dict)
# The reserved keys whose records hold the application's values, so that size limits apply.
_OF_APPLICATION = (keys.OUTCOME, keys.INBOX, keys.CANCEL)
_GROUPS = f"{keys.GROUP}/"
_is_copy: ContextVar[bool] = ContextVar("durable_is_copy", default=False)


@contextmanager
def copying() -> Generator[None]:
    """Exempts the block's writes from the limit for a value: the writes copy accepted values."""
    token = _is_copy.set(True)
    try:
        yield
    finally:
        _is_copy.reset(token)


def is_group(workflow: str) -> bool:
    """Returns whether a workflow is a group of children, which only passes their values on."""
    return workflow.startswith(_GROUPS)


def is_bookkeeping(workflow: str | None, key: str | None) -> bool:
    """Returns whether a write is the engine's own, which no adjustable limit may refuse."""
    if _is_copy.get() or (workflow is not None and is_group(workflow)):
        return True
    return key is not None and keys.is_reserved(key) and not key.startswith(_OF_APPLICATION)


def least_size(value: object) -> int:
    """Returns how many bytes the JSON of a value has at least, without encoding.

    A value that repeats one part may be small in memory, and the encoding far larger.
    """
    if type(value) is str:
        return len(value) + 2
    return _least_size(value, {}, MAX_DEPTH) if issubclass(type(value), _CONTAINERS) else 1


def _least_size(container: object, known: dict[int, int], depth: int) -> int:
    identity = id(container)
    if identity in known or not depth:
        return known.get(identity, 1)
    known[identity] = 1  # the codec refuses a cycle, and nesting that is too deep
    parts = cast("list[object]", container)  # it may also be a tuple
    if isinstance(container, dict):
        fields = cast("dict[object, object]", container)
        parts = [*fields, *fields.values()]
    size = 1 + 2 * len(parts)  # at least one character and a separator for each part
    for part in parts:
        if type(part) is str:
            size += len(part) + 1
        elif type(part) not in SCALARS and isinstance(part, _CONTAINERS):
            size += _least_size(cast("object", part), known, depth - 1) - 1
    known[identity] = size
    return size
