"""The `call_timeout` of a blocking client: until when the caller waits for the store's thread."""

import time
from contextlib import AbstractContextManager
from contextvars import ContextVar, copy_context
from dataclasses import dataclass
from datetime import timedelta

from durable_flow._bridge.os_threads import Outcome


@dataclass(frozen=True, slots=True)
class _Deadline:
    timeout: timedelta
    ends: float  # in monotonic time


class CallTimedOut(TimeoutError):
    """The store has not answered within the `call_timeout`."""


# The variable is unset outside `within`, and `None` inside a `within` that has no timeout.
_deadline: ContextVar[_Deadline | None] = ContextVar("durable_call_deadline")


def within(timeout: timedelta | None) -> AbstractContextManager[object]:
    """Limits the waits of `result_of` in total, from now until the end of a `with` block."""
    if timeout is None:
        return _deadline.set(None)
    return _deadline.set(_Deadline(timeout, time.monotonic() + timeout.total_seconds()))


def may_be_cut_off() -> bool:
    """Returns whether the current call is of a kind that `call_timeout` limits, unlike `fork`."""
    return _deadline in copy_context()


def result_of[T](outcome: Outcome[T], *, yields: bool) -> T:
    """Waits for `outcome.result()` until the current deadline. Raises: `CallTimedOut`."""
    deadline = _deadline.get(None)
    if deadline is not None:
        outcome.wait(max(deadline.ends - time.monotonic(), 0), yields=yields)
        if not outcome.is_set:
            raise CallTimedOut(
                "the store has not answered within the call timeout of "
                f"{deadline.timeout.total_seconds():g} s. A write may have been made, or may "
                "still be made: repeat it with the same key"
            )
    return outcome.result(yields=yields)
