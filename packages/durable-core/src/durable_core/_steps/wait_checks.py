"""What every engine checks of a sleep's duration, and of a wait's timeout."""

from datetime import datetime, timedelta

from durable_core import keys
from durable_core.errors import Misconfigured

NAMED_TYPES: dict[str, type[object]] = {kind.__name__: kind for kind in (bool, int, float, str)}
"""The types whose name a wait reports to the store, which then refuses a value of another type."""


def check_timeout(timeout: timedelta, what: str) -> timedelta:
    """Returns the timeout of a wait, or zero if over. Refuses a timeout that is too long.

        left = due - await run.now("now")  # is negative after a backlog
        await run.receive("moves", datetime, after=None, timeout=left)

    Test: `test_a_wait_returns_what_has_come_or_else_its_default`.
    """
    if left := keys.check_wait(timeout, what):
        keys.check_duration(timeout, what)
    return left


def check_timeout_of_wait(
    key: str, timeout: timedelta | None, *, has_default: bool
) -> timedelta | None:
    """Like `check_timeout`, for `run.awaiting`, whose timeout needs a default."""
    if has_default != (timeout is not None):
        raise TypeError(
            f"run.awaiting({key!r}, ...) takes timeout and default together, or neither"
        )
    return None if timeout is None else check_timeout(timeout, f"the timeout of {key!r}")


def check_end(workflow: str, key: str, end: object) -> timedelta | datetime:
    """Returns the duration of a sleep, which is at least zero, or the time at which it ends."""
    if isinstance(end, timedelta):
        return max(end, timedelta(0))
    if isinstance(end, datetime):
        try:
            return keys.check_moment(end, "the time")
        # `Misconfigured` is not retried, and no retry would make the time valid.
        except ValueError as refused:
            raise Misconfigured(f"sleep {key!r} of workflow {workflow!r}: {refused}") from None
    raise Misconfigured(
        f"run.sleep({key!r}, {end!r}) takes a timedelta: write timedelta(seconds=...), or pass "
        "a datetime with a time zone"
    )


def deadline_of(workflow: str, key: str, end: timedelta | datetime, now: datetime) -> datetime:
    """Returns when a sleep or a timeout ends, if it begins now."""
    try:
        return end if isinstance(end, datetime) else now + end
    except OverflowError:
        raise ValueError(
            f"{key!r} of workflow {workflow!r} would last {end}, which ends outside the years 1 to "
            "9999"
        ) from None
