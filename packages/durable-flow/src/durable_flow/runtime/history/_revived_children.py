"""What a parent notes of a child that has failed, and may run again. [RUN-REVIVED-ONCE]

A fork copies none of these markers.
"""

from datetime import datetime
from typing import TypedDict, cast

from durable_core import keys
from durable_core.engines.records import History, attempt_count, exhausted_key, next_attempt_due
from durable_flow.runtime.history._children import child_end_key, child_failure_kind

AWAITED_SINCE = "life:revives:awaited"
"""Since when a cancelled parent waits for the family of a failed child. [RUN-CANCEL-FAMILY]"""
FIRST_CHOICE = f"{AWAITED_SINCE}:chosen"
"""The call that was to raise `Cancelled` when that wait began."""
HAS_WARNED = f"{AWAITED_SINCE}:warned"
"""A pass has logged that the wait is long."""


class Target(TypedDict):
    """The child's `last_failure_id` unless that is newer than the revival, and when it was read."""

    failure: str | None
    at: str


def target_key(records: History, call: str) -> str:
    """Returns the key of the marker that has a call's `Target`.

    The key moves on when the call revives the child, records a failure, or gets a new round.
    """
    return f"life:revives:{attempt_count(records, call)}:{call}"


def crash_key(records: History, call: str) -> str:
    """Returns the key of the marker of a crash. It moves on together with `target_key`."""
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
    """Returns whether a call has a new round, so that the first end of its child does not count."""
    has_round = attempt_count(records, call) > 0 and exhausted_key(records, call) is None
    return has_round and has_failed_child(records, call)


def awaits_revived_child(records: History, call: str) -> bool:
    """Returns whether a call has a new round, and no new end of its child.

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
    return datetime.fromisoformat(cast("Target", records[key])["at"])  # see `target_key`
