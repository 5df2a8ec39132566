"""What the records of an entity's key and of its requests show to an operator."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import cast

from durable_core import keys
from durable_core.contract import Failure, Listed, Written
from durable_flow.entities._records.forms import (
    IDLE,
    Call,
    Ending,
    Line,
    Message,
    Report,
    RequestInput,
    due_at,
    has_failed_before_work,
    open_letter,
    pending_timers,
)
from durable_flow.entities._records.roles import (
    ENDING,
    failure_before_skip,
    ignores_cancel,
    report_address,
    role_of,
)
from durable_flow.runtime._interface.histories import Inspection
from durable_flow.runtime.history import History
from durable_flow.runtime.history.messages import message_in

_FIRST_FEW = 5  # how many waiting messages are shown


@dataclass(frozen=True, slots=True)
class TimedMessage:
    """A timer's message and when it fires, or a waiting message and when it has arrived.

    `kind` is the name of its class, if that has fields.
    """

    at: datetime
    value: object
    kind: str = ""
    once: str = ""


@dataclass(frozen=True, slots=True)
class ThenCall:
    """One call of `then`. `target` is the id of the job, the workflow or the entity's key."""

    kind: str
    target: str
    value: object


@dataclass(frozen=True, slots=True)
class LineSeen:
    """One key of an entity.

    Attributes:
        has_state: Whether a request has changed the new state, and none has ended the entity.
        backlog: How many messages are waiting. `next_messages` are the first of them.
        request: The id of the latest request if it is open or has unmade calls, and otherwise "".
        owed_calls: That request's calls of `then` that are not known to have been made.
    """

    has_state: bool
    state: object
    timers: Sequence[TimedMessage]
    backlog: int
    next_messages: Sequence[TimedMessage]
    request: str
    owed_calls: Sequence[ThenCall]
    is_being_deleted: bool


@dataclass(frozen=True, slots=True)
class RequestSeen:
    """One request. `refused` and `skipped` are the reasons, if it has ended so.

    `last_failure` is the one that it had when it was skipped.
    """

    line: str
    message: TimedMessage
    is_timer: bool
    refused: str | None
    skipped: str | None
    then: Sequence[ThenCall]
    is_cancel_ignored: bool
    last_failure: Failure | None


def is_idle_line(one: Listed) -> bool:
    """Returns whether a status is that of a key which only waits for a message or a timer."""
    return any((wait.kind, wait.key) == ("message", IDLE) for wait in one.waiting)


def is_busy_line(one: Listed) -> bool:
    """Returns whether a status looks like that of a key which waits for its request."""
    waits = (wait for wait in one.waiting if wait.kind == "child" and wait.due is not None)
    return any(wait.key.startswith(f"{one.workflow}/") for wait in waits)


def is_cancel_ignored(records: History) -> bool:
    """Returns whether a key's workflow or a request has a `cancel` that does not end it."""
    if keys.CANCEL not in records or not ignores_cancel(records):
        return False
    is_cancelled = Inspection(records).cancellation.has_ended_workflow
    return not (has_failed_before_work(records) or is_cancelled)


def without_ignored_cancel(history: Mapping[str, Written]) -> Mapping[str, Written]:
    """Returns a history as the engine sees it: without a `cancel` that the entity ignores."""
    if keys.CANCEL in history and is_cancel_ignored(_values_of(history)):
        return {key: written for key, written in history.items() if key != keys.CANCEL}
    return history


def _values_of(history: Mapping[str, Written]) -> History:
    return {key: written.value for key, written in history.items()}


def read_line(history: Mapping[str, Written]) -> LineSeen | None:
    """Reads the history of a key's workflow. Returns `None` for any other workflow."""
    records = _values_of(history)
    if role_of(records) != "line":
        return None
    line = Line(records)
    saved = line.saved()
    entries = [key for key in records if key.startswith(keys.INBOX)]
    if line.handled:
        last = keys.inbox_number(line.handled)
        entries = [key for key in entries if keys.inbox_number(key) > last]
    owed = (line.report or Report()).get("then", [])[line.calls_made() :]
    is_open = line.report is None or bool(owed)
    return LineSeen(
        has_state=saved is not None,
        state=None if saved is None else saved["state"],
        timers=[_timed(due_at(timer), timer["message"]) for timer in pending_timers(saved)],
        backlog=len(entries),
        next_messages=[_waiting(history[key]) for key in entries[:_FIRST_FEW]],
        request=line.turn["request"] if line.turn is not None and is_open else "",
        owed_calls=list(map(_then_call, owed)),
        is_being_deleted=keys.DELETING in records,
    )


def read_request(records: History) -> RequestSeen | None:
    """Reads the records of a request. Returns `None` for any other workflow."""
    if role_of(records) != "request":
        return None
    # The key's workflow has written this input.
    given = cast("RequestInput", records[keys.INPUT])
    report = cast("Ending", records[ENDING])["report"] if ENDING in records else Report()
    return RequestSeen(
        line=report_address(records)[0],
        message=_timed(datetime.fromisoformat(given["at"]), _message_of(given)),
        is_timer="timer" in given,
        refused=report.get("refused"),
        skipped=report.get("skipped"),
        then=list(map(_then_call, report.get("then", []))),
        is_cancel_ignored=is_cancel_ignored(records),
        last_failure=failure_before_skip(records),
    )


def input_of(records: History) -> object:
    """Returns a workflow's input. That of a request is its message, and a key's is `None`."""
    if (request := read_request(records)) is not None:
        return request.message.value
    return records[keys.INPUT] if keys.INPUT in records and not role_of(records) else None


def _message_of(given: RequestInput) -> Message:
    if "message" in given:
        return given["message"]
    timers = pending_timers(given["saved"])
    return next(timer["message"] for timer in timers if timer["id"] == given.get("timer"))


def _timed(at: datetime, message: Message, once: str = "") -> TimedMessage:
    return TimedMessage(at, message["value"], message.get("kind", ""), once)


def _waiting(entry: Written) -> TimedMessage:
    once, message = open_letter(message_in(entry.value))
    return _timed(entry.at, message, once or "")


def _then_call(call: Call) -> ThenCall:
    value = call["value"]
    if call["kind"] == "send":
        value = open_letter(value)[1]["value"]
    elif call["kind"] == "answer":
        _, value = cast("tuple[str, object]", value)  # the pair is a record key and the answer
    return ThenCall(call["kind"], call["id"], value)
