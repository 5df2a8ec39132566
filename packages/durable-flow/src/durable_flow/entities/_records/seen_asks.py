"""What the records of a workflow show of its calls of `run.ask`."""

from collections.abc import Mapping
from dataclasses import replace
from datetime import datetime

from durable_core import keys
from durable_core.contract import Listed, Written
from durable_flow._timeline.timeline import PassSeen, Row, Timeline
from durable_flow.entities._records.answers import ASKED, Unanswered, question_of, read_answer
from durable_flow.runtime.history import History


def asked_requests(records: History) -> dict[str, str]:
    """Returns the id of the request of each call that has sent its message."""
    calls = [key.removeprefix(ASKED) for key in records if key.startswith(ASKED)]
    questions = {call: question_of(records, call) for call in calls}
    return {call: one["request"] for call, one in questions.items() if one is not None}


def open_asks(one: Listed, records: History) -> dict[str, str]:
    """Returns the id of the request of each `run.ask` that the workflow waits for now."""
    if one.state in ("finished", "failed"):
        return {}
    awaited = {wait.key for wait in one.waiting if wait.key not in records}
    return {call: request for call, request in asked_requests(records).items() if call in awaited}


def unanswered_asks(records: History) -> dict[str, Unanswered]:
    """Returns why each call that has raised got no reply. A fork has these records too."""
    results = (call for call in records if call != keys.INPUT and not keys.is_reserved(call))
    answers = {call: read_answer("", records[call]) for call in results}
    return {
        call: answer
        for call, answer in answers.items()
        if isinstance(answer, Unanswered) and answer.request
    }


def describe(answer: Unanswered) -> str:
    """Says what has become of the request, as the end of a sentence about it."""
    return f"was {answer.why}: {answer.reason}".removesuffix(": ")


def with_asks(timeline: Timeline, history: Mapping[str, Written]) -> Timeline:
    """Returns a timeline in which each `run.ask` is one row, which names its request."""
    records = {key: written.value for key, written in history.items()}
    unanswered = unanswered_asks(records)
    requests = asked_requests(records) | {call: one.request for call, one in unanswered.items()}
    if not requests:
        return timeline
    sent = {call: history[ASKED + call].at for call in requests if ASKED + call in history}
    rows = [
        _as_ask(row, requests[row.name], sent.get(row.name), unanswered.get(row.name))
        if row.name in requests
        else row
        for row in timeline.rows
    ]
    waits = [(at, history[call].at if call in history else None) for call, at in sent.items()]
    passes = [
        replace(seen, was_cut=False) if any(_ends_in(seen, *wait) for wait in waits) else seen
        for seen in timeline.passes
    ]
    return replace(timeline, rows=tuple(rows), passes=tuple(passes))


def _as_ask(row: Row, request: str, sent: datetime | None, unanswered: Unanswered | None) -> Row:
    if row.kind == "sleep":  # the call is snoozing until it next polls for the reply
        return Row(row.name, "child", sent, awaited=request)
    row = replace(row, began=sent or row.began, awaited=request)
    if unanswered is None or row.written is None:
        return row
    return replace(row, has_failed=True, written=replace(row.written, value=describe(unanswered)))


def _ends_in(seen: PassSeen, sent: datetime, answered: datetime | None) -> bool:
    """Returns whether a pass ended while a `run.ask` waited, and so was not interrupted."""
    return sent <= seen.ended and (answered is None or seen.ended <= answered)
