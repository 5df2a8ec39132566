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
"""In a start note: the names of the arguments that came by position. A fork keeps them."""
ENQUEUED_BY: Final = "enqueued_by"
"""In a start note or a `WaitingCall`: the id of the entity's key that has enqueued the job."""
DELAY = "delay"
"""The name of the sleep in which a job with a `waiting_key` waits for its delay."""
WOKEN = "woken"
"""The name of the `run.now` from which that job computes the rest of its delay."""
HANDLER_STEP = "on_failure"
"""The name of the step that calls the application's `on_failure` function."""
RESUME = "resume"
"""The name, before a number, of a failure handler's step that resumes a `waiting_key` job."""
POLL = "poll"
"""The name, before a number, of the sleep between two `RESUME` steps."""


class Details(TypedDict):
    """What the failure handler needs of the job's records: its input and its last attempt."""

    input: object
    attempt: int


type Report = HandlerInput[Details]


def read_report(workflow: str, given: object) -> Report | None:
    """Reads the input of a workflow; `None` unless it is the handler of a job."""
    report = read_handler_input(workflow, given)
    has_input = report and isinstance(report["details"], Mapping) and "input" in report["details"]
    return cast("Report", report) if has_input else None


class WaitingCall(TypedDict):
    """The message of a `delay` with a `waiting_key`: what a run needs besides the arguments."""

    positional: list[str] | None  # `None` for a job that was enqueued from SQL
    begins: str | None
    enqueued_by: NotRequired[str]


def first_call(records: History) -> WaitingCall:
    """Returns the message of the call that has begun the run of a job with a `waiting_key`."""
    first = calls_in(records)[0]
    return cast("WaitingCall", message_in(records[first]))  # written by `enqueue_or_join`


def resumes_job(call: str) -> bool:
    """Returns whether a step or a sleep of a failure handler only serves to resume its job."""
    return re.fullmatch(rf"({RESUME}|{POLL}) \d+", call) is not None


def positional_in(records: History) -> list[str] | None:
    """Returns the names of the arguments that came by position, if the start has the note."""
    if keys.STARTED not in records:
        return None
    note = records[keys.STARTED]
    if not isinstance(note, dict):
        return None
    return cast("dict[str, list[str]]", note).get(POSITIONAL)  # written by `delay`
