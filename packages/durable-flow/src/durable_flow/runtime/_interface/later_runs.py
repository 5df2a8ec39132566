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
    "calls_in",  # returns the keys of the messages with `start=` in an inbox
    "start_of",  # returns the input with which a message would begin a run
    # Cancellations
    "last_cancelled",  # returns the last message that a `cancel` covers
    "cancel_marks",  # returns the inbox entries that repeated calls of `cancel` have left
    # A job with a `waiting_key`: several calls may share a run, and each gets its own run's result
    "WAITING_PREFIX",  # the prefix of the key in such a job's id
    "has_waiting_key",  # returns whether an id is that of a job with a `waiting_key`
    "JOINED",  # the name of the inbox read that lets waiting calls share the run
    "JOINED_READ",  # the record key of the read `JOINED`
    "last_joined",  # returns the last call that shares the run
    "waiting_calls",  # returns the calls for which a failed run is followed by another
    "LAST_END",  # the key of the signal that holds how the previous run ended
]
