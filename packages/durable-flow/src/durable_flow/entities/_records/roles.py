"""Tells lines and requests from other workflows, and how a request ends.

The *line* of a key holds the state and the waiting messages. It starts a *request* for each message
and timer. The note of the start says which of the two a workflow is, and where a request reports.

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
"""In a line, followed by the ticket of a request: the request's report."""
ENDING = f"{REPORT}ending"
"""In a request: `{"outcome": ..., "report": ...}`."""
WHOLE_REQUEST = "durable:request"
"""The name that an operator gives up to skip a request, whatever it has done."""
CALLED = "life:entity:called:"
"""In a request, followed by a name: a failed pass has made this call, which left no record."""
DELETES = "life:entity:deletes"
"""In a line or a request: a pass that still had its claim was about to delete a request."""
LAST_FAILURE = "life:entity:last-failure"
"""In a skipped request: the failure that it had until then, which a store forgets at the end."""
LINE_NOTE: Mapping[str, object] = {"entity": "line"}


def request_note(line: str, turn: str, ticket: str) -> dict[str, object]:
    """Returns the note of a request's start. `turn` is the key of the ticket in the line."""
    return {"entity": "request", "line": line, "turn": turn, "ticket": ticket}


def role_of(records: History) -> Role | None:
    """Returns which part of an entity a workflow is, if any."""
    if keys.STARTED not in records or not is_dict(note := records[keys.STARTED]):
        return None
    return cast("Role | None", note.get("entity"))  # as in the notes above


def report_address(records: History) -> tuple[str, str]:
    """Returns the line of a request, and the key under which the line gets the report."""
    note = cast("Mapping[str, str]", records[keys.STARTED])  # from `request_note`
    return note["line"], REPORT + note["ticket"]


def skipped_ending(reason: str) -> dict[str, object]:
    """Returns the ending of a request that changes nothing."""
    return {"outcome": cancelled_outcome(reason), "report": {"skipped": reason}}


def is_skipped(records: History) -> bool:
    """Returns whether a request has such an ending."""
    if ENDING not in records:
        return False
    ending = cast("Mapping[str, Mapping[str, object]]", records[ENDING])  # as under `ENDING`
    return "skipped" in ending["report"]


def failure_record(failure: Failure) -> dict[str, str]:
    """Returns the value to record under `LAST_FAILURE`."""
    return {"reason": failure.reason, "at": failure.at.isoformat(), "trace": failure.trace}


def failure_before_skip(records: History) -> Failure | None:
    """Returns the last failure of a skipped request. A stored one may lack it."""
    if LAST_FAILURE not in records or not is_skipped(records):
        return None
    noted = cast("Mapping[str, str]", records[LAST_FAILURE])  # from `failure_record`
    return Failure(noted["reason"], datetime.fromisoformat(noted["at"]), noted["trace"])


def ignores_cancel(records: History) -> bool:
    """Returns whether `cancel` does not apply. [RUN-ENTITY-CANCEL]"""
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
