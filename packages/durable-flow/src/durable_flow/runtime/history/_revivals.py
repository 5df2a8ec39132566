"""What a failing workflow leaves for `revive`, and the request that `revive` leaves.

A failing pass writes a *note* under `life:revivable:<n>`: the calls that a revival runs again. The
next pass decides on them, and writes an empty note. A fork copies none of these records.
`durable_flow.runtime._engine.records.revival` has the rules. [RUN-CAUGHT-FINAL]
[RUN-STEP-LOST-REVIVE]
"""

import os
from collections.abc import Mapping
from contextlib import suppress
from datetime import datetime
from typing import cast

from durable_core import keys
from durable_core.engines.records import History, attempt_count, attempt_key, count_numbered
from durable_core.errors import NotParsed
from durable_flow.runtime.history._children import children
from durable_flow.runtime.history._lost_attempts import read_begun_key
from durable_flow.runtime.history._records import is_failure_report
from durable_flow.runtime.history.bad_ends import count_bad_ends

NEW_ROUND: Mapping[str, object] = {"revived": True}  # `None` would also reject a result

NEEDS_REVIVE = "life:needs-revive"
"""The workflow has failed with a call that only `revive` may run again."""
HAS_WAITED = "life:collected"
"""A failure has waited for other branches."""
PUT_OFF = f"{HAS_WAITED}:"
"""Followed by the key of a reset: a failure has waited, so that reset waits for a person."""
REVIVED = f"{keys.ENDED}durable:revive/"  # every store accepts `ended:` [DUR-ARRIVE-ENGINE]
"""Followed by the id of a request: somebody has revived this workflow, or a parent."""


def last_note_key(records: History) -> str:
    """Returns the key before `next_note_key`. It has no record if nothing was ever noted."""
    return f"{keys.REVIVABLE}{count_numbered(records, keys.REVIVABLE)}"


def next_note_key(records: History) -> str:
    """Returns the key for the next note."""
    return f"{keys.REVIVABLE}{count_numbered(records, keys.REVIVABLE) + 1}"


def noted_steps(records: History) -> list[str]:
    """Returns the calls that the next revival runs again, although their failures are recorded."""
    note = last_note_key(records)
    return _calls_at(records, note) if note in records else []


def _calls_at(records: History, note: str) -> list[str]:
    return list(cast("list[str]", records[note] or ()))  # as the failing pass wrote it


def has_failed_before(records: History) -> bool:
    """Returns whether the failure of a call has ever ended the workflow."""
    with suppress(NotParsed):  # a warning must not keep the workflow from finishing
        return any(_is_left_by_failure(records, key) for key in records)
    return True


def _is_left_by_failure(records: History, key: str) -> bool:
    """A failing workflow either notes its calls for `revive`, or resets their attempts."""
    if key.startswith(keys.AGAIN):
        return is_reset(records[key])
    return _is_note_of_failure(records, key)


def _is_note_of_failure(records: History, key: str) -> bool:
    return key.startswith(keys.REVIVABLE) and bool(records[key])


def revivable_children(records: History) -> list[str]:
    """Returns the children that a failure has ever left to `revive`, unless only for its wait."""
    calls: set[str] = set()
    waited: set[str] = set()  # their markers come before the note of the same failure
    for key in records:
        if key.startswith(PUT_OFF):
            waited.add(keys.call_of(key.removeprefix(PUT_OFF)))
        elif key.startswith(keys.REVIVABLE):
            calls |= set(_calls_at(records, key)) - waited
            waited.clear()
    return [str(child) for call, child in children(records).items() if call in calls]


# Requests


def revival_request(records: History, at: datetime | None) -> tuple[str, str | None]:
    """Returns the key and the value of a new request. `at` is the time of a parent's revival.

    Load the `records` before you ask whether the workflow has failed. The request then proves that
    the store has had the last failure in them.
    """
    key = _prefix_for_failure(records) + os.urandom(8).hex()
    return key, None if at is None else at.isoformat()


def is_failure_revived(records: History) -> bool:
    """Returns whether a request is for the last failure, and no slow one for an earlier failure."""
    prefix = _prefix_for_failure(records)
    return any(key.startswith(prefix) for key in records)


def _prefix_for_failure(records: History) -> str:
    """Has a count that grows with each record that makes a worker keep a failure after a crash."""
    notes, reports = count_numbered(records, keys.REVIVABLE), sum(map(is_failure_report, records))
    return f"{REVIVED}{notes + reports + count_bad_ends(records)}-"


def passed_on_at(record: object) -> datetime | None:
    """Returns the time in a request, which has one only if a parent has passed its revival on."""
    return datetime.fromisoformat(record) if isinstance(record, str) else None


def last_request(records: History) -> str | None:
    """Returns the key of the last request of `revive` since a call failed the workflow, if any."""
    request = None
    for key in records:
        if key.startswith(REVIVED):
            request = key
        elif _is_left_by_failure(records, key):
            request = None
    return request


def tried_since_revival(records: History) -> set[str]:
    """Returns the steps with `count_lost`, and the children, that have run since `revive`.

    A request is spent once the workflow has failed again, also for a call that it has not reached.
    Test: `test_a_second_cancel_does_not_use_the_revival_of_another_step`.
    """
    tried: set[str] = set()
    earlier: set[str] = set()
    for key in records:
        if key.startswith(REVIVED):
            earlier |= tried
            tried.clear()
        elif _is_note_of_failure(records, key):
            tried |= earlier
        elif key.startswith(keys.ATTEMPT):
            tried.add(read_begun_key(key)[0])
        elif key.startswith((keys.CHILD, keys.AGAIN)) and keys.CHILD + keys.call_of(key) in records:
            tried.add(keys.call_of(key))
    return tried


def is_reset(record: object) -> bool:
    """Returns whether an `again:` record is a reset."""
    return record is None


def ends_with_reset(records: History, call: str) -> bool:
    """Returns whether a failing pass has prepared a new round, in which nothing has failed yet."""
    count = attempt_count(records, call)
    return count > 0 and is_reset(records[attempt_key(call, count)])
