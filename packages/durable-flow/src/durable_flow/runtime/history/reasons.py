"""Finds the application's own exception in the stored reason of a failure, to show it first.

The reason keeps its form, because programs read the reason. A store has no fields for the parts.
"""

import re

from durable_flow.runtime.history._quoted import QUOTED

__all__ = ["JOB_STEP", "split_reason"]

JOB_STEP = "run"
"""The name of a job's only step. The job's author has not chosen it, so messages omit it."""

_FAILED = re.compile(rf"StepFailed: step ({QUOTED}) of workflow (?:{QUOTED}) failed: ")
_RETRYING = re.compile(rf"step ({QUOTED}): ")
_OF_CHILD = "Failed: "


def split_reason(reason: str) -> tuple[str, str]:
    """Returns the step that a reason names, or "", and the error of the failure.

    The error of a child is the one with which the child has failed.

    Example:
        ```python
        step, error = split_reason("step 'charge': TimeoutError: no answer")
        assert (step, error) == ("charge", "TimeoutError: no answer")
        ```
    """
    found = _FAILED.match(reason) or _RETRYING.match(reason)
    if found is None:
        return "", reason
    step = found[1][1:-1]
    error = reason[found.end() :]
    while step != JOB_STEP and error.startswith(_OF_CHILD):
        error = error.removeprefix(_OF_CHILD)
        if inner := _FAILED.match(error):
            error = error[inner.end() :]
    kind, _, message = error.partition(": ")
    return step, error if message else kind
