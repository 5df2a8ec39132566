"""How the context of a workflow is stored: a small dict that the caller has sent along.

The context is in the note of the start, and in each message with `start=`. Workers of earlier
releases ignore both. Without a context nothing is added.

A restart keeps the note, which is right for `Again`, but not for a run that another caller's
message begins. A job with a `waiting_key` reads the first call instead, which stays in the inbox.
Any other workflow gets a signal, which names the iteration for which the signal is not meant: the
worker may die between the signal and the restart. The same signal says where that run differs from
the note: in its deadline, its delay, or the queue that its message has named.
"""

from collections.abc import Iterable, Mapping
from contextlib import suppress
from datetime import datetime
from typing import cast

from durable_core import keys
from durable_core.contract import Value
from durable_core.engines.records import History
from durable_core.engines.values import is_dict
from durable_core.errors import NotParsed
from durable_flow.runtime.history._calls import has_waiting_key, start_of
from durable_flow.runtime.history._records import NEXT_CONTEXT
from durable_flow.runtime.history.messages import NO_START
from durable_flow.runtime.history.signals import Signal
from durable_flow.runtime.history.starts import start_note

type Carried = Mapping[str, object]

CONTEXT = "context"
_NO_DEADLINE = "no_deadline"
_BEGINS = "begins"
_QUEUE = "queue"
_LIFE = "life"


class Overrides(Value):
    """Where the run that a message begins differs from the note of the start.

    Attributes:
        lifts_deadline: Whether the deadline in the note was that of a cancelled run.
        begins: When the delay of the run ends.
        other_queue: The queue that the message has named, if the workflow is in another.
    """

    lifts_deadline: bool
    begins: datetime | None
    other_queue: str | None


def with_context(record: object, context: Carried) -> dict[str, object]:
    """Returns the note of a start, which may be `None`, or a wrapped message, with a context."""
    members = cast("dict[str, object]", record or {})  # as `as_record` of either returns it
    return {**members, CONTEXT: context} if context else members


def context_at(records: History, key: str) -> Carried:
    """Returns the context in the note of the start, or in a wrapped message."""
    if key in records:
        with suppress(NotParsed):  # it must not keep the workflow from ending
            return _context_in(records[key])
    return {}


def _context_in(record: object) -> Carried:
    return cast("Carried", record.get(CONTEXT, {})) if is_dict(record) else {}  # as it was checked


def context_of(workflow: str, records: History, signals: Iterable[Signal]) -> Carried:
    """Returns the context of the current iteration, given its signals, oldest first."""
    if has_waiting_key(workflow) and start_note(records).by_message:
        for entry in sorted(key for key in records if key.startswith(keys.INBOX)):
            if start_of(records, entry) is not NO_START:
                return context_at(records, entry)
    if kept := context_to_keep(records, signals):
        return _context_in(kept[0].value)
    return context_at(records, keys.STARTED)


def context_to_keep(records: History, signals: Iterable[Signal]) -> list[Signal]:
    """Returns the signal that has the context of the current iteration, if one has."""
    life = records[keys.LIFE] if keys.LIFE in records else None
    return [
        signal
        for signal in signals
        if signal.key == NEXT_CONTEXT and is_dict(signal.value) and signal.value["after"] != life
    ][-1:]


def next_context(
    context: Carried, call: str, life: object, overrides: Overrides, token: int
) -> Signal:
    """Returns the signal that gives the context of a call to the iterations after `life`.

    `token` is that of the restarting pass, and so the id of the first of them. [DUR-RESTART]
    """
    value = {CONTEXT: context, "after": life}
    origin = call
    if overrides.lifts_deadline:
        value[_NO_DEADLINE] = True
    if overrides.begins is not None:
        value[_BEGINS] = overrides.begins.isoformat()
    if overrides.other_queue is not None:
        value |= {_QUEUE: overrides.other_queue, _LIFE: token}
        origin = f"{call}/{token}"  # so that it replaces the signal of a pass that did not restart
    return Signal(NEXT_CONTEXT, value, has_id=True, origin=origin)


def _kept_value(records: History, signals: Iterable[Signal]) -> Mapping[str, object]:
    kept = context_to_keep(records, signals)
    return cast("Mapping[str, object]", kept[0].value) if kept else {}  # as it was checked


def is_deadline_lifted(records: History, signals: Iterable[Signal]) -> bool:
    """Returns whether the deadline of the start belongs to an earlier run, which was cancelled."""
    return _NO_DEADLINE in _kept_value(records, signals)


def begins_by_message(records: History, signals: Iterable[Signal]) -> datetime | None:
    """Returns when the run begins, if its message decides that, and not the note of the start."""
    begins = _kept_value(records, signals).get(_BEGINS)
    return datetime.fromisoformat(begins) if isinstance(begins, str) else None


def missed_queue(records: History, signals: Iterable[Signal]) -> str | None:
    """Returns the queue that the message of this very iteration has named in vain, if any."""
    value = _kept_value(records, signals)
    is_first = _QUEUE in value and value[_LIFE] == records[keys.LIFE]
    return str(value[_QUEUE]) if is_first else None
