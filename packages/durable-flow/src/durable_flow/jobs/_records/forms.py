"""What a job stores beside its one step: how it was called, and what its `on_failure` needs."""

import re
from collections.abc import Mapping
from typing import Final, NotRequired, TypedDict, cast

from durable_core import keys
from durable_flow.jobs._records.handlers import HandlerInput, read_handler_input
from durable_flow.runtime._interface.later_runs import calls_in
from durable_flow.runtime.history import History
from durable_flow.runtime.history.messages import message_in

POSITIONAL = "positional"
"""In the note of a start: the arguments that came by position. A fork keeps it."""
ENQUEUED_BY: Final = "enqueued_by"
"""There, or in a `WaitingCall`: the line of the entity's key that has enqueued the job."""
DELAY = "delay"
"""The sleep in which a job with a `waiting_key` waits for its delay."""
WOKEN = "woken"
"""The reading of the clock before that sleep."""
HANDLER_STEP = "on_failure"
"""The step of a handler that calls the application's function."""
RESUME = "resume"
"""Followed by a number: a handler's attempt to resume a job with a `waiting_key`."""
POLL = "poll"
"""Followed by a number: the sleep after such an attempt."""


class Details(TypedDict):
    """The details that the handler keeps from the job's records."""

    input: object
    attempt: int


type Report = HandlerInput[Details]


def read_report(workflow: str, given: object) -> Report | None:
    """Reads the input of a workflow; `None` unless it is the handler of a job."""
    report = read_handler_input(workflow, given)
    has_input = report and isinstance(report["details"], Mapping) and "input" in report["details"]
    return cast("Report", report) if has_input else None


class WaitingCall(TypedDict):
    """What a call with a `waiting_key` tells the run that it may begin, besides the arguments."""

    positional: list[str] | None  # `None` from SQL
    begins: str | None
    enqueued_by: NotRequired[str]


def first_call(records: History) -> WaitingCall:
    """Returns the message of the call that has begun the run of a job with a `waiting_key`."""
    first = calls_in(records)[0]
    return cast("WaitingCall", message_in(records[first]))  # as `enqueue_or_join` has written it


def resumes_job(call: str) -> bool:
    """Returns whether a call of a handler only serves to resume its job."""
    return re.fullmatch(rf"({RESUME}|{POLL}) \d+", call) is not None


def positional_in(records: History) -> list[str] | None:
    """Returns the names of the arguments that came by position, if the start has the note."""
    if keys.STARTED not in records:
        return None
    note = records[keys.STARTED]
    if not isinstance(note, dict):
        return None
    return cast("dict[str, list[str]]", note).get(POSITIONAL)  # as `delay` has written it
