"""Reads which messages and timers a key of an entity has yet to handle."""

from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime
from typing import Never, cast

from durable_core import keys
from durable_core.contract import Durable, Written
from durable_core.engines.stores import load_at_least
from durable_flow.entities._records.forms import TURN, Line, Turn, due_at, pending_timers
from durable_flow.entities._records.roles import REPORT, role_of
from durable_flow.runtime.history import History
from durable_flow.runtime.history.signals import holds_signals


@dataclass(frozen=True, slots=True)
class Unhandled:
    """Messages and timers that the state of a key does not show yet.

    Attributes:
        count: How many there are.
        newest: When the last of them has arrived, or was due.
        entry: The key of the last message among them, or `None` if all are timers.
    """

    count: int
    newest: datetime
    entry: str | None


async def has_had_its_turn(store: Durable[Never], line: str, entry: str) -> bool:
    """Returns whether a key has handled the message `entry`, or no longer has it in its inbox."""
    records = await load_at_least(store.checkpointer, line, [entry, TURN + entry, keys.OUTCOME])
    if entry not in records or keys.OUTCOME in records:
        return True
    if TURN + entry not in records:
        return False
    report = REPORT + cast("Turn", records[TURN + entry])["ticket"]
    records = await load_at_least(store.checkpointer, line, [entry, report])
    return report in records or entry not in records


def may_have_unhandled(records: History, moment: datetime) -> bool:
    """Returns whether a key may have unhandled messages or due timers.

    Only then is it worth reading the history with its times, which `unhandled_at` needs.
    """
    if not _is_open_line(records):
        return False
    line = Line(records)
    return bool(_open_turn(line) or _waiting(records, line) or _due_timers(line, moment))


def unhandled_at(history: Mapping[str, Written], moment: datetime) -> Unhandled | None:
    """Returns what has arrived or was due at a moment, and is not handled yet."""
    records = values_of(history)
    if not _is_open_line(records):
        return None
    line = Line(records)
    times = _due_timers(line, moment)
    last_entry = None
    if (turn := _open_turn(line)) is not None and datetime.fromisoformat(turn["at"]) <= moment:
        times.append(datetime.fromisoformat(turn["at"]))
        last_entry = turn.get("entry")
    for entry in _waiting(records, line):
        if history[entry].at <= moment:
            times.append(history[entry].at)
            last_entry = entry
    return Unhandled(len(times), max(times), last_entry) if times else None


def values_of(history: Mapping[str, Written]) -> dict[str, object]:
    """Returns the records of a history."""
    return {key: written.value for key, written in history.items()}


def _is_open_line(records: History) -> bool:
    return role_of(records) == "line" and keys.INPUT in records and keys.OUTCOME not in records


def _open_turn(line: Line) -> Turn | None:
    return line.turn if line.report is None else None


def _waiting(records: History, line: Line) -> list[str]:
    later = (key for key in records if key.startswith(keys.INBOX) and key > line.handled)
    return sorted(key for key in later if not holds_signals(records, key))


def _due_timers(line: Line, moment: datetime) -> list[datetime]:
    """Returns the times of the timers that were due at `moment`, and have not fired.

    There are none once a later request has run: it may have set a timer into the past.
    """
    last = line.turn or line.memory()
    if last is None or datetime.fromisoformat(last["at"]) > moment:
        return []
    return [due for due in map(due_at, pending_timers(line.saved())) if due <= moment]
