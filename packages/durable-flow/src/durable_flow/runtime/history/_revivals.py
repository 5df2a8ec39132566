"""The records for retrying a failed workflow: which calls run again, and who has asked for it.

A retry is called a *revival* here, after `revive`. A failing pass writes a *note* under
`life:revivable:<n>`, which lists the calls that a retry runs again. The next pass decides whether
they get new attempts, and writes an empty note. A *reset* is an `again:` record with `None`, which
lets a call's attempts count from 1 again. A fork copies none of these records.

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

# The `again:` record that gives a call new attempts. With `None`, a result would be rejected too.
NEW_ROUND: Mapping[str, object] = {"revived": True}

NEEDS_REVIVE = "life:needs-revive"
"""The workflow has failed with a call that only `revive` may run again."""
HAS_WAITED = "life:collected"
"""Marks that a call's failure has waited for the workflow's other branches to continue."""
PUT_OFF = f"{HAS_WAITED}:"
"""Key prefix, followed by the `again:` key that would give a failed call new attempts.

The call's failure has waited for other branches, so that record is put off until somebody retries
or cancels the workflow.
"""
# The key begins with `ended:`, because every store accepts that from clients. [DUR-ARRIVE-ENGINE]
REVIVED = f"{keys.ENDED}durable:revive/"
"""Key prefix, followed by a request's id: somebody has retried this workflow, or a parent of it."""


def last_note_key(records: History) -> str:
    """Returns the latest `life:revivable:` key. It has no record if none was ever written."""
    return f"{keys.REVIVABLE}{count_numbered(records, keys.REVIVABLE)}"


def next_note_key(records: History) -> str:
    """Returns the next unused `life:revivable:` key."""
    return f"{keys.REVIVABLE}{count_numbered(records, keys.REVIVABLE) + 1}"


def noted_steps(records: History) -> list[str]:
    """Returns the calls that the next retry runs again, although their failures are recorded."""
    note = last_note_key(records)
    return _calls_at(records, note) if note in records else []


def _calls_at(records: History, note: str) -> list[str]:
    return list(cast("list[str]", records[note] or ()))  # a pass writes a list of names here


def has_failed_before(records: History) -> bool:
    """Returns whether the failure of a call has ever ended the workflow."""
    # This only serves a warning, so an unreadable record must not keep the workflow from finishing.
    with suppress(NotParsed):
        return any(_is_left_by_failure(records, key) for key in records)
    return True


def _is_left_by_failure(records: History, key: str) -> bool:
    """Returns whether a record was written by a pass that failed the workflow.

    Such a pass either lists its failed calls for `revive`, or resets their attempts.
    """
    if key.startswith(keys.AGAIN):
        return is_reset(records[key])
    return _is_note_of_failure(records, key)


def _is_note_of_failure(records: History, key: str) -> bool:
    return key.startswith(keys.REVIVABLE) and bool(records[key])


def revivable_children(records: History) -> list[str]:
    """Returns the ids of the children that a failing pass has ever listed for `revive`.

    It leaves out those that were listed only because their failure waited for other branches.
    """
    calls: set[str] = set()
    # A failing pass writes its `PUT_OFF` markers before its `life:revivable:` record.
    waited: set[str] = set()
    for key in records:
        if key.startswith(PUT_OFF):
            waited.add(keys.call_of(key.removeprefix(PUT_OFF)))
        elif key.startswith(keys.REVIVABLE):
            calls |= set(_calls_at(records, key)) - waited
            waited.clear()
    return [str(child) for call, child in children(records).items() if call in calls]


# The requests that `revive` writes


def revival_request(records: History, at: datetime | None) -> tuple[str, str | None]:
    """Returns the key and the value of a request to retry. `at` is when a parent was retried.

    Load the `records` before you ask whether the workflow has failed. The request then proves that
    the store had accepted the last failure in them.
    """
    key = _prefix_for_failure(records) + os.urandom(8).hex()
    return key, None if at is None else at.isoformat()


def is_failure_revived(records: History) -> bool:
    """Returns whether a retry was requested for the last failure, and not for an earlier one."""
    prefix = _prefix_for_failure(records)
    return any(key.startswith(prefix) for key in records)


def _prefix_for_failure(records: History) -> str:
    """Returns the key prefix of the retry requests for the workflow's last failure.

    The prefix has a count that tells failures apart. It grows with each record that makes a worker
    keep a failure after a crash.
    """
    notes, reports = count_numbered(records, keys.REVIVABLE), sum(map(is_failure_report, records))
    return f"{REVIVED}{notes + reports + count_bad_ends(records)}-"


def passed_on_at(record: object) -> datetime | None:
    """Returns when a parent was retried, if that has caused this retry request, or else `None`."""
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

    A retry is used up once the workflow has failed again, also for a call that it has not reached.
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
    """Returns whether an `again:` record resets the call's attempts, instead of being a failure."""
    return record is None


def ends_with_reset(records: History, call: str) -> bool:
    """Returns whether a failing pass has reset a call's attempts, and none has failed since."""
    count = attempt_count(records, call)
    return count > 0 and is_reset(records[attempt_key(call, count)])
