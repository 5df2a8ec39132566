"""Finds the step, or the missing function, that the stored text of a failure names.

A store keeps only a reason and a traceback, with no such fields. `reasons` takes the reason of a
failed step apart.
"""

import re

from durable_core.engines.records import POSTPONED as POSTPONED
from durable_core.engines.records import step_in_trace as step_in_trace
from durable_flow.runtime.history._quoted import QUOTED
from durable_flow.runtime.history.reasons import JOB_STEP

_POSTPONED_FIRST = re.compile(rf"{POSTPONED} (?:{QUOTED}) of version 1 in ")
_STEP_LINE = r"^in step '{step}'\n?\Z"
_STEP_FAILED = (
    r"(\n(The above exception was|During handling of) [^\n]*\n\n)?"
    r"^durable_core\.errors\.StepFailed: step '{step}' .*"
)


def trace_without_step(trace: str, step: str) -> str:
    """Returns a traceback without its final `in step ...` line, and without the `StepFailed`."""
    ending = f"{_STEP_FAILED}|{_STEP_LINE}".format(step=re.escape(step))
    return re.sub(ending, "", trace, flags=re.M | re.S)


def in_words_of_jobs(message: str, *, except_for: str = "") -> str:
    """Returns a stored message with "job 'a/1'" in place of "step 'run' of workflow 'a/1'".

    This guesses that a step named "run" is a job. `except_for` is a workflow that is known to be no
    job.
    """
    of_step = f"step {JOB_STEP!r} of workflow "
    kept = f"{of_step}{except_for!r}"
    return kept.join(part.replace(of_step, "job ") for part in message.split(kept))


def needs_first_version(reason: str) -> bool:
    """Returns whether a reason says that a worker lacks version 1 of the workflow's function."""
    return _POSTPONED_FIRST.match(reason) is not None
