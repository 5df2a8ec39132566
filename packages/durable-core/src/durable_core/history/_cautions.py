"""What a log line says before it offers the retry of a lost attempt."""

from durable_core.history.reasons import split_reason

CHECK_LOST = "A lost attempt may have done its work, so check its effect before a retry. "


def is_lost_attempt(reason: str) -> bool:
    """Returns whether a stored reason is an `AttemptLost`, of the workflow or of a child."""
    return split_reason(reason)[1].startswith("AttemptLost:")
