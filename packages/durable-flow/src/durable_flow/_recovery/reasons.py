"""Finds the class of an exception in the stored texts of a failure. A store has no such field."""

from durable_core.engines.records import step_line


def is_about_unparsed(reason: str, key: str) -> bool:
    """Returns whether a stored reason is the `NotParsed` of a record."""
    return reason.startswith(f"NotParsed: {key!r} of workflow")


def mentions_error(reason: str, error: type[Exception]) -> bool:
    """Returns whether a stored reason has the name of an exception, or one that ends like it."""
    return f"{error.__name__}: " in reason


def is_give_up(reason: str, trace: str, step: str) -> bool:
    """Returns whether a failure is a `GiveUp`, the only one whose reason has no class name."""
    return trace.removesuffix(step_line(step)).endswith(f": {reason}\n")
