"""The parts of `start`, `send` and `result`, for a feature that has its own such calls."""

lazy from durable_flow.runtime._operations.envelopes import blaming
lazy from durable_flow.runtime._operations.owed_undos import Owed, find_owed, refuse_owed
lazy from durable_flow.runtime._operations.simulated import refuse_real_store
lazy from durable_flow.runtime._operations.store_calls import send_to_engine
lazy from durable_flow.runtime.client._manage import wake_failed
lazy from durable_flow.runtime.client._message import deliver
lazy from durable_flow.runtime.client._repeated_starts import begun_again
lazy from durable_flow.runtime.client._result import end_of_call, unparsed
lazy from durable_flow.runtime.client._start import log_other_inputs, logging_later
lazy from durable_flow.runtime.history._start_checks import describe_start, pairs_in, starter_of

__all__ = [  # noqa: RUF022 - by subject
    "refuse_real_store",  # keeps a write from a real store during `simulate`
    # Starts
    "describe_start",  # checks the options of a start, and returns it for a `Starter`
    "starter_of",  # returns a store as a `Starter`, or refuses it
    "pairs_in",  # yields the ids and the inputs that `start_many` was given
    # A start that is repeated with another input
    "log_other_inputs",  # logs that the workflows keep their first input
    "logging_later",  # suppresses that log, so that the caller may raise instead
    "begun_again",  # returns the workflows that no longer have their first input
    # Messages and results
    "deliver",  # adds a message to an inbox
    "send_to_engine",  # writes a reserved key into an unfinished workflow, and wakes it
    "blaming",  # names the caller's value if the store refuses the record around it
    "end_of_call",  # returns how the run for a message with `start=` has ended
    "unparsed",  # a parser that makes `result` return the stored value as it is
    # Deleting and retrying
    "Owed",  # an undo that a deletion would drop
    "find_owed",  # returns such an undo, if there is one
    "refuse_owed",  # raises if there is one
    "wake_failed",  # makes a failed workflow due, as a store's own `revive` does
]
