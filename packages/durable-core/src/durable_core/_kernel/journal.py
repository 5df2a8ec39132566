"""`Journal`: the records of a workflow in their order, and what they say about each call.

The journal does no I/O. The driver's `Writer` adds to it, and the machine only reads it. It knows
the true order of all that passes have written, and of all that others have written. Between the two
it may be wrong, so the workflow sees what others write only through an ending.
"""

from collections import deque
from collections.abc import Container, Iterable, Mapping
from datetime import datetime, timedelta
from itertools import chain, count
from typing import NamedTuple

from durable_core import history, keys
from durable_core._kernel.calls import Call, Clock, Mark, Patch, Read, Step, Transaction, Watch
from durable_core._records.records import Records
from durable_core._values.readers import moment
from durable_core.contract import Written
from durable_core.history import _engine_events as events
from durable_core.history._backoffs import WOKEN
from durable_core.history._children import starting_call
from durable_core.history._forks import copied_from_pass
from durable_core.history._lost_attempts import read_begun_key
from durable_core.history._retries import read_caught
from durable_core.parsing import parsed


class Placed(NamedTuple):
    """An ending, and its position in the history."""

    position: float
    ending: events.Ending


class Trace(NamedTuple):
    """A sign that a call was made: one of its records or endings.

    Attributes:
        call: The key of the call.
        record: The key of the record that holds the sign.
    """

    position: float
    call: str
    record: str


class Backoff(NamedTuple):
    """How the worker retries a call: its attempts so far, and when the next one is due."""

    failures: int
    due: datetime
    raised: events.Raised | None
    position: int


class Standing:
    """The events about calls that no `void` has withdrawn, by the names of the calls.

    `timeouts` has the timers that a suspension has found around a call, and their delays.
    """

    def __init__(self) -> None:
        self.endings: dict[str, Placed] = {}
        self.deadlines: dict[str, tuple[int, datetime]] = {}
        self.timeouts: dict[str, dict[str, timedelta]] = {}
        self.kept: set[str] = set()
        self.acted: set[str] = set()
        self.added: set[str] = set()
        self.backoffs: dict[str, Backoff] = {}
        self.withdrawn_at: dict[str, int] = {}


class Journal:
    """The history of one workflow, as far as one pass knows it.

    Attributes:
        positions: Where each record stands. One that is only in `records` has no place yet.
        traces: Oldest first.
        news: The keys of the calls that have got a record or an event. The machine takes them.
        troubled: The keys of the calls that have more in the history than a result.
        cancellation: That event and its position, if it is recorded.
        is_cancelled_from_start: `cancel` has come before any pass began a call.
        stop: The last `stop` and its position, unless a `void` has followed.
        known_until: All that others had written by then is known.
        written: When and by whom the records were written, as of the last time that mattered.
        originals: The exceptions behind this pass's endings, by the names of the calls.
        fresh: The results that this pass has recorded, and that no parser has checked yet.
        at_work: The calls for which the driver runs something, which may end in a record.
        boundary: How many records the earlier engine has written, if they need a translation.
        earlier_failures: How many passes in a row have failed before the first one of this engine.
        translated: The endings that it gives to calls, in place of what the records seem to say.
    """

    def __init__(self, records: Records) -> None:
        self.records = records
        self.workflow: str = records.workflow
        self.positions: dict[str, int] = {}
        self.traces: list[Trace] = []
        self.news: deque[str] = deque()
        self.troubled: set[str] = set()
        self.standing = Standing()
        self.cancellation: tuple[float, events.Cancellation] | None = None
        self.is_cancelled_from_start = False
        self.stop: tuple[int, events.Stop] | None = None
        self.known_until: datetime = records.claim.holder.at
        self.written: Mapping[str, Written] = {}
        self.originals: dict[str, Exception] = {}
        self.fresh: set[str] = set()
        self.at_work: Container[Call] = ()
        self.boundary = 0
        self.earlier_failures = 0
        self.translated: dict[Call, Placed | None] = {}
        self._size = 0
        self._woken_at = -1
        self._deadlines: dict[str, datetime] = {}
        if records.backlog is not None:  # it has no traces, and may be long
            self.positions.update(zip(records.backlog.records, count()))
            self._size = len(self.positions)
        for key in records.loaded_without_backlog:
            self.add(key)
        self.loaded: int = self._size
        """The positions below this one were stored when the pass began."""
        for key in records.newer:
            self.add(key)

    # For the writer

    def add(self, key: str) -> None:
        """Gives the next position to a record, unless it has one."""
        if key in self.positions:
            return
        position = self.positions[key] = self._size
        self._size += 1
        if not keys.is_reserved(key):
            if key != keys.INPUT:
                self.traces.append(Trace(position, key, key))
                self.news.append(key)
        elif key.startswith(events.EVENTS):
            for event in events.read_events(self.records[key]):
                self.add_event(event, key)
        elif key.startswith(WOKEN):
            self._woken_at = position
        elif (call := self._call_of(key)) is not None:
            self._add_trace(Trace(position, call, key))

    def begin_turn(self, news: Iterable[str]) -> None:
        """Takes the records with which a later turn of a kept pass begins."""
        for key in news:
            self.add(key)
        self.loaded = self._size
        self.known_until = self.records.claim.holder.at

    def expect(self, key: str) -> None:
        """Notes a record of events that have their positions already."""
        self.positions[key] = self._size

    def add_event(self, event: events.Event, record: str) -> None:
        """Gives the next position to an event."""
        position = self._size
        self._size += 1
        standing = self.standing
        match event:
            case events.Cancellation(before=before):
                passed = (one.position for one in reversed(self.traces) if one.call == before)
                self.cancellation = self.cancellation or (next(passed, position), event)
                self.is_cancelled_from_start |= before == keys.INPUT
            case events.Stop():
                self.stop = position, event
            case events.Void():
                self._withdraw(event, position)
            case events.Kept(call):
                standing.kept.add(call)
            case events.Acted(call):
                standing.acted.add(call)
            case events.Added(call):
                standing.added.add(call)
                self.troubled.add(events.key_of(call))
            case events.Deadline(call, due, around, delay):
                standing.deadlines.setdefault(call, (position, due))
                standing.timeouts.setdefault(around, {})[call] = delay
            case _:  # an ending
                standing.endings.setdefault(event.call, Placed(position, event))
                self._add_trace(Trace(position, events.key_of(event.call), record))

    def _add_trace(self, trace: Trace) -> None:
        self.traces.append(trace)
        if trace.record is not trace.call:
            self.troubled.add(trace.call)
        self.news.append(trace.call)

    def _call_of(self, key: str) -> str | None:
        """Returns the call that a reserved key belongs to, if any."""
        if key.startswith(keys.PATCH) or self.records.is_former_name(key):
            return key
        if key.startswith(keys.ANSWERED):
            return key.removeprefix(keys.ANSWERED)
        if key.startswith(keys.ATTEMPT):
            return read_begun_key(key)[0]
        if key.startswith(keys.STARTING):
            return starting_call(self.records, key.removeprefix(keys.STARTING))
        call = keys.call_of(key)
        return None if call == key else call

    def _withdraw(self, void: events.Void, position: int) -> None:
        standing = self.standing
        self.stop = None
        for call in void.calls:
            placed = standing.endings.pop(call, None)
            standing.backoffs.pop(call, None)
            standing.deadlines.pop(call, None)
            standing.kept.discard(call)
            standing.acted.discard(call)
            standing.withdrawn_at[call] = position
            if void.due is not None:
                ending = None if placed is None else placed.ending
                raised = ending if isinstance(ending, events.Raised) else None
                failures = 1 if raised is None else raised.attempt
                standing.backoffs[call] = Backoff(failures, void.due, raised, position)

    # What the records say about a call

    def ending_of(self, call: Call) -> Placed | None:
        """Returns the earliest recorded ending of a call that is not withdrawn."""
        if call in self.translated:
            return self.translated[call]
        found = self.standing.endings.get(call.name)
        record = _value_key(call)
        is_cancelled = found is not None and type(found.ending) is events.WasCancelled
        if record in self.positions and not is_cancelled:  # that replaces an unreadable value
            found = _earlier(found, Placed(self.positions[record], events.Returned(call.name)))
        if self.records.has_failures and isinstance(call.work, Step | Transaction):
            found = _earlier(found, self._failure_of(call))
        return found

    def _failure_of(self, call: Call) -> Placed | None:
        record = history.failure_key(self.records, call.key)
        if record is None or record not in self.positions or read_caught(self.records[record]):
            return None
        position = self.positions[record]
        if position < self.standing.withdrawn_at.get(call.name, -1):
            return None
        return Placed(position, events.FailedWith(call.name, self.records[record]))

    @property
    def has_raised_cancelled(self) -> bool:
        """Whether any call has ended with `Cancelled`."""
        endings = chain(self.standing.endings.values(), filter(None, self.translated.values()))
        return any(type(one.ending) is events.WasCancelled for one in endings)

    def was_withdrawn(self, call: Call) -> bool:
        """Returns whether a call has had an ending that no longer counts."""
        return call.name in self.standing.withdrawn_at

    def end_backoffs(self) -> None:
        """Cuts short the worker's backoffs so far."""
        self._woken_at = self._size

    def attempt_of(self, call: Call) -> int:
        """Returns the number of a call's attempt under the worker's policy."""
        if (backoff := self.standing.backoffs.get(call.name)) is not None:
            return backoff.failures + 1
        return 1 if self.records.is_new else self.earlier_failures + 1

    def backoff_of(self, call: Call) -> Backoff | None:
        """Returns the worker's backoff for a call, unless an operator has cut it short."""
        backoff = self.standing.backoffs.get(call.name)
        return None if backoff is None or backoff.position < self._woken_at else backoff

    def deadline(self, key: str) -> datetime:
        """Returns the time in a `sleep:` or `until:` record."""
        if key not in self._deadlines:
            self._deadlines[key] = parsed(self.workflow, key, moment, self.records[key])
        return self._deadlines[key]

    def knows_writer(self, record: str) -> bool:
        """Returns whether `is_supplied` is right about a record."""
        return keys.is_reserved(record) or record in self.written or record in self.records.written

    def is_supplied(self, record: str) -> bool:
        """Returns whether a record is known to be an answer or a result from outside."""
        if keys.is_reserved(record) or record not in self.written:
            return False
        return self.written[record].token is None and record not in copied_from_pass(self.records)


def _value_key(call: Call) -> str | None:
    """Returns the key of the record that ends a call with a value. Most waits have none."""
    match call.work:
        case Step() | Transaction() | Watch() | Patch() | Mark():
            return call.key
        case Clock():
            return keys.CLOCK + call.key
        case Read():
            return keys.READ + call.key
        case _:
            return None


def _earlier(one: Placed | None, other: Placed | None) -> Placed | None:
    if one is None or other is None:
        return one or other
    return one if one.position < other.position else other
