"""How every engine turns the exception of a step into a record, and back."""

import traceback
from collections.abc import Callable
from datetime import datetime

from durable_core import keys
from durable_core._backoff import Retry, backoff_of_step, time_limit_of
from durable_core._details import Details, attach_details
from durable_core._failure_report import message_of
from durable_core._marks import mark_step
from durable_core.backend import _thresholds as thresholds
from durable_core.errors import AttemptLost, StepFailed, TooLarge
from durable_core.history._classes import MissingClasses
from durable_core.history._details import details_in
from durable_core.history._exception_form import form_of_exception, rebuild
from durable_core.history._formats import History
from durable_core.history._retries import (
    Attempt,
    Caught,
    RecordedFailure,
    last_attempt,
    read_failure,
)

_TRACE_FRAMES = 4


def next_attempt(
    records: History, key: str, retry: Retry, error: Exception, now: datetime
) -> Attempt:
    """Returns a failed attempt with the time of its retry, so that the jitter is drawn once."""
    last = last_attempt(records, key)
    number = 1 if last is None else last.number + 1
    since = now if last is None or last.since is None else last.since
    failed_at = now
    if isinstance(error, AttemptLost) and last is not None and last.due is not None:
        # A lost attempt may be noticed days later, so it counts as failed when it was due.
        failed_at = max(since, last.due)
    again_in = backoff_of_step(retry, number, error, failed_at - since)
    due = None if again_in is None else now + again_in
    is_timed = due is not None and time_limit_of(retry) is not None
    kind = type(error).__name__
    return Attempt(kind, message_of(error), number, due, since if is_timed else None)


def too_large(refused: TooLarge) -> RecordedFailure:
    """Returns the failure of a step whose result the store has refused."""
    return RecordedFailure("TooLarge", f"{refused.reason}. {thresholds.STEP_REMEDY}")


def step_failed(workflow: str, key: str, stored: object) -> StepFailed:
    """Returns the exception for a recorded failure."""
    failure = read_failure(stored)
    if failure is None:
        return StepFailed(workflow, key, "unknown", repr(stored))
    failed = StepFailed(workflow, key, failure.kind, failure.message)
    return attach_details(failed, details_in(stored))


def as_caught(error: Exception, store_details: Callable[[object], Details]) -> Caught:
    """Returns what to record if the workflow acts on an exception."""
    trace = "".join(traceback.format_tb(error.__traceback__, limit=-_TRACE_FRAMES))
    form = form_of_exception(error, store_details)
    return Caught(type(error).__name__, message_of(error), form, keys.storable(trace))


def replayed(workflow: str, key: str, caught: Caught, missing: MissingClasses) -> Exception:
    """Returns the exception that a replay raises for the record of a caught exception."""
    error = rebuild(workflow, key, caught.form, missing)
    note = f"This is replayed from the record of step {key!r}, which raised it at"
    mark_step(error, key)
    vars(error)["__notes__"] = [f"{note}\n{caught.trace}".rstrip()]
    return error


def advice_on_caught(step: str) -> str:
    """Returns why a workflow is not retried after it has caught and acted on a step's exception."""
    return (
        f"The workflow caught this failure of step {step!r} and acted on it, so it is "
        "not retried: give the step retry= to try it again first"
    )
