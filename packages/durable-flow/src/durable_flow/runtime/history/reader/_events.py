"""What each record says about a call."""

from collections.abc import Container
from typing import Literal, NamedTuple

from durable_core import keys
from durable_core.engines.records import IN_HANDLER, History, read_attempt
from durable_flow.runtime.history._cancellation import (
    IN_SHIELD,
    cancellation_point,
    has_raised_cancelled,
)
from durable_flow.runtime.history._reads import is_empty_read
from durable_flow.runtime.history._sagas import AT_FINISH, ENTERED
from durable_flow.runtime.history._times import moment_at

type Kind = Literal["step", "wait", "sleep", "clock", "read", "child", "result_of", "unknown"]
type What = Literal[
    "began",
    "deadline",
    "attempt began",
    "checkpoint",
    "attempt failed",
    "reopened",
    "returned",
    "failed",
    "ended",
]

_NAMED: dict[str, tuple[Kind, What]] = {
    keys.START: ("step", "began"),
    keys.SLEEP: ("sleep", "began"),
    keys.CHILD: ("child", "began"),
    keys.WAITS_FOR: ("result_of", "began"),
    keys.CLOCK: ("clock", "returned"),
    keys.READ: ("read", "returned"),
}
_NUMBERED: dict[str, What] = {
    keys.AGAIN: "attempt failed",
    keys.ATTEMPT: "attempt began",
    keys.CHECKPOINT: "checkpoint",
}
_KINDS: dict[str, Kind] = {
    keys.WAITS_FOR: "result_of",
    keys.CHILD: "child",
    keys.SLEEP: "sleep",
    keys.CLOCK: "clock",
    keys.READ: "read",
    keys.UNTIL: "wait",
}
# The prefixes that show that a value under a call's plain name is not the result of a step.
_BEFORE_RESULT = (keys.WAITS_FOR, keys.CHILD, keys.UNTIL)
_BOOKKEEPING = (
    keys.INBOX,
    keys.ORDER,
    IN_SHIELD,  # which of a shield's steps has this marker depends on where a pass begins
    ENTERED,  # which saga blocks share one marker depends on where a pass begins
    AT_FINISH,
    keys.ASKED,
    keys.CHECKPOINT,
    keys.STARTING,
    keys.ANSWERED,
    keys.TAGGED,
    keys.WAIT_LISTS,
    keys.WENT_ON,
    keys.CUT_SHORT,
    keys.WAITS_FOR,
    keys.ATTEMPT,
    keys.HOLD,
    keys.LEFT,
)


class Event(NamedTuple):
    """What one record says about a call.

    | `what` | Meaning |
    | --- | --- |
    | `"began"` | a sleep, a child, a `result_of` or an `at_most_once` step has begun |
    | `"deadline"` | a wait or a read has got its deadline |
    | `"attempt began"` | an attempt with `count_lost` is about to run |
    | `"checkpoint"` | a step has saved its progress |
    | `"attempt failed"` | an attempt of a step or a child has failed |
    | `"reopened"` | the attempts so far no longer count, so the call may run again |
    | `"returned"` | the call has a result |
    | `"failed"` | a step has raised one of its `failures` |
    | `"ended"` | the call has ended in another way, which its `ending` tells |

    Attributes:
        key: The key of the record.
        call: The name of the call.
        kind: As `RecordedCall.kind`, as far as this record shows it.
        what: What has happened.
        position: Counts a step's checkpoints from 1, and likewise its attempts and reopenings. The
            start and the failure of an attempt have the same position. Other events have 0.
    """

    key: str
    call: str
    kind: Kind
    what: What
    position: int = 0


def kind_of(records: History, call: str) -> Kind | None:
    """Returns the kind of a call, if one of its records shows that it is not a step."""
    return next((kind for prefix, kind in _KINDS.items() if prefix + call in records), None)


def read_event(records: History, key: str, of_format_1: Container[str]) -> Event | None:
    """Returns what a record says about a call, if it is about one."""
    if key == keys.INPUT:
        return None
    if not keys.is_reserved(key) or _is_former_step(records, key, of_format_1):
        return Event(key, key, _kind_with_result(records, key), "returned")
    call = keys.call_of(key)
    if key.startswith(keys.FAILED):
        kind = _kind_with_result(records, call)
        return Event(key, call, kind, "failed") if _is_call(call) else None
    if key.startswith(keys.UNTIL):
        return Event(key, call, kind_of(records, call) or "wait", "deadline")
    for prefix, (kind, what) in _NAMED.items():
        if key.startswith(prefix):
            return Event(key, key.removeprefix(prefix), kind, what)
    if key == keys.CANCELLED or key.startswith(keys.TOLD):
        return _cancelled_event(records, key)
    return _numbered_event(records, key)


def _cancelled_event(records: History, key: str) -> Event | None:
    call = key.removeprefix(keys.TOLD)
    if key == keys.CANCELLED:
        point = cancellation_point(records)
        if point is None or not has_raised_cancelled(records, point.call):
            return None
        call = point.call
    return (
        Event(key, call, kind_of(records, call) or "unknown", "ended") if _is_call(call) else None
    )


def _is_call(name: str) -> bool:
    return name not in ("", keys.INPUT) and not keys.is_reserved(name)


def _numbered_event(records: History, key: str) -> Event | None:
    for prefix, what in _NUMBERED.items():
        position, _, call = key.removeprefix(prefix).partition(":")
        if key.startswith(prefix) and position.isdecimal():
            ends_round = prefix == keys.AGAIN and read_attempt(records[key]) is None
            kind = _kind_with_result(records, call)
            return Event(key, call, kind, "reopened" if ends_round else what, int(position))
    return None


def _kind_with_result(records: History, call: str) -> Kind:
    for prefix in _BEFORE_RESULT:
        if prefix + call in records:
            return _KINDS[prefix]
    return "step"


def _is_former_step(records: History, key: str, of_format_1: Container[str]) -> bool:
    """Returns whether a reserved key is the name of a step, as data format 1 allowed."""
    if key in of_format_1 and keys.is_former_name(key):
        return True
    if key.startswith(keys.SLEEP):
        # A step with this prefix may also have run after the migration. Its result is then no time.
        try:
            moment_at(records, key)
        except ValueError:
            return True
    return False


def shows_path(records: History, key: str) -> bool:
    """Returns whether a record tells what the workflow did."""
    if key.startswith(keys.READ):
        # An empty read is recorded only when something follows from it, so it is left out.
        return not is_empty_read(records[key])
    if key.startswith(IN_HANDLER):
        # With a true value, this marker is for a call that no replay has to make.
        return not records[key]
    return not key.startswith(_BOOKKEEPING)
