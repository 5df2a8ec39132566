"""Finds the calls behind a failure, and names calls in a message."""

from collections.abc import Sequence

from durable_core.engines.failures import origins_of, step_of
from durable_core.errors import Cancelled, StepFailed


def failed_steps_in(error: BaseException) -> list[str]:
    """Returns the names of the failed calls behind an error, also in its groups and causes."""
    origins = (one for one in origins_of(error, set()) if not isinstance(one, Cancelled))
    steps = (one.key if isinstance(one, StepFailed) else step_of(one) for one in origins)
    return list(dict.fromkeys(filter(None, steps)))


def name_step(key: str, label: str) -> str:
    """Returns what the log calls a step, given the `label` of its policy."""
    return label or f"step {key!r}"


def list_names(names: Sequence[str], most: int = 5) -> str:
    """Returns the first of some names for a message, and how many others there are."""
    more = f" and {len(names) - most} more" if len(names) > most else ""
    return ", ".join(map(repr, names[:most])) + more
