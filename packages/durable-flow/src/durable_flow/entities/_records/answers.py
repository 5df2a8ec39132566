"""What `run.ask` stores in the workflow that asks.

The step of the call records an *answer*. That is the entity's reply as it is, so that a test or an
operator can supply one, or else a tagged dict that says why there is no reply.
"""

import hashlib
from collections.abc import Mapping
from typing import Literal, NamedTuple, TypedDict, cast

from durable_core.contract import Failed, Finished
from durable_flow.entities._records.forms import Report
from durable_flow.runtime._interface.operators import NOTICE
from durable_flow.runtime.history import History
from durable_flow.runtime.history.waiters import end_record, read_end

ASKED = "life:entity:asked:"
"""Prefix of the record of a call's `Question`. A fork leaves it out, and so sends again."""
HELD_UP = "life:entity:held-up:"
"""Prefix of a marker that a warning was logged, followed by a digest of request and advice."""
IN_CIRCLE = "life:entity:circle:"
"""Prefix of a marker that a deadlock was logged, followed by a digest of the `Circle`."""
LOOKED = "life:entity:looked:"
"""Prefix of a marker that is written between two reads of a request, to detect a failover."""

_NO_REPLY = "durable:no-reply"


class Question(TypedDict):
    """Says that a `run.ask` has sent its message, and which request handles it."""

    request: str
    entry: str | None  # the message's key in the inbox, or `None` if the request existed already


class Unanswered(NamedTuple):
    """Why a request gives no reply."""

    request: str
    why: Literal["refused", "skipped", "deleted"]
    reason: str = ""

    def as_answer(self) -> object:
        """Returns the stored form."""
        return {_NO_REPLY: list(self)}


def begun_name(call: str) -> str:
    """Returns the name of the `run.now` that records that a `run.ask` or `run.send` has begun."""
    return f"{call} (begun)"


def notice_key(request: str) -> str:
    """Returns the key under which the workflow that has asked gets the answer of a request."""
    return NOTICE + hashlib.sha256(request.encode(errors="surrogatepass")).hexdigest()[:20]


def answer_of(request: str, outcome: object, report: Report) -> object:
    """Returns what `run.ask` records for an ended request: the reply, or why it has none."""
    if "refused" in report:
        return Unanswered(request, "refused", report["refused"]).as_answer()
    if "skipped" in report:
        return Unanswered(request, "skipped", report["skipped"]).as_answer()
    return end_record(Finished(outcome)) if _has_mark(outcome) else outcome


def _has_mark(reply: object) -> bool:
    marks = (_NO_REPLY, *end_record(None))
    return isinstance(reply, Mapping) and any(mark in reply for mark in marks)


def read_answer(request: str, answer: object) -> Finished[object] | Unanswered:
    """Returns the stored form of the reply, or why there is none. A test may give a `Failed`."""
    members = cast("Mapping[str, list[str]]", answer)  # used only after the `isinstance` below
    ended = read_end(answer)
    if isinstance(answer, Mapping) and _NO_REPLY in members:
        return Unanswered._make(members[_NO_REPLY])
    if isinstance(ended, Failed):
        return Unanswered(request, "skipped" if ended.cancelled else "refused", ended.reason)
    return ended or Finished(None)


def question_of(records: History, call: str) -> Question | None:
    """Returns what a `run.ask` has sent, or `None` before that and for any other call."""
    return cast("Question", records[ASKED + call]) if ASKED + call in records else None
