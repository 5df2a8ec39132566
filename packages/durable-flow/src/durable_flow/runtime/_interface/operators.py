"""What an operator does to a workflow through the console, beyond the public client."""

lazy from durable_flow.runtime._holds.children import kept_for
lazy from durable_flow.runtime._operations.family import is_left_over, repeat_report
lazy from durable_flow.runtime._operations.retry_checks import (
    deciding_parent,
    force_held,
    request_force,
)
lazy from durable_flow.runtime._operations.revivals import note_revival
lazy from durable_flow.runtime.client._signal import check_type
lazy from durable_flow.runtime.client._start import start_by_hand
lazy from durable_flow.runtime.history._backoffs import wake_request_key
lazy from durable_flow.runtime.history._by_hand import BY_HAND
lazy from durable_flow.runtime.history._cancellation import DISMISSED, GIVE_UP, dismiss_command
lazy from durable_flow.runtime.history._children import NOTICE
lazy from durable_flow.runtime.history._revivals import REVIVED

__all__ = [  # noqa: RUF022 - by subject
    # Starts and signals
    "start_by_hand",  # starts a workflow with an operator's input, to be checked for typos
    "BY_HAND",  # the field that marks a start or a message as typed by an operator
    "check_type",  # refuses a value that does not fit the type of a wait
    # Retries
    "note_revival",  # records a retry, so that a worker can tell it from a crash
    "wake_request_key",  # returns the key that asks for a pass during a backoff
    "request_force",  # lets the next retry repeat a failed call that another has followed
    "force_held",  # lets a workflow go on whose code no longer fits its history
    "dismiss_command",  # returns the command line that ends a failed cancellation
    # Children
    "deciding_parent",  # returns the parent that has to retry a failed child
    "is_left_over",  # returns whether a child was cancelled since its parent was deleted
    "repeat_report",  # reports the end of a child to its parent again
    "kept_for",  # returns the children for which a slot of a limit stays taken
    # The keys of requests, for the log of raw records
    "REVIVED",  # the key prefix of a request to retry
    "GIVE_UP",  # the key prefix of a request to give up a step
    "DISMISSED",  # the key of a request to end as cancelled without the cleanup
    "NOTICE",  # the key prefix under which the end of an awaited workflow arrives
]
