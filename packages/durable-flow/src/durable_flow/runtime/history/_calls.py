"""Decides which run a message with `start=` belongs to.

Such a message may begin a run. This module's word for it is a *call*. The keys of the inbox rise
through all runs of an id, so comparing the keys of two calls shows which came first.

A workflow has one `cancel:` record, which cancels the messages that were stored before it. Each
further `cancel` leaves a *mark*: a signal in the inbox, which outlasts a restart as messages do.

A job with a `waiting_key` records under `read:joined` the last call that shares the current run. If
another run follows, a signal keeps the result or failure of the ended run. The `origin` of that
signal is the last call that shared the ended run.
"""

from itertools import dropwhile, takewhile

from durable_core import keys
from durable_core.contract import Failed, Finished
from durable_core.engines.records import History
from durable_core.errors import NotParsed
from durable_flow.runtime.history._kinds import kind_of
from durable_flow.runtime.history._records import CANCEL_MARK, LAST_END
from durable_flow.runtime.history.bad_ends import open_bad_end
from durable_flow.runtime.history.messages import NO_START, open_envelope
from durable_flow.runtime.history.signals import Signal, holds_signals, signals_at, signals_in
from durable_flow.runtime.history.starts import start_note
from durable_flow.runtime.history.waiters import read_end

WAITING_PREFIX = "waiting:"  # keeps the id apart from that of a job with an equal `key=`
JOINED = "joined"
JOINED_READ = keys.READ + JOINED
# A stored job may have a second read, under this name, of the `start=` messages that arrived while
# it waited for a concurrency or rate limit.
_JOINED_LATER = "joined at the limit"


def start_of(records: History, entry: str) -> object:
    """Returns the input that an entry of the inbox would start a run with, or `NO_START`."""
    try:
        return open_envelope(records[entry]).start
    except NotParsed:  # the error is raised when the workflow reads the message
        return NO_START


def calls_in(records: History, after: str = "") -> list[str]:
    """Returns the inbox keys of the messages with `start=` that follow `after`, in order."""
    entries = (key for key in records if key.startswith(keys.INBOX) and key > after)
    return sorted(entry for entry in entries if start_of(records, entry) is not NO_START)


def _messages_in(records: History) -> list[str]:
    entries = (key for key in records if key.startswith(keys.INBOX))
    return [entry for entry in entries if not holds_signals(records, entry)]


def cancel_marks(records: History) -> list[Signal]:
    """Returns the signals left by repeated cancellations that follow a message, oldest first."""
    marks = [signal for signal in signals_in(records) if signal.key == CANCEL_MARK]
    messages = _messages_in(records) if marks and not kind_of(records).screens_cancel else []
    return [mark for mark in marks if messages and min(messages) < mark.origin]


def last_cancelled(records: History) -> str | None:
    """Returns the key of the last message that was sent before the latest cancellation.

    Returns "" if there is no such message, and `None` if no cancellation applies to messages.
    """
    if marks := cancel_marks(records):
        return max(entry for entry in _messages_in(records) if entry < marks[-1].origin)
    if keys.CANCEL not in records or kind_of(records).screens_cancel:
        return None
    earlier = set(takewhile(keys.CANCEL.__ne__, records))
    return max(earlier.intersection(_messages_in(records)), default="")


def entries_since_cancel(records: History) -> set[str]:
    """Returns the entries of the inbox that came after the last `cancel`, and none without one."""
    if marks := cancel_marks(records):
        return {key for key in records if key.startswith(keys.INBOX) and key > marks[-1].origin}
    return {key for key in dropwhile(keys.CANCEL.__ne__, records) if key.startswith(keys.INBOX)}


def has_waiting_key(workflow: str) -> bool:
    """Returns whether an id is of the kind that `waiting_key=` makes."""
    return workflow.partition("/")[2].startswith(WAITING_PREFIX)


def last_joined(records: History) -> str:
    """Returns the key of the last message with `start=` that shares a job's current run.

    Until the job has begun, that is the first such message.
    """
    for read in (keys.READ + _JOINED_LATER, JOINED_READ):
        if read in records:
            return str(records[read])
    return min(calls_in(records), default="")


def waiting_calls(records: History) -> list[str]:
    """Returns the `start=` messages for which a failed job with a `waiting_key` runs again.

    The id does not prove that the workflow is such a job. So this also requires a `BadEnd`, which
    only jobs record, and that a message has started the job: only then can another message replace
    the run.
    """
    if open_bad_end(records) is None or not start_note(records).by_message:
        return []
    return calls_in(records, last_joined(records))


def kept_end(records: History, call: str) -> Finished[object] | Failed | None:
    """Returns the saved end of the previous run, if `call` or a later message shared that run."""
    for entry in sorted((key for key in records if key.startswith(keys.INBOX)), reverse=True):
        for signal in signals_at(records, entry):
            if signal.key == LAST_END and signal.origin >= call:
                return read_end(signal.value)
    return None
