"""What happened to one workflow, read from its records: rows with instants, and the passes that
wrote them.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from itertools import pairwise, takewhile
from typing import Literal, TypeAlias

from durable_console._service.signals import signals_as_answers
from durable_core import keys
from durable_core.contract import Failure, Listed, Wait, Written

Kind: TypeAlias = Literal["step", "answer", "message", "sleep", "child", "work", "failure"]

_AWAITED: Mapping[str, Kind] = {
    "time": "sleep",
    "message": "message",
    "value": "answer",
    "child": "child",
}
_SAME = timedelta(milliseconds=1)


@dataclass(frozen=True, slots=True)
class Attempt:
    """An attempt of a step that failed and was tried again."""

    began: datetime
    ended: datetime
    reason: str
    due: datetime | None


@dataclass(frozen=True, slots=True)
class Row:
    """One thing that the body asked for, or what it does now, or its last failure.

    `began` is `None` where the store does not tell. Without `ended` it is still to come, at `due`
    if there is a deadline. `child` is the workflow that was started.
    """

    name: str
    kind: Kind
    began: datetime | None = None
    ended: datetime | None = None
    due: datetime | None = None
    written: Written | None = None
    has_failed: bool = False
    attempts: tuple[Attempt, ...] = ()
    child: str = ""

    @property
    def took(self) -> timedelta | None:
        """How long it took, where both ends are known."""
        return None if self.began is None or self.ended is None else self.ended - self.began

    @property
    def is_default(self) -> bool:
        """Whether nobody answered in time, and the workflow went on without."""
        return self.kind == "answer" and self.written is not None and self.written.token is not None


@dataclass(frozen=True, slots=True)
class PassSeen:
    """What the records tell of one pass: from its first sign to its last.

    `was_cut` says that another pass followed, and no recorded wait explains why. The pass failed,
    its worker died or was stopped, or it waited under a limit, which leaves no record.
    """

    token: int
    worker: str
    began: datetime
    ended: datetime
    was_cut: bool = False


@dataclass(frozen=True, slots=True)
class Story:
    """A workflow's rows and passes in order, its messages, its input and its outcome.

    `parent` is the workflow that started it. `cancelled` holds the reason and the time of a request
    to cancel it. `failed_step` is the one that its last failure came from, or empty.
    """

    rows: tuple[Row, ...]
    passes: tuple[PassSeen, ...]
    messages: tuple[Written, ...]
    input: Written | None
    outcome: Written | None
    cancelled: Written | None
    parent: str
    failed_step: str
    ended_in_format_1: bool = False

    @property
    def was_cancelled(self) -> bool:
        """Whether it ended as cancelled. A body that is asked to end may also go on and finish."""
        match self.outcome and self.outcome.value:
            case {keys.CANCELLED: str()}:
                return not self.ended_in_format_1  # which had no cancellations
            case _:
                return False

    @property
    def children(self) -> Mapping[str, str]:
        """The ids of the workflows that it has started, by the names of the calls."""
        return {row.name: row.child for row in self.rows if row.child}


def story(
    one: Listed, history: Mapping[str, Written], failure: Failure | None, now: datetime
) -> Story:
    """Reads the story of a workflow out of its records."""
    history = signals_as_answers(history)
    of_format_1 = frozenset(
        takewhile(keys.FORMAT.__ne__, history) if keys.FORMAT in history else ()
    )
    found = (
        _result(key, written, history)
        if key in of_format_1 and keys.is_former_name(key)
        else _row(key, written, history, now)
        for key, written in history.items()
    )
    rows = [row for row in found if row is not None]
    messages = tuple(written for key, written in history.items() if key.startswith(keys.INBOX))
    tries = [attempt.due for row in rows for attempt in row.attempts]
    ends = [row.ended for row in rows if row.kind != "step"]
    # a pass that chooses whom to tell ends there
    told = [_written_at(key, history) for key in (keys.CANCEL, keys.CANCELLED)]
    passes = _passes(history, [*tries, *ends, *told, *(written.at for written in messages)])
    known, failed_step = {row.name for row in rows}, _failed_step(failure)
    if one.state not in ("finished", "failed"):
        waits = [wait for wait in one.waiting if wait.key not in known and wait.key != keys.INPUT]
        # One branch may ask while another works. What else a running workflow waited for may be
        # over.
        rows += [
            _awaited(wait, history)
            for wait in waits
            if one.state != "running" or wait.kind == "value"
        ]
    if one.state == "running":
        since = [moment for moment in (one.last, one.moved) if moment is not None]
        rows.append(Row("at work", "work", max(since, default=now)))
    elif (
        failure is not None
        and one.state in ("retrying", "failed")
        # such a row tells of its failures itself
        and not any(row.name == failed_step and row.attempts for row in rows)
    ):
        rows.append(
            Row(failed_step or "last failure", "failure", ended=failure.at, has_failed=True)
        )
    rows.sort(key=lambda row: row.began or row.ended or now)
    return Story(
        tuple(rows),
        passes,
        messages,
        input=history.get(keys.INPUT),
        outcome=history.get(keys.OUTCOME),
        cancelled=history.get(keys.CANCEL),
        parent=_parent(history),
        failed_step=failed_step,
        ended_in_format_1=keys.OUTCOME in of_format_1,
    )


def _failed_step(failure: Failure | None) -> str:
    """Returns the name of the step that failed, from the traceback's last line or from the reason;
    empty if unknown.
    """
    found = None if failure is None else re.search(r"^in step '(.*)'\n?\Z", failure.trace, re.M)
    # a pass that only found the next attempt not due yet has no traceback
    if failure is not None and found is None:
        found = re.match(r"step '(.*?)': ", failure.reason)
    return "" if found is None else found[1]


def _parent(history: Mapping[str, Written]) -> str:
    match history[keys.PARENT].value if keys.PARENT in history else None:
        case [str(parent), str()] | [str(parent), str(), int()]:
            return parent
        case _:
            return ""


def _awaited(wait: Wait, history: Mapping[str, Written]) -> Row:
    """Returns the row of something that the workflow waits for now."""
    return Row(
        wait.key, _AWAITED[wait.kind], _written_at(keys.UNTIL + wait.key, history), due=wait.due
    )


def _row(key: str, written: Written, history: Mapping[str, Written], now: datetime) -> Row | None:
    """Returns the row that a record stands for, or `None` for one that belongs to another row."""
    if key.startswith(keys.SLEEP):
        try:
            due = datetime.fromisoformat(str(written.value))
        except ValueError:  # a step with such a name, in a workflow that began in data format 1
            return _result(key, written, history)
        return Row(
            key.removeprefix(keys.SLEEP),
            "sleep",
            written.at,
            due if due <= now else None,
            due,
            written,
        )
    if key.startswith(keys.READ):
        name = key.removeprefix(keys.READ)
        return Row(
            name, "message", _written_at(keys.UNTIL + name, history), written.at, written=written
        )
    if key.startswith(keys.CHILD):
        return _child(key.removeprefix(keys.CHILD), written, history)
    if key.startswith(f"{keys.AGAIN}1:"):
        return _untold(key.partition(":")[2].partition(":")[2], history)
    name = key.removeprefix(keys.FAILED)
    if keys.is_reserved(name) or name == keys.INPUT:
        return None
    return _result(key, written, history)


def _result(key: str, written: Written, history: Mapping[str, Written]) -> Row:
    """Returns the row of an answer, or of a step's result or failure."""
    name = key.removeprefix(keys.FAILED)
    asked = _written_at(keys.UNTIL + name, history)
    if asked is not None or written.token is None:
        return Row(name, "answer", asked, written.at, written=written)
    began = (
        _written_at(keys.START + name, history)
        if written.took is None
        else written.at - written.took
    )
    return Row(
        name,
        "step",
        began,
        written.at,
        written=written,
        has_failed=name != key,
        attempts=_attempts(name, history),
    )


def _child(name: str, started: Written, history: Mapping[str, Written]) -> Row:
    """Returns the row of a workflow that this one has started."""
    ended = history.get(f"{keys.ENDED}{started.value}")
    row = Row(name, "child", started.at, child=str(started.value))
    if ended is None:
        return row
    match ended.value:
        case {"kind": str()}:
            return replace(row, ended=ended.at, written=ended, has_failed=True)
        case _:
            return replace(row, ended=ended.at, written=ended)


def _written_at(key: str, history: Mapping[str, Written]) -> datetime | None:
    return history[key].at if key in history else None


def _attempts(name: str, history: Mapping[str, Written]) -> tuple[Attempt, ...]:
    """Returns the attempts of the step that failed."""
    found: list[Attempt] = []
    number = 1
    while (written := history.get(f"{keys.AGAIN}{number}:{name}")) is not None:
        number += 1
        match written.value:
            case {"kind": str(kind), "message": str(message), "due": str() | None as due}:
                began, next_one = (
                    written.at - (written.took or timedelta(0)),
                    None if due is None else datetime.fromisoformat(due),
                )
                found.append(
                    Attempt(began, written.at, f"{kind}: {message}" if message else kind, next_one)
                )
            case _:  # somebody revived the workflow: its attempts are counted from one again
                pass
    return tuple(found)


def _untold(name: str, history: Mapping[str, Written]) -> Row | None:
    """Returns the row of a step that has only failed so far; `None` where another record tells of
    it.
    """
    attempts = _attempts(name, history)
    if name in history or keys.FAILED + name in history or not attempts:
        return None
    last = attempts[-1]
    ended = last.ended if last.due is None else None
    return Row(
        name,
        "step",
        attempts[0].began,
        ended,
        last.due,
        has_failed=last.due is None,
        attempts=attempts,
    )


def _passes(
    history: Mapping[str, Written], arrivals: Sequence[datetime | None]
) -> tuple[PassSeen, ...]:
    """Returns the passes that left records, each with the time that those span."""
    spans: dict[int, tuple[str, datetime, datetime]] = {}
    for written in history.values():
        if written.token is not None:
            began, ended = written.at - (written.took or timedelta(0)), written.at
            _, first, last = spans.get(written.token, ("", began, ended))
            spans[written.token] = (written.worker, min(began, first), max(ended, last))
    found = [PassSeen(token, *spans[token]) for token in sorted(spans)]
    for number, (seen, following) in enumerate(pairwise(found)):
        found[number] = replace(
            seen, was_cut=not _is_explained(seen.began, following.began, arrivals)
        )
    return tuple(found)


def _is_explained(
    began: datetime, following: datetime, arrivals: Sequence[datetime | None]
) -> bool:
    """Says whether something came, between the beginnings of two passes, that the first may have
    waited for.
    """
    return any(at is not None and began <= at <= following + _SAME for at in arrivals)
