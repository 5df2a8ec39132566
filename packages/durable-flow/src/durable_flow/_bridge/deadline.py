"""The `call_timeout` of a blocking client: until when the caller waits for the store's thread."""

import time
from collections.abc import Generator
from contextvars import ContextVar
from dataclasses import dataclass
from datetime import timedelta
from typing import TypeVar

from durable_core.frozen import contextmanager
from durable_flow._bridge.os_threads import Outcome

T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class _Deadline:
    timeout: timedelta
    ends: float  # in monotonic time


class CallTimedOut(TimeoutError):
    """The store has not answered within the `call_timeout`."""


_deadline: ContextVar[_Deadline | None] = ContextVar("durable_call_deadline", default=None)
_may_be_cut_off: ContextVar[bool] = ContextVar("durable_call_may_be_cut_off", default=False)


@contextmanager
def within(timeout: timedelta | None) -> Generator[None]:
    """Limits the waits of `result_of` in the block, in total."""
    deadline = None
    if timeout is not None:
        deadline = _Deadline(timeout, time.monotonic() + timeout.total_seconds())
    token = _deadline.set(deadline)
    cut_off_token = _may_be_cut_off.set(True)
    try:
        yield
    finally:
        _may_be_cut_off.reset(cut_off_token)
        _deadline.reset(token)


def may_be_cut_off() -> bool:
    """Returns whether a `call_timeout` would apply to this call, as it does not to `fork`."""
    return _may_be_cut_off.get()


def result_of(outcome: Outcome[T], *, yields: bool) -> T:
    """Is `Outcome.result`, up to the deadline. Raises: `CallTimedOut`."""
    deadline = _deadline.get()
    if deadline is not None:
        outcome.wait(max(deadline.ends - time.monotonic(), 0), yields=yields)
        if not outcome.is_set:
            raise CallTimedOut(
                "the store has not answered within the call timeout of "
                f"{deadline.timeout.total_seconds():g} s. A write may have been made, or may "
                "still be made: repeat it with the same key"
            )
    return outcome.result(yields=yields)
