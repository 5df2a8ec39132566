"""The markers that a parent writes about a failed child that may run again. [RUN-REVIVED-ONCE]

A fork copies none of these markers.
"""

from datetime import datetime
from typing import TypedDict, cast

from durable_core import keys
from durable_core.engines.records import History, attempt_count, exhausted_key, next_attempt_due
from durable_flow.runtime.history._children import child_end_key, child_failure_kind

AWAITED_SINCE = "life:revives:awaited"
"""When a cancelled parent began to wait for a failed child's descendants. [RUN-CANCEL-FAMILY]"""
FIRST_CHOICE = f"{AWAITED_SINCE}:chosen"
"""Holds the call that was chosen to raise `Cancelled` at the time in `AWAITED_SINCE`."""
HAS_WARNED = f"{AWAITED_SINCE}:warned"
"""Marks that a pass has logged that the wait for a failed child's descendants is long."""


class Target(TypedDict):
    """The failure of a child that a parent's retry is meant for.

    Attributes:
        failure: The child's `last_failure_id`, or `None` if that failure is newer than the retry.
        at: When the parent read it.
    """

    failure: str | None
    at: str


def target_key(records: History, call: str) -> str:
    """Returns the key of the marker that has a call's `Target`.

    The number in the key rises when the call retries the child, records a failure, or gets new
    attempts.
    """
    return f"life:revives:{attempt_count(records, call)}:{call}"


def crash_key(records: History, call: str) -> str:
    """Returns the key that marks a crash in a child's retry. It is numbered like `target_key`."""
    return f"life:revives:crash:{attempt_count(records, call)}:{call}"


def is_following(records: History, call: str) -> bool:
    """Returns whether a call waits for a child that somebody else has revived."""
    return target_key(records, call) in records and call not in records


def has_failed_child(records: History, call: str) -> bool:
    """Returns whether a call's child has failed, and the call has got no result since."""
    end = child_end_key(records, call)
    if end is None or end not in records or call in records:
        return False
    return child_failure_kind(records[end]) == "Failed"


def is_reopened(records: History, call: str) -> bool:
    """Returns whether a call has new attempts, so that its child's first failure does not count."""
    has_round = attempt_count(records, call) > 0 and exhausted_key(records, call) is None
    return has_round and has_failed_child(records, call)


def awaits_revived_child(records: History, call: str) -> bool:
    """Returns whether a call has new attempts, and its child has not ended since.

    Unlike `is_reopened`, this does not ask whether the child's first end was a failure.
    """
    was_revived = keys.CHILD + call in records and attempt_count(records, call) > 0
    knows_end = call in records or exhausted_key(records, call) is not None
    return was_revived and not knows_end


def waiting_since(records: History, call: str) -> datetime | None:
    """Returns when a call revived its child, or found that somebody else had."""
    key = target_key(records, call)
    if key not in records:
        return next_attempt_due(records, call)
    # The record under `target_key` is always a `Target`.
    return datetime.fromisoformat(cast("Target", records[key])["at"])
