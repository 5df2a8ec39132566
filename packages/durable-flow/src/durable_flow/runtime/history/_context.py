"""How the context of a workflow is stored: a small dict that the caller has sent along.

The context is in the `life:start` record, and in each message with `start=`. Workers that do not
know contexts ignore both. Without a context nothing is added.

A restart keeps `life:start`, which is right for `Again`, but not for a run that another caller's
message begins. A job with a `waiting_key` therefore reads the context of its first message, which
stays in the inbox. Any other workflow gets a signal with the new context. The signal names the
iteration that is ending, which must ignore it: the worker may die between the signal and the
restart. The same signal says where the new run differs from `life:start`: in its deadline, its
delay, or the queue that its message has named.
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
    """How the options of a run that a message begins differ from the `life:start` record.

    Attributes:
        lifts_deadline: Whether the deadline in `life:start` was that of a cancelled run.
        begins: When the delay of the run ends.
        other_queue: The queue that the message has named, if the workflow is in another.
    """

    lifts_deadline: bool
    begins: datetime | None
    other_queue: str | None


def with_context(record: object, context: Carried) -> dict[str, object]:
    """Returns a `life:start` value, which may be `None`, or a wrapped message, with a context."""
    members = cast("dict[str, object]", record or {})  # both kinds of record are dicts
    return {**members, CONTEXT: context} if context else members


def context_at(records: History, key: str) -> Carried:
    """Returns the context under a key, which is `life:start` or that of a wrapped message."""
    if key in records:
        with suppress(NotParsed):  # an unreadable context must not keep a workflow from ending
            return _context_in(records[key])
    return {}


def _context_in(record: object) -> Carried:
    # The cast holds because the context was validated before it was stored.
    return cast("Carried", record.get(CONTEXT, {})) if is_dict(record) else {}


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
    """Returns the signal that passes a message's context to the iterations after the current one.

    `call` is the key of the message, and `life` is the id of the current iteration. `token` is the
    fencing token of the restarting pass, which becomes the id of the next iteration. [DUR-RESTART]
    """
    value = {CONTEXT: context, "after": life}
    origin = call
    if overrides.lifts_deadline:
        value[_NO_DEADLINE] = True
    if overrides.begins is not None:
        value[_BEGINS] = overrides.begins.isoformat()
    if overrides.other_queue is not None:
        value |= {_QUEUE: overrides.other_queue, _LIFE: token}
        # With the token in its origin, this signal supersedes that of a pass that did not restart.
        origin = f"{call}/{token}"
    return Signal(NEXT_CONTEXT, value, has_id=True, origin=origin)


def _kept_value(records: History, signals: Iterable[Signal]) -> Mapping[str, object]:
    kept = context_to_keep(records, signals)
    # The cast holds because `context_to_keep` returns only signals whose value is a dict.
    return cast("Mapping[str, object]", kept[0].value) if kept else {}


def is_deadline_lifted(records: History, signals: Iterable[Signal]) -> bool:
    """Returns whether the deadline of the start belongs to an earlier run, which was cancelled."""
    return _NO_DEADLINE in _kept_value(records, signals)


def begins_by_message(records: History, signals: Iterable[Signal]) -> datetime | None:
    """Returns when the run begins, if its message decides that instead of `life:start`."""
    begins = _kept_value(records, signals).get(_BEGINS)
    return datetime.fromisoformat(begins) if isinstance(begins, str) else None


def missed_queue(records: History, signals: Iterable[Signal]) -> str | None:
    """Returns the queue that this iteration's first message named, if the run is in another."""
    value = _kept_value(records, signals)
    is_first = _QUEUE in value and value[_LIFE] == records[keys.LIFE]
    return str(value[_QUEUE]) if is_first else None
