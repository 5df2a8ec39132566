"""Reads the records that end a call badly, or with a result that cannot be used."""

from durable_core import history
from durable_core._details import attach_details
from durable_core._values.hints import ANY
from durable_core._values.notes import metadata_of
from durable_core.contract import T
from durable_core.errors import NotParsed, StepFailed
from durable_core.history._children import why_not_stored
from durable_core.history._details import details_in
from durable_core.parsing import Parser, parsed


def step_failed(workflow: str, key: str, stored: object) -> StepFailed:
    """Returns the exception for a recorded failure."""
    failure = history.read_failure(stored)
    if failure is None:
        return StepFailed(workflow, key, "unknown", repr(stored))
    failed = StepFailed(workflow, key, failure.kind, failure.message)
    return attach_details(failed, details_in(stored))


def parse_child_result(workflow: str, key: str, returns: Parser[T], stored: object) -> T:
    """Parses a child's result. A job may have finished without one, which no type can read."""
    if (reason := why_not_stored(stored)) is not None and returns not in (object, ANY):
        reason = f"the job has finished, but its result is not stored: {reason}"
        advice = "To go on without that result, give this call returns=object"
        raise NotParsed(workflow, key, "no result", reason, advice=advice)
    return parsed(workflow, key, returns, stored)


def is_refused_result(stored: object) -> bool:
    """Returns whether another workflow's result lacks a part, so that no parser may read it."""
    return "refusal" in metadata_of(stored) or why_not_stored(stored) is not None
