"""Reads a whole history, for the timeline, the advice for a failed run, forks and the console.

For a new question about a history, add a member to `Inspection` instead of a name here.
"""

lazy from durable_flow.runtime._operations.size_limits import count_unread
lazy from durable_flow.runtime.history._cancellation import HoldUp
lazy from durable_flow.runtime.history._child_ids import batch_of, has_default_id, is_group, is_item
lazy from durable_flow.runtime.history._children import end_key, read_child_result
lazy from durable_flow.runtime.history._codec_note import is_of_other_codec
lazy from durable_flow.runtime.history._engine_mark import NEEDS_LATER_RELEASE
lazy from durable_flow.runtime.history._forks import answer_keys
lazy from durable_flow.runtime.history._held import HeldAt, held_at
lazy from durable_flow.runtime.history._interruptions import Interrupted
lazy from durable_flow.runtime.history._profiles import has_version, split_mark
lazy from durable_flow.runtime.history._reads import is_empty_read
lazy from durable_flow.runtime.history._records import MOST_WAITS
lazy from durable_flow.runtime.history._refusals import NOT_RETRIED, Refusal
lazy from durable_flow.runtime.history._traces import (
    in_words_of_jobs,
    step_in_trace,
    trace_without_step,
)
lazy from durable_flow.runtime.history._versions import VERSION_KEYS, Beginning, beginning_of
lazy from durable_flow.runtime.history.reader._fork import (
    LayerMarkers,
    records_of_fork,
    steps_of_unknown_side,
)
lazy from durable_flow.runtime.history.reader._inspected_call import (
    InspectedCall,
    Try,
    first_attempt_key,
)
lazy from durable_flow.runtime.history.reader._inspection import Inspection, is_of_cancellation
lazy from durable_flow.runtime.history.reader._streaks import (
    Streak,
    open_streaks,
    unreadable_streak,
)

__all__ = [  # noqa: RUF022 - by subject
    "Inspection",  # a `Reader` that also knows attempts, retries, lost workers and the start
    # What the members of `Inspection` return
    "InspectedCall",  # one call
    "Try",  # one attempt of a call
    "Interrupted",  # an attempt that was cut off before its end
    "Beginning",  # the version with which a run has begun
    "HoldUp",  # what keeps a cancelled workflow from ending
    "Refusal",  # why a plain retry must not repeat a failure
    # Single records
    "answer_keys",  # returns the keys that clients have written
    "end_key",  # returns the key under which a child reports its end
    "read_child_result",  # reads a child's result from the record of its end
    "is_of_cancellation",  # returns whether a record is a `cancel`, or its delivery
    "is_empty_read",  # returns whether a read has found no message
    "is_of_other_codec",  # returns whether a client with another codec has written a history
    "first_attempt_key",  # returns a key by which a store finds the calls that have failed
    "count_unread",  # returns how many messages a workflow has not read
    # The failures of a step with no success between, from the end of a history
    "open_streaks",  # yields these failures for each step that is still retried
    "Streak",  # the consecutive failures of one step
    "unreadable_streak",  # returns the error for a failure that another codec wrote
    # The ids of children
    "has_default_id",  # returns whether the engine has derived an id from the parent's
    "is_item",  # returns whether `run.children` has started a workflow for one item
    "is_group",  # returns whether a workflow runs a group of the items of `run.children`
    "batch_of",  # returns the name that the calls of one `run.children` share
    # What a store's list of workflows shows
    "held_at",  # returns the call at which changed code has held a workflow, if any
    "HeldAt",  # the result of `held_at`
    "MOST_WAITS",  # a status with this many waits may have left out others
    "NEEDS_LATER_RELEASE",  # begins the reason if a workflow needs a later release
    "NOT_RETRIED",  # the words in a reason that say that a retry has to be forced
    "step_in_trace",  # returns the step that a stored traceback names
    "trace_without_step",  # returns a traceback without the lines that name its step
    "in_words_of_jobs",  # rewords a stored message about the step of a job
    "beginning_of",  # returns a `Beginning`, also from a part of a history
    "VERSION_KEYS",  # the records whose values `beginning_of` reads
    "has_version",  # returns whether a worker has a version of a workflow function
    "split_mark",  # returns which queues share a worker's slots, and its plain profile
    # Forks
    "records_of_fork",  # returns the records that a fork before a call begins with
    "LayerMarkers",  # the key prefixes of sagas, for `records_of_fork`
    "steps_of_unknown_side",  # returns the steps that may have run before or after a wait
]
