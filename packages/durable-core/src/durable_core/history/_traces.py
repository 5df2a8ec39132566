"""How the stored texts of a failure name its call or its worker. A store has no field for that.

`reasons` takes the reason of a failed step apart.
"""

import re

POSTPONED = "no function called"
"""Begins the reason that a worker stores if it lacks the function of a workflow."""

_STEP_LINE = r"^in step '{step}'\n?\Z"
_STEP_FAILED = (
    r"(\n(The above exception was|During handling of) [^\n]*\n\n)?"
    r"^durable_core\.errors\.StepFailed: step '{step}' .*"
)


def step_line(step: str) -> str:
    """Returns the line that ends the traceback of a failed step."""
    return f"in step '{step}'\n"


def step_in_trace(trace: str) -> str | None:
    """Returns the step that the last line of a traceback names, if any."""
    found = re.search(_STEP_LINE.format(step="(.*)"), trace, re.M)
    return None if found is None else found[1]


def trace_without_step(trace: str, step: str) -> str:
    """Returns a traceback without that line, and without the `StepFailed` of the step."""
    ending = f"{_STEP_FAILED}|{_STEP_LINE}".format(step=re.escape(step))
    return re.sub(ending, "", trace, flags=re.M | re.S)


def is_about_unparsed(reason: str, key: str) -> bool:
    """Returns whether a stored reason is the `NotParsed` of a record."""
    return reason.startswith(f"NotParsed: {key!r} of workflow")


def postponed_by(reason: str) -> str:
    """Returns the worker that a reason with `POSTPONED` names."""
    return reason.partition(" in ")[2]
