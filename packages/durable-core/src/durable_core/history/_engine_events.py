"""The *events* that the engine of `durable_core._kernel` records, beside the records of calls.

A record under `life:events:<n>` is a list of events, so that several cost one commit. An event
stands in the history where its record does. The mark of `_engine_mark` precedes the first such
record. `reader._fork_events` says which of them a fork copies.

| `event` | Other members | Says |
| --- | --- | --- |
| `returned` | `call` | a wait has ended. Its value is in the call's own records |
| `failed` | `call`, `failure` | a call raises `StepFailed` |
| `raised` | `call`, `error`, `again_in` | a call raises an exception of its own |
| `cancelled` | `call` | a call raises `Cancelled` |
| `interrupted` | `call` | the workflow has cancelled a step, which has no result |
| `unknown` | `call` | an `at_most_once` step raises `OutcomeUnknown` |
| `cancellation` | `reason`, `waiting`, `before` | the workflow is cancelled from here on |
| `void` | `calls`, `due` | the earlier endings of these calls are withdrawn |
| `stop` | `calls`, `refusal`, `children` | the workflow has failed, and what a retry withdraws |
| `kept` | `call` | the workflow catches that call's exception, so cleanups run |
| `acted` | `call` | that call answers an exception of the workflow's own code |
| `added` | `call` | a deploy has added that call before recorded ones |
| `deadline` | `call`, `due`, `around`, `delay` | when a timer of asyncio fires |

The first six are *endings*. A call also ends at its result, at `failed:`, at its last `again:`, and
at `clock:`, `read:` or `life:patch:`. A wait that is the only open call needs no ending at all.

`call` is the name of the call, or a `repeat_name` if the workflow makes that call again.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import TypeAlias, assert_never

from durable_core._values.plain_form import is_dict, is_list
from durable_core.history._retries import Caught, read_attempt, read_caught

ENGINE = 2
"""The number of this engine in the mark."""
EVENTS = "life:events:"
"""Followed by a number, from 1."""

TIMER = "durable:timer "
"""How the name of a timer of asyncio begins."""
TIMER_LABEL = "an asyncio timer"
"""What operators see in place of that name."""

_REPEAT = " (durable:call "


@dataclass(frozen=True, slots=True)
class Returned:
    """The call returns."""

    call: str


@dataclass(frozen=True, slots=True)
class FailedWith:
    """The call raises `StepFailed`. `failure` has the form of a `failed:` record."""

    call: str
    failure: object


@dataclass(frozen=True, slots=True)
class Raised:
    """The call raises an exception. If nothing catches it, the worker retries after `again_in`."""

    call: str
    error: Caught
    again_in: timedelta | None
    attempt: int = 1  # under the worker's policy


@dataclass(frozen=True, slots=True)
class WasCancelled:
    """The call raises `Cancelled`."""

    call: str


@dataclass(frozen=True, slots=True)
class WasInterrupted:
    """The step has stopped, because the workflow has cancelled its task."""

    call: str


@dataclass(frozen=True, slots=True)
class Unknown:
    """The step raises `OutcomeUnknown`."""

    call: str


@dataclass(frozen=True, slots=True)
class Cancellation:
    """The workflow takes notice of `cancel:`.

    Attributes:
        waiting: Its only open call, if it has one.
        before: The key of a call whose last record the workflow sees only after this event. It
            is that of the input if the request has come before the first call, so that no shield
            opens.
    """

    reason: str
    waiting: str | None
    before: str = ""


@dataclass(frozen=True, slots=True)
class Void:
    """The calls are open again. `due` is the end of the worker's backoff, if this is its retry."""

    calls: tuple[str, ...]
    due: datetime | None = None


@dataclass(frozen=True, slots=True)
class Stop:
    """The workflow has failed permanently.

    Attributes:
        calls: Those whose endings a retry withdraws.
        refusal: Why only a forced retry does. Without `calls`, not even that is accepted.
        children: The open calls of children. A retry also withdraws those that have failed by then.
    """

    calls: tuple[str, ...]
    refusal: str = ""
    children: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Kept:
    """The worker does not withdraw the call's exception."""

    call: str


@dataclass(frozen=True, slots=True)
class Acted:
    """The step or child begins in a handler of an exception that no record explains."""

    call: str


@dataclass(frozen=True, slots=True)
class Added:
    """The call ends before the recorded calls that follow it in the code."""

    call: str


@dataclass(frozen=True, slots=True)
class Deadline:
    """The timer fires at `due`. It was set for `delay`, and is `around` an open call, if any."""

    call: str
    due: datetime
    around: str = ""
    delay: timedelta = timedelta(0)


Ending: TypeAlias = Returned | FailedWith | Raised | WasCancelled | WasInterrupted | Unknown
Event: TypeAlias = Ending | Cancellation | Void | Stop | Kept | Acted | Added | Deadline

_Bare: TypeAlias = Returned | WasCancelled | WasInterrupted | Unknown | Kept | Acted | Added
_BARE: Mapping[str, type[_Bare]] = {
    "returned": Returned,
    "cancelled": WasCancelled,
    "interrupted": WasInterrupted,
    "unknown": Unknown,
    "kept": Kept,
    "acted": Acted,
    "added": Added,
}
_NAMES_OF_BARE = {kind: name for name, kind in _BARE.items()}


def events_key(number: int) -> str:
    """Returns the key of a record of events."""
    return f"{EVENTS}{number}"


def repeat_name(key: str, number: int) -> str:
    """Returns how events name a call that the workflow makes for the nth time, from 1."""
    return key if number == 1 else f"{key}{_REPEAT}{number})"


def key_of(call: str) -> str:
    """Returns the name under which the workflow has made the call of an event."""
    key, _, rest = call.rpartition(_REPEAT)
    return key if key and rest.endswith(")") else call  # a timer's name may contain that of a call


def events_record(events: Sequence[Event]) -> list[dict[str, object]]:
    """Returns the value to record under an `events_key`."""
    return [_stored_form(event) for event in events]


def read_events(record: object) -> list[Event]:
    """Reads a record of events. Raises: `ValueError` for one that this release does not know."""
    if not is_list(record):
        raise ValueError("a record of events is no list")
    return [_read_event(item) for item in record]


def _stored_form(event: Event) -> dict[str, object]:
    match event:
        case (
            Returned() | WasCancelled() | WasInterrupted() | Unknown() | Kept() | Acted() | Added()
        ):
            return {"event": _NAMES_OF_BARE[type(event)], "call": event.call}
        case FailedWith(call, failure):
            return {"event": "failed", "call": call, "failure": failure}
        case Raised(call, error, again_in, attempt):
            seconds = None if again_in is None else again_in.total_seconds()
            return {
                "event": "raised",
                "call": call,
                "error": error.as_record(attempt),
                "again_in": seconds,
            }
        case Cancellation(reason, waiting, before):
            form: dict[str, object] = {
                "event": "cancellation",
                "reason": reason,
                "waiting": waiting,
            }
            return form | {"before": before} if before else form
        case Void(calls, due):
            moment = None if due is None else due.isoformat()
            return {"event": "void", "calls": list(calls), "due": moment}
        case Stop(calls, refusal, children):
            others = {"children": list(children)} if children else {}
            return {"event": "stop", "calls": list(calls), "refusal": refusal, **others}
        case Deadline(call, due, around, delay):
            timeout = {"around": around, "delay": delay.total_seconds()}
            return {"event": "deadline", "call": call, "due": due.isoformat(), **timeout}
        case _:
            assert_never(event)


def _read_event(item: object) -> Event:
    fields = item if is_dict(item) else dict[str, object]()
    match fields:
        case {"event": str(name), "call": str(call)} if name in _BARE:
            return _BARE[name](call)
        case {"event": "failed", "call": str(call), "failure": failure}:
            return FailedWith(call, failure)
        case {"event": "raised", "call": str(call), "error": stored, "again_in": seconds} if (
            error := read_caught(stored)
        ):
            again_in = timedelta(seconds=seconds) if isinstance(seconds, int | float) else None
            attempt = read_attempt(stored)
            return Raised(call, error, again_in, 1 if attempt is None else attempt.number)
        case {"event": "cancellation", "reason": str(reason), "waiting": str() | None as waiting}:
            return Cancellation(reason, waiting, str(fields.get("before", "")))
        case {"event": "void", "calls": calls, "due": str() | None as due} if is_list(calls):
            return Void(tuple(map(str, calls)), datetime.fromisoformat(due) if due else None)
        case {"event": "stop", "calls": calls, "refusal": str(refusal)} if is_list(calls):
            children = fields.get("children")
            others = tuple(map(str, children)) if is_list(children) else ()
            return Stop(tuple(map(str, calls)), refusal, others)
        case {
            "event": "deadline",
            "call": str(call),
            "due": str(due),
            "around": str(around),
            "delay": int(delay) | float(delay),
        }:
            return Deadline(call, datetime.fromisoformat(due), around, timedelta(seconds=delay))
        case _:
            raise ValueError(f"the event {fields.get('event')!r} is unknown, or damaged")
