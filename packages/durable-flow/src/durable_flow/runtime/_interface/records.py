"""The runtime's records that a feature reads directly, in a pass or a client without a `Reader`."""

lazy from durable_flow.runtime._operations.cautions import CHECK_LOST, is_lost_attempt
lazy from durable_flow.runtime.history._by_hand import is_input_to_judge, parse_message
lazy from durable_flow.runtime.history._cancellation import (
    CANCELLED_MENTION,
    cancel_reason,
    given_up,
)
lazy from durable_flow.runtime.history._children import (
    RESULT_NOT_STORED,
    child_of,
    why_not_stored,
)
lazy from durable_flow.runtime.history._forks import start_without_options
lazy from durable_flow.runtime.history._kinds import IGNORED_CANCEL, Kind
lazy from durable_flow.runtime.history._numbered import RESERVATION, STARTER
lazy from durable_flow.runtime.history._reads import last_read
lazy from durable_flow.runtime.history._records import has_begun_again
lazy from durable_flow.runtime.history._results import call_at_work
lazy from durable_flow.runtime.history._snoozes import END_SNOOZE, SNOOZE
lazy from durable_flow.runtime.history._traces import POSTPONED

__all__ = [  # noqa: RUF022 - by subject
    "has_begun_again",  # returns whether the id has had an earlier run or iteration
    "call_at_work",  # returns the call that a marker shows to have begun
    "Kind",  # the base class of the rules for a workflow that is a part of a feature
    # Starts
    "is_input_to_judge",  # returns whether an operator has typed an input that nothing has read
    "start_without_options",  # returns a start's record without options, to start it again
    "RESERVATION",  # the key with which `start_next` reserves an id
    "STARTER",  # the key that shows which caller of `start_next` has started the run
    # Messages
    "parse_message",  # returns the message in an entry of the inbox
    "last_read",  # returns the last entry that a call has read
    # Cancellations
    "cancel_reason",  # returns the reason that `cancel` was given
    "given_up",  # returns the steps that an operator has given up
    "IGNORED_CANCEL",  # the key of a `cancel` that the workflow's `Kind` ignores
    "CANCELLED_MENTION",  # a text in each cancelled outcome, for a store's search
    # Children
    "child_of",  # returns the id of the child that a call has started
    "RESULT_NOT_STORED",  # the field that stands for a result which could not be stored
    "why_not_stored",  # reads the field `RESULT_NOT_STORED`
    # A step that snoozes
    "SNOOZE",  # the `Wait.type` of a snoozing step
    "END_SNOOZE",  # the key prefix of a request to end a snooze
    # The stored reason of a failure
    "POSTPONED",  # begins the reason if the worker lacks the workflow function
    "is_lost_attempt",  # returns whether a reason says that an attempt lost its worker
    "CHECK_LOST",  # the advice to check what a lost attempt has done
]
