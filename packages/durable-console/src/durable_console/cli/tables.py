"""Tables for a terminal.

Text that comes from a store is made visible, so that no escape sequence gets through.
"""

from __future__ import annotations

import shlex
import shutil
import sys
from collections.abc import Mapping, Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from types import MappingProxyType
from typing import TYPE_CHECKING

from durable_console._service import formatting, queries
from durable_core import keys
from durable_core.contract import Failure, Listed, Minute, Published, State, WorkerSeen, Written

if TYPE_CHECKING:
    from durable_console._service.timeline import Row, Story
    from durable_console.doctor import Finding

_LONGEST = 60  # characters of a column that others follow
_RECORDS = {
    keys.OUTCOME: "result",
    keys.INBOX: "message",
    keys.FAILED: "{} failed",
    keys.START: "{} begins",
    keys.UNTIL: "{} has time until",
    keys.SLEEP: "{} sleeps until",
    keys.CLOCK: "{}",
    keys.AGAIN: "{}",
    keys.CHILD: "{} has started",
    keys.ENDED: "{} has ended",
    keys.CANCEL: "asked to end",
}


def table(head: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    """Returns columns as wide as they need.

    In a terminal, what does not fit is cut from the last one.
    """
    cells = [
        list(head),
        *([formatting.spelled(cell).replace("\n", " ") for cell in row] for row in rows),
    ]
    widths = [min(_LONGEST, max(map(len, column))) for column in zip(*cells, strict=True)]
    lines = (
        "  ".join(cell.ljust(width) for cell, width in zip(line, widths, strict=True)).rstrip()
        for line in cells
    )
    if not sys.stdout.isatty():
        return "\n".join(lines)
    terminal = shutil.get_terminal_size((120, 40)).columns
    return "\n".join(
        line if len(line) <= terminal else f"{line[: terminal - 1]}…" for line in lines
    )


def workflows(found: Sequence[Listed], results: Mapping[str, queries.Result], now: datetime) -> str:
    """Returns one line per workflow: its state, its id, when it last changed, and its activity,
    result or error.
    """
    if not found:
        return "none"
    rows = list[tuple[str, ...]]()
    for one in found:
        ended = results.get(one.workflow) or queries.Result(one.state, doing(one, now))
        rows.append((ended.state, one.workflow, _ago(one.moved or one.last, now), ended.said))
    return table(("STATE", "WORKFLOW", "CHANGED", ""), rows)


def doing(one: Listed, now: datetime, children: Mapping[str, str] = MappingProxyType({})) -> str:
    """Says in a few words what a workflow does or waits for, or why it failed.

    `children` maps call names to ids.
    """
    if one.other_queue and one.state != "finished":
        return (
            f"in the queue {one.other_queue}: {doing(replace(one, other_queue=''), now, children)}"
        )
    due = "" if one.due is None else formatting.relative(one.due, now)
    match one.state:
        case "failed":
            return formatting.headline(one.reason or "")
        case "retrying":
            # a step with `retry` counts its own attempts
            again = "again" if one.attempt == 1 else f"attempt {one.attempt}"
            return f"{again} {due}, after {formatting.headline(one.reason or 'a failure')}"
        case "running":
            return f"on {one.worker or 'a worker without a name'}"
        case "due":
            return f"due {due}, no worker yet"
        case "finished":
            return ""
        case "sleeping" | "waiting":
            wait = queries.awaited(one)
            awaited = "" if wait is None else "a message" if wait.kind == "message" else wait.key
            if wait is not None and wait.kind == "child":
                others = sum(other.kind == "child" for other in one.waiting) - 1
                awaited = (
                    f"the end of {children.get(wait.key, wait.key)}"
                    + f" and {others} more" * bool(others)
                )
            until = "" if one.due is None else f"until {formatting.at(one.due, now, None)}"
            return ", ".join(part for part in (f"for {awaited}" * bool(awaited), until) if part)


def workflow(
    one: Listed,
    told: Story,
    failure: Failure | None,
    now: datetime,
    *,
    values: bool,
    history: Mapping[str, Written] = MappingProxyType({}),
) -> str:
    """Returns all about one workflow."""
    reason = "" if told.cancelled is None else _value(told.cancelled)
    state, does = (
        ("cancelled", reason)
        if told.was_cancelled
        else (one.state, formatting.spelled(doing(one, now, told.children)))
    )
    lines = [
        " ".join((formatting.spelled(one.workflow), state, does.removeprefix(f"{state} "))).rstrip()
    ]
    if told.cancelled is not None and not told.was_cancelled:
        lines.append(
            f"asked to end {formatting.relative(told.cancelled.at, now)}"
            + f": {reason}" * bool(reason)
        )
    if told.input is not None:
        lines.append(f"input   {_value(told.input)}")
    if told.outcome is not None and not told.was_cancelled:
        lines.append(f"result  {_value(told.outcome)}")
    if told.rows:
        lines += [
            "",
            table(
                ("STEP", "TOOK", "WHEN", "WORKER", ""),
                [_row(row, now, values=values) for row in told.rows],
            ),
        ]
    for row in told.rows:
        if row.kind == "answer" and row.ended is None:
            lines += ["", *_question(one.workflow, row.name, history)]
    if failure is not None and one.state != "finished":
        where = f" in step '{formatting.spelled(told.failed_step)}'" if told.failed_step else ""
        lines += [
            "",
            f"failed {formatting.relative(failure.at, now)}{where}: {formatting.spelled(failure.reason)}",
        ]
        lines += [formatting.spelled(line) for line in failure.trace.splitlines()]
    return "\n".join(lines)


def _question(workflow: str, key: str, history: Mapping[str, Written]) -> list[str]:
    """Returns what is asked, as a whole, and how to answer: an answer cannot be taken back."""
    kind, tool, given = queries.asked(history, key)
    value = "true`, or false, or '\"why not\"'" if kind == "approval" else "VALUE`"
    answer = (
        f"answer with `durable answer {formatting.spelled(shlex.join((workflow, key)))} {value}"
    )
    if not kind:
        return [answer]
    asked = f"may the agent call {tool} with" if kind == "approval" else f"{tool} asks"
    return [
        formatting.spelled(f"{asked} {formatting.as_text(given)}").replace("\n", "\n  "),
        answer,
    ]


def _row(row: Row, now: datetime, *, values: bool) -> tuple[str, ...]:
    took = "waits" if row.ended is None else "" if row.took is None else formatting.length(row.took)
    # the store does not know which step runs until it has a result
    if row.kind == "work" and row.began is not None:
        took = f"{formatting.length(now - row.began)} so far"
    worker = row.written.worker if row.written else ""
    return (row.name, took, _ago(row.ended or row.due, now), worker, _came_of(row, values=values))


def _came_of(row: Row, *, values: bool) -> str:
    """Returns what came of a step, in a few words."""
    said = (
        ""
        if row.written is None or not (values or row.has_failed)
        else formatting.shortened(formatting.as_text(row.written.value), 200)
    )
    if not row.has_failed:
        tries = f"after {formatting.count(len(row.attempts), 'failed attempt')}" * bool(
            row.attempts
        )
        return " ".join(part for part in (row.child, tries, said) if part)
    said = said or (formatting.headline(row.attempts[-1].reason) if row.attempts else "")
    return (
        "failed"
        + f" after {formatting.count(len(row.attempts), 'attempt')}" * bool(row.attempts)
        + f": {said}" * bool(said)
    )


def _ago(moment: datetime | None, now: datetime) -> str:
    return "" if moment is None else formatting.relative(moment, now)


def _value(written: Written) -> str:
    return formatting.spelled(formatting.shortened(formatting.as_text(written.value), 400))


def record(key: str, written: Written) -> str:
    """Returns one record as a line of a log, or nothing for one that only the engine needs."""
    took = "" if written.took is None else f" in {formatting.length(written.took)}"
    said, value = key, _value(written)
    if keys.is_reserved(key):
        prefix, _, name = key.partition(":")
        if f"{prefix}:" not in _RECORDS:
            return ""
        said = _RECORDS[f"{prefix}:"].format(name)
        match written.value:
            case {"kind": str(kind), "message": str(message)} if prefix == "again":
                number, _, name = name.partition(":")
                said, value = (
                    f"{name}: attempt {number} failed",
                    formatting.spelled(f"{kind}: {message}" if message else kind),
                )
            case {keys.CANCELLED: str(reason)}:
                said, value = "cancelled", formatting.spelled(reason)
            case _:
                pass
    return f"{written.at.astimezone():%H:%M:%S}  {formatting.spelled(said)}{took}  {value}"


def told(entry: Published[object]) -> str:
    """Returns something that a step published while it ran, as a line of a log."""
    said = formatting.spelled(formatting.shortened(formatting.as_text(entry.value), 400))
    return f"{entry.at.astimezone():%H:%M:%S}  {formatting.spelled(entry.step)}: {said}"


def groups(found: Sequence[queries.Group], now: datetime) -> str:
    """Returns failures by reason."""
    if not found:
        return "no failed workflow matches"
    rows = [
        (
            formatting.grouped(len(group.workflows)),
            group.body,
            "new" if group.is_new else "",
            _ago(group.workflows[-1].failed_at, now),
            _ago(group.workflows[0].failed_at, now),
            group.reason,
        )
        for group in found
    ]
    return table(("COUNT", "BODY", "", "FIRST", "LAST", "REASON"), rows)


def stats(
    counts: Mapping[State, int],
    ended: Sequence[Minute],
    workers: Sequence[WorkerSeen],
    now: datetime,
) -> str:
    """Returns the figures of a store."""
    lines = [
        f"{formatting.grouped(counts.get(state, 0)):>10}  {state}" for state in formatting.STATES
    ]
    lines += ["", _rate("last hour", 60, ended, now), _rate("last 5 minutes", 5, ended, now), ""]
    living_first = sorted(workers, key=lambda one: (one.holds > 0, one.at), reverse=True)
    rows = [
        (one.worker, formatting.grouped(one.holds), formatting.relative(one.at, now))
        for one in living_first
    ]
    said = (
        table(("WORKER", "WORKS ON", "HEARD OF"), rows)
        if rows
        else "no worker was heard of in the last five minutes"
    )
    return "\n".join([*lines, said])


def _rate(name: str, minutes: int, ended: Sequence[Minute], now: datetime) -> str:
    """Returns how many workflows ended within the last minutes."""
    within = [one for one in ended if one.at > now - timedelta(minutes=minutes)]
    finished, failed = sum(one.finished for one in within), sum(one.failed for one in within)
    return (
        f"{name}: {finished / minutes:.1f} finished a minute, {formatting.grouped(finished)} in all; "
        f"{formatting.grouped(failed)} failed"
    )


def findings(found: Sequence[Finding]) -> str:
    """Returns what an examination found, the worst first."""
    order = {"bad": 0, "unknown": 1, "note": 2, "good": 3}
    return "\n".join(
        f"{one.verdict:>7}  {one.said}" for one in sorted(found, key=lambda one: order[one.verdict])
    )
