"""What a job stores to wait until the entity key that has enqueued it has handled its messages.

The id of such a job usually names the key, as in `pay/invoice/7/<digest>`. Otherwise the note of
its start does, or with a `waiting_key` the message of the call. The code calls the workflow of a
key its *line*.

While the job waits, its last marker is a `Round`. Before its function runs again, it adds a marker
with `None`, so that an attempt after a crash or a failure does not inherit the rounds.
"""

import re
from typing import NotRequired, TypedDict, cast

from durable_core import keys
from durable_core.engines.records import count_numbered
from durable_flow.jobs._records.forms import ENQUEUED_BY
from durable_flow.runtime._interface.later_runs import calls_in, has_waiting_key
from durable_flow.runtime.history import History
from durable_flow.runtime.history.messages import message_in

_AWAITED = "life:awaited:"  # the prefix of a job's numbered `Round` markers
_ID_WITH_LINE = re.compile(r"[^/]+/([^/]+/[^/]+)/[0-9a-f]{20}")


class Round(TypedDict):
    """A job's wait until an entity's key has handled what had arrived or was due at `moment`."""

    number: int  # counts the rounds of one attempt, from 1
    line: str
    moment: str
    count: int  # `count`, `newest` and `entry` are those of `Unhandled`
    newest: str
    entry: str | None
    is_before_function: NotRequired[bool]  # the function has not begun, as with `count_lost`
    is_logged: NotRequired[bool]


def line_in_id(job: str) -> str | None:
    """Returns the id of the entity's key that a job's id contains, if `then` has chosen that id."""
    found = _ID_WITH_LINE.fullmatch(job)
    return None if found is None else found[1]


def enqueuing_lines(job: str, records: History) -> set[str]:
    """Returns the ids of the entity keys that have enqueued a job with `then`.

    Only a job with a `waiting_key` can have several.
    """
    notes = [records[keys.STARTED]] if keys.STARTED in records else []
    if has_waiting_key(job):
        notes += [message_in(records[call]) for call in calls_in(records)]
    lines = {line_in_id(job), *map(_line_in_note, notes)}
    return {line for line in lines if line is not None}


def _line_in_note(note: object) -> str | None:
    if not isinstance(note, dict):
        return None
    return cast("dict[str, str]", note).get(ENQUEUED_BY)  # written by `Request.write`


def open_round(records: History) -> Round | None:
    """Returns the job's latest wait for an entity's key, unless its function has run since."""
    count = count_numbered(records, _AWAITED)
    # `CatchUp` has written this record.
    return cast("Round | None", records[f"{_AWAITED}{count}"]) if count else None


def has_waited_in_function(records: History) -> bool:
    """Returns whether the job has begun, and has then found that it must wait for a key."""
    first = f"{_AWAITED}1"
    return first in records and "is_before_function" not in cast("Round", records[first])


def next_round_key(records: History) -> str:
    """Returns the record key for the next marker, which begins or ends a wait for an entity."""
    return f"{_AWAITED}{count_numbered(records, _AWAITED) + 1}"
