"""Finds out whether a retry could do harm, and has the warnings that the log shows then."""

from collections.abc import Collection
from contextlib import suppress
from itertools import dropwhile

from durable_core import keys
from durable_core.engines.records import (
    History,
    attempt_keys,
    failure_key,
    read_failure,
)
from durable_core.errors import NotParsed
from durable_flow.runtime.history._children import child_end_key
from durable_flow.runtime.history._lost_attempts import begun_key, counted_steps, is_lost

LOST_CAUTION = "a lost attempt may have done its work, so check its effect before a retry"
CHECK_LOST = f"{LOST_CAUTION.capitalize()}. "
SUPPLY_LOST = (
    "If it took effect, record its result with `durable supply --safe`, so that only the rest of "
    "the cleanup runs: `durable show` has the whole command. "
)
_OF_WAITS = (keys.SLEEP, keys.UNTIL, keys.CLOCK, keys.READ, keys.WAITS_FOR)


def is_lost_attempt(reason: str) -> bool:
    """Returns whether a stored reason names an `AttemptLost`, of the workflow or of a child."""
    return ": AttemptLost: " in reason


def fails_with_lost_attempt(records: History, reason: str, failed: Collection[str]) -> bool:
    """Returns whether a failure involves a lost attempt, which may have taken effect.

    That is an attempt of one of the `failed` calls, or of another step that was cut off beside
    them.
    """
    try:
        return is_lost_attempt(reason) or _has_lost_attempt(records, failed)
    except NotParsed:  # an unreadable record must not keep the workflow from failing
        return False


def may_have_been_acted_on(records: History, failed: Collection[str]) -> bool:
    """Returns whether the workflow, its parent or a child may have reacted to these failures."""
    has_failed_child = any(keys.CHILD + call in records for call in failed)
    with suppress(NotParsed):  # an unreadable record must not keep the workflow from failing
        if any(has_step_after(records, call) for call in failed):
            return True
    return keys.PARENT in records or has_failed_child


def has_step_after(records: History, call: str) -> bool:
    """Returns whether another step or child has a record that is later than a call's failure.

    The start of an `at_most_once` step stands for a failure that has no record.
    """
    failure = failure_key(records, call) or child_end_key(records, call) or keys.START + call
    later = dropwhile(lambda key: key != failure, records)
    others = (keys.call_of(key) for key in later if not key.startswith(_OF_WAITS))
    return any(other != call and not keys.is_reserved(other) for other in others)


def _has_lost_attempt(records: History, failed: Collection[str]) -> bool:
    for step in counted_steps(records):
        if step in records or keys.FAILED + step in records:
            continue
        if step not in failed and begun_key(records, step) in records:
            return True
        attempts = [records[key] for key in attempt_keys(records, step)]
        if step in failed and any(map(is_lost, attempts)):
            return True
    return any(is_lost_attempt(_reason_of_child(records, call)) for call in failed)


def _reason_of_child(records: History, call: str) -> str:
    end = child_end_key(records, call)
    failure = read_failure(records[end]) if end and end in records else None
    return failure.message if failure else ""
