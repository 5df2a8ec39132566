"""Tells the worker which turns are a job's, and finds the function of an `on_failure`."""

from collections.abc import Callable
from typing import cast

from durable_core.contract import Durable
from durable_flow.jobs._records.handlers import HANDLER_SUFFIX, job_name
from durable_flow.jobs._worker.link import Handled, JobLink
from durable_flow.jobs._worker.notes import JobNotes
from durable_flow.runtime._interface.turns import (
    Registration,
    TurnNotes,
    TurnView,
    WorkflowFunction,
)


def _as_handled(function: object) -> Handled | None:
    """Returns the job's workflow if `function` is a job or its workflow, and otherwise `None`."""
    function = getattr(function, "workflow", function)  # a worker may be given a job
    has_handler = hasattr(type(function), "failure_handler")
    return cast("Handled", function) if has_handler else None  # only jobs have that method


def _handler_for[E](
    store: Durable[E], workflow: str, find: Callable[[str], object]
) -> WorkflowFunction[E] | None:
    """Returns the function for the id of a failure handler. `find` looks up a job by name."""
    name, _, key = workflow.partition("/")
    handled = _as_handled(find(job_name(name)))
    return None if handled is None else handled.failure_handler(store, key)


def _pick_link(turn: TurnView, notes: TurnNotes) -> JobLink | None:
    if (handled := _as_handled(turn.function)) is None:
        return None
    key = turn.workflow.partition("/")[2]
    has_handler = handled.failure_handler(turn.store, key) is not None
    return JobLink(turn, notes, handled) if has_handler else None


def _pick_notes(turn: TurnView, ending: str) -> JobNotes | None:
    if ending == "completed" or _as_handled(turn.function) is None or turn.notes is None:
        return None
    return JobNotes(turn, turn.notes)


REGISTRATION = Registration(
    route_by_suffix=(HANDLER_SUFFIX, _handler_for), pick_by_name=_pick_link, pick_at_end=_pick_notes
)
