"""Checks the `timeout=` of a wait."""

from datetime import timedelta

from durable_core import keys


def check_timeout(timeout: timedelta, what: str) -> timedelta:
    """Returns the timeout of a wait, or zero if over. Refuses a timeout that is too long.

        left = due - await run.now("now")  # is negative after a backlog
        await run.receive("moves", datetime, after=None, timeout=left)

    Test: `test_a_wait_returns_what_has_come_or_else_its_default`.
    """
    if left := keys.check_wait(timeout, what):
        keys.check_duration(timeout, what)
    return left
