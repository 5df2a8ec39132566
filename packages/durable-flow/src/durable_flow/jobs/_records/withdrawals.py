"""Whether the records of a job show that it has begun, was withdrawn, or can run again."""

from durable_core import keys
from durable_flow.jobs._records.catch_ups import has_waited_in_function
from durable_flow.jobs._records.forms import DELAY, WOKEN
from durable_flow.jobs._records.notes import CANCELLED_JOB, TRIED
from durable_flow.jobs._records.snoozes import has_snoozed
from durable_flow.limit._records import DECLARED
from durable_flow.runtime._interface.later_runs import has_waiting_key
from durable_flow.runtime._interface.records import cancel_reason
from durable_flow.runtime.history import History, parent_of
from durable_flow.runtime.history.bad_ends import count_bad_ends
from durable_flow.runtime.history.reasons import JOB_STEP
lazy from durable_flow.runtime._interface.histories import is_of_cancellation
lazy from durable_flow.schedule._records import ADMITTED

WITHDRAWN = "withdrawn before it began"
"""The reason of the cancellation that withdraws a job."""
WAITING_KEY_IS_FREE = "its waiting key is free, so enqueue it again"

_OF_DELAY = (keys.CLOCK + WOKEN, keys.SLEEP + DELAY)
_OF_WAITING = (DECLARED, keys.LIFE, keys.INBOX, keys.PARENT)
# Unlike the other markers under `life:`, these show that an attempt was made.
_OF_ATTEMPTS = (keys.ATTEMPT, keys.CHECKPOINT, TRIED)


def is_withdrawn(records: History) -> bool:
    """Returns whether the job's cancellation is a withdrawal."""
    return keys.CANCEL in records and cancel_reason(records) == WITHDRAWN


def may_have_begun(records: History) -> bool:
    """Returns whether there is any record but those of a job that waits for its first attempt."""
    if has_snoozed(records) or has_waited_in_function(records) or count_bad_ends(records):
        return True
    return not all(map(_is_of_waiting, records))


def _is_of_waiting(key: str) -> bool:
    if key == keys.INPUT or key in _OF_DELAY or key.startswith(ADMITTED) or is_of_cancellation(key):
        return True
    return key.startswith(_OF_WAITING) and not key.startswith(_OF_ATTEMPTS)


def why_not_rerun(workflow: str, records: History) -> str:
    """Returns why a cancelled workflow cannot run again, with the remedy, or "" if it can."""
    if has_waiting_key(workflow):
        return WAITING_KEY_IS_FREE
    if (parent := parent_of(records)) is not None:
        return f"its parent {parent} has been told of the cancellation, so start a new run"
    if CANCELLED_JOB not in records:
        return "it is not recorded as a job, so start a new run, or delete it and enqueue it again"
    if JOB_STEP in records:
        return "its function had already returned, so its work is done"
    return ""
