"""The code that jobs and the tasks of `django.tasks` share: each runs as one long step."""

import asyncio
from datetime import timedelta

from durable_core.errors import Interruption, Misconfigured
from durable_flow.runtime import raise_if_cancelled

WITHIN = timedelta(days=1)
_LONGEST_WITHIN = timedelta(days=365)


def parse_within(given: object, what: str) -> timedelta:
    """Returns how long the step may take before counting as stuck. Raises: `Misconfigured`."""
    seconds = given.total_seconds() if isinstance(given, timedelta) else given
    longest = _LONGEST_WITHIN.total_seconds()
    if (
        isinstance(seconds, bool)
        or not isinstance(seconds, int | float)
        or not 1 <= seconds <= longest
    ):
        raise Misconfigured(
            f"{what} must be a timedelta or a number of seconds, between a second and a year, and "
            f"not {given!r}"
        )
    return timedelta(seconds=seconds)


def raise_if_interrupted(workflow: str, error: BaseException) -> None:
    """Re-raises an exception that stops the step or the pass, and is not the function's failure."""
    is_stopped = isinstance(error, asyncio.CancelledError) and _is_step_cancelled()
    ends_pass = isinstance(error, Interruption) and getattr(error, "workflow", None) == workflow
    if is_stopped or ends_pass or isinstance(error, KeyboardInterrupt):
        raise error  # The original traceback shows where a function hung at its timeout.


def _is_step_cancelled() -> bool:
    try:
        raise_if_cancelled()
    except asyncio.CancelledError:
        return True
    return False


def path_of(kind: type) -> str:
    """Returns the dotted name of an exception's class."""
    return f"{kind.__module__}.{kind.__qualname__}"
