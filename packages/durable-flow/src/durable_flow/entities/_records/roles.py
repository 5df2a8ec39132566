"""Recognizes the workflows of an entity, and defines how a request ends.

The workflow of a key, called its *line*, holds the state and the waiting messages. It starts a
*request* for each message and timer. The note of the start says which of the two a workflow is,
and where a request reports.

A request has one *ending*: the first value that anybody writes under `ENDING`. It holds the outcome
of the request, and the *report* for the line. The line acts only on reports.
"""

from collections.abc import Mapping
from datetime import datetime
from typing import Literal, cast

from durable_core import keys
from durable_core.contract import Failure
from durable_core.engines.records import History
from durable_core.engines.values import is_dict
from durable_flow.runtime._interface.records import call_at_work, given_up
from durable_flow.runtime.history import cancelled_outcome

type Role = Literal["line", "request"]

REPORT = f"{keys.ENDED}durable:entity/"  # every store accepts `ended:` [DUR-ARRIVE-ENGINE]
"""Prefix of the record of a request's report in its key's workflow, followed by the ticket."""
ENDING = f"{REPORT}ending"
"""The key of the record of how a request has ended: `{"outcome": ..., "report": ...}`."""
WHOLE_REQUEST = "durable:request"
"""The name to pass to `cancel --give-up` to skip a request, whatever it has done."""
CALLED = "life:entity:called:"
"""Prefix of a request's marker that a failed pass made the named call, which left no record."""
DELETES = "life:entity:deletes"
"""A marker that a pass writes before it deletes a request, so that the store checks its claim."""
LAST_FAILURE = "life:entity:last-failure"
"""The record of a skipped request's last failure, which the store drops when a workflow ends."""
LINE_NOTE: Mapping[str, object] = {"entity": "line"}


def request_note(line: str, turn: str, ticket: str) -> dict[str, object]:
    """Returns the note of a request's start. `turn` is the record key of its `Turn` in `line`."""
    return {"entity": "request", "line": line, "turn": turn, "ticket": ticket}


def role_of(records: History) -> Role | None:
    """Returns "line" for the workflow of a key, "request" for a request, and otherwise `None`."""
    if keys.STARTED not in records or not is_dict(note := records[keys.STARTED]):
        return None
    return cast("Role | None", note.get("entity"))  # from `LINE_NOTE` or `request_note`


def report_address(records: History) -> tuple[str, str]:
    """Returns the id of a request's key workflow, and the record key for the request's report."""
    note = cast("Mapping[str, str]", records[keys.STARTED])  # from `request_note`
    return note["line"], REPORT + note["ticket"]


def skipped_ending(reason: str) -> dict[str, object]:
    """Returns the `ENDING` of a skipped request, which leaves the state as it is."""
    return {"outcome": cancelled_outcome(reason), "report": {"skipped": reason}}


def is_skipped(records: History) -> bool:
    """Returns whether a request has ended by being skipped."""
    if ENDING not in records:
        return False
    # Every `ENDING` record has this form.
    ending = cast("Mapping[str, Mapping[str, object]]", records[ENDING])
    return "skipped" in ending["report"]


def failure_record(failure: Failure) -> dict[str, str]:
    """Returns the value to record under `LAST_FAILURE`."""
    return {"reason": failure.reason, "at": failure.at.isoformat(), "trace": failure.trace}


def failure_before_skip(records: History) -> Failure | None:
    """Returns the last failure of a skipped request, if it was recorded."""
    if LAST_FAILURE not in records or not is_skipped(records):
        return None
    noted = cast("Mapping[str, str]", records[LAST_FAILURE])  # from `failure_record`
    return Failure(noted["reason"], datetime.fromisoformat(noted["at"]), noted["trace"])


def ignores_cancel(records: History) -> bool:
    """Returns whether a key's workflow or a request ignores `cancel`. [RUN-ENTITY-CANCEL]"""
    role = role_of(records)
    if role != "request":
        return role == "line"
    is_given_up = any(can_give_up(records, name) for name in given_up(records))
    return keys.CANCELLED not in records and not is_given_up


def can_give_up(request: History, name: str) -> bool:
    """Returns whether a name is that of the whole request, or of a call that is still open."""
    markers = (CALLED + name, keys.EACH + name)
    has_begun = any(
        key in markers or name in (keys.call_of(key), call_at_work(key))
        for key in request
        if keys.is_reserved(key)
    )
    return name == WHOLE_REQUEST or (has_begun and name not in request)
