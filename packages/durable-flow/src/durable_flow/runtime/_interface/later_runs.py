"""Which run a *call* belongs to: a message with `start=`, which may begin another run of an id."""

lazy from durable_flow.runtime.history._calls import (
    JOINED,
    JOINED_READ,
    WAITING_PREFIX,
    calls_in,
    cancel_marks,
    has_waiting_key,
    last_cancelled,
    last_joined,
    start_of,
    waiting_calls,
)
lazy from durable_flow.runtime.history._records import LAST_END

__all__ = [  # noqa: RUF022 - by subject
    "calls_in",  # returns the keys of the calls in an inbox
    "start_of",  # returns the input with which one of them would begin a run
    # Cancellations
    "last_cancelled",  # returns the last message that a `cancel` covers
    "cancel_marks",  # returns the marks that further cancellations have left
    # An id whose calls may share a run, and each get the result of their own run
    "WAITING_PREFIX",  # how the key in such an id begins
    "has_waiting_key",  # returns whether an id is of that kind
    "JOINED",  # the name of the read by which calls join the run
    "JOINED_READ",  # the key of its record
    "last_joined",  # returns the last call that shares the run
    "waiting_calls",  # returns the calls for which a failed run is followed by another
    "LAST_END",  # the signal that keeps the end of the run before
]
