"""The recorded order of parallel calls: its format, and the position of one pass in it.

The order is a list of events. The records `life:order:1`, `life:order:2` and so on each hold some
changes to that list:

    {"order": ["quote", {"event": "cancelled", "call": "timer"}], "waiting": ["approval"]}

A name alone appends the return of that call. `{"event": ..., "call": ...}` appends any event, or
inserts it if it has an `at`. `{"skip": 3}` removes the event at that index. `waiting` names calls
that were open, so that a later pass can tell them from calls that a new version of the code has
added. `added` names calls that were open while older events were still to be replayed: such a call
follows the events of this record and of later ones, and may precede the others. `ticks` has the
form for many timers at once.

A record whose `waiting` is `None` is no part of the order: see `OrderLog.bar_old_workers`.
"""

from __future__ import annotations

import asyncio
import contextvars
from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Generic, Literal, NamedTuple, TypeAlias, cast, get_args

from durable_core import keys
from durable_core._engine.records import Records
from durable_core.contract import E_contra
from durable_core.errors import NotParsed, shortened
from durable_core.history._ticks import StoredTicks, Ticks, names_of

Kind: TypeAlias = Literal["returned", "cancelled", "began", "interrupted", "fired"]
_KINDS = get_args(Kind)
_ENDS = ("returned", "cancelled", "interrupted")
_BAR: dict[str, object] = {"order": [], "waiting": None}


class Event(NamedTuple):
    """Something that happened between a call and the workflow.

    Two kinds are the engine's to time: the call `returned` (or raised), or it was `cancelled` and
    raised `CancelledError`. With the other two the workflow moved because of something outside the
    run, such as a timer of asyncio: the call `began`, or it was `interrupted` by a request to
    cancel it. With `fired`, the key is the name of a timer of the event loop.
    """

    kind: Kind
    key: str


@dataclass(slots=True)
class Entry:
    """An event in the order.

    `is_inline` says that it happened without a release [RUN-ORDER-OLD], and `turns` how many turns
    of the event loop such a cancellation took. `timer` is the asyncio timeout that interrupted the
    call, counted from the outermost one; only histories without `fired` have that. `origin` is the
    second name of a timer that fired. `has_all_noted` says that the order names every call that
    was open at an inline return. `change` is the number of the change with which this pass added
    it. `newest_note` is the number of the newest record with this entry or one behind it, as far as
    the history has `added` calls.
    """

    event: Event
    is_inline: bool = False
    timer: int | None = None
    turns: int = 0
    origin: str | None = None
    has_all_noted: bool = False
    change: int = 0
    newest_note: int = 0
    has_happened: bool = False  # ahead of its turn


_PAST_TICK = Entry(Event("fired", ""))  # stands for any that has happened: there may be millions


class OrderLog(Generic[E_contra]):
    """The order as earlier passes recorded it, and what this pass adds.

    `known` are the calls that it names, `unnoted` those that have overlapped with others and are
    not among them yet, and `skipped` those that this pass gave up waiting for. `added` are the
    known calls that it has only named as added, each with the number of that record.
    """

    def __init__(self, records: Records[E_contra]) -> None:
        self._records = records
        self._entries: list[Entry] = []
        self._position = 0
        self._pending: dict[Event, int] = {}  # how often each event is still to come
        self._inline: set[Event] = set()  # those loaded ones that pass before their call asks
        self._notes = 0  # how many records there are
        self._is_barred = False  # whether one of them is the bar to old workers
        self._wants_bar = False
        self._unsent: list[object] = []
        self._changes = 0  # how many this pass has made
        self.required: int = 0  # how many of them have to be recorded before the next effect
        self.saved: int = 0
        self._wanted = 0  # how many the writer has to record; a loop that polls keeps adding more
        self._writer: asyncio.Task[None] | None = None
        self._context = contextvars.copy_context()  # the writer is no branch of the workflow
        self.unnoted: dict[str, None] = {}
        self.known: set[str] = set()
        self.added: dict[str, int] = {}
        self.skipped: list[str] = []
        self.ends_sleeps: bool = True
        if f"{keys.ORDER}1" in records:
            self._load()

    @property
    def exists(self) -> bool:
        """Whether the history has an order."""
        return self._notes > (1 if self._is_barred else 0)

    @property
    def head(self) -> Entry | None:
        """What has to happen next."""
        while self._position < len(self._entries):
            if not (entry := self._entries[self._position]).has_happened:
                return entry
            self._position += 1
        return None

    @property
    def is_replaying(self) -> bool:
        """Whether something that an earlier pass recorded is still to happen."""
        return bool(self._pending) and (head := self.head) is not None and not head.change

    def is_past(self, note: int) -> bool:
        """Returns whether all events have happened that a record and the later ones have added."""
        return (head := self.head) is None or head.newest_note < note

    def expects(self, event: Event) -> bool:
        """Returns whether an event is still to come."""
        return event in self._pending

    def has_ended_sleep(self, key: str) -> bool:
        """Returns whether an earlier pass saw a sleep end.

        It is over then, whatever the clock says.
        """
        event = Event("returned", key)
        return self.ends_sleeps and (event in self._pending or event in self._inline)

    def find(self, event: Event) -> Entry | None:
        """Returns the next occurrence of an event, if it is still to come."""
        return self._entries[self._index_of(event)] if event in self._pending else None

    def _index_of(self, event: Event) -> int:
        index = self._position
        while self._entries[index].event != event or self._entries[index].has_happened:
            index += 1
        return index

    # Changes

    def advance(self) -> None:
        """Notes that the head has happened."""
        entry = self._entries[self._position]
        if entry.event.kind == "fired":
            self._entries[self._position] = _PAST_TICK
        self._position += 1
        self._forget(entry.event)
        self.required = max(self.required, entry.change)

    def repeat_inline_cancellation(self, event: Event) -> bool:
        """Notes a cancellation if it is among the next inline ones, and returns whether it is.

        Their order is not kept: a `TaskGroup` cancels its tasks in the order of a set.
        """
        for index in range(self._position, len(self._entries)):
            entry = self._entries[index]
            if not entry.is_inline or entry.event.kind != "cancelled":
                break
            if entry.event == event and not entry.has_happened:
                entry.has_happened = True
                self._forget(event)
                return True
        return False

    def book(self, event: Event) -> None:
        """Gives an event that is about to happen the last position."""
        self._add(Entry(event), len(self._entries))

    def put_first(self, event: Event) -> None:
        """Makes an event the next one to happen."""
        self._add(Entry(event), self._position)

    def insert(self, entry: Entry) -> None:
        """Notes that something happens now, ahead of all that is still to come."""
        self._add(entry, self._position)
        self.advance()

    def skip(self, event: Event) -> None:
        """Removes the next occurrence of an event, because it will not happen."""
        self._remove(self._index_of(event))
        self._forget(event)

    def retract(self, event: Event) -> None:
        """Removes the last occurrence of a past event, which a later pass is not to repeat."""
        for index in reversed(range(self._position)):
            if self._entries[index].event == event:
                self._position -= 1
                return self._remove(index)

    def require_open_calls(self) -> None:
        """Makes the next `save` record the calls that are open, if no record names them yet."""
        if self._has_calls_to_note:
            self._changes += 1
            self.required = self._changes

    def require_existence(self) -> None:
        """Makes the next `save` write a record, even an empty one, if the history has none."""
        if not self.exists and not self.required:
            self._changes += 1
            self.required = self._changes

    @property
    def _has_calls_to_note(self) -> bool:
        # Not during the replay: they are new, and the next pass has to take them for new too.
        return bool(self.unnoted or self.added) and not self.is_replaying

    def _add(self, entry: Entry, index: int) -> None:
        self._changes += 1
        entry.change = self._changes
        if entry.event.kind == "fired" and entry.origin is None:
            self._ticks_before(index).add(entry.event.key)
        else:
            self._unsent.append(_written(entry, None if index == len(self._entries) else index))
        if index < len(self._entries):
            entry.newest_note = self._entries[index].newest_note
        self._entries.insert(index, entry)
        self._pending[entry.event] = self._pending.get(entry.event, 0) + 1
        if entry.event.kind != "fired":
            self.known.add(entry.event.key)
        if entry.event.kind in _ENDS:
            self.unnoted.pop(entry.event.key, None)
            self.added.pop(entry.event.key, None)

    def _ticks_before(self, index: int) -> Ticks:
        """Returns the change that a timer at an index of the order joins. [RUN-ORDER-TICKS]"""
        last = self._unsent[-1] if self._unsent else None
        if not isinstance(last, Ticks) or not last.ends_at(index):
            last = Ticks(index, is_appended=index == len(self._entries))
            self._unsent.append(last)
        return last

    def _remove(self, index: int) -> None:
        del self._entries[index]
        self._unsent.append({"skip": index})
        self._changes += 1
        self.required = self._changes

    def _forget(self, event: Event) -> None:
        if (left := self._pending.pop(event) - 1) > 0:
            self._pending[event] = left

    # The store

    async def save(self) -> None:
        """Returns once all that has happened is recorded.

        Branches that ask at the same time share one write.
        """
        required = self.required
        while self.saved < required:
            await asyncio.shield(self._writing(required))

    async def bar_old_workers(self) -> None:
        """Returns once a worker of version 0.2 cannot run the workflow.

        This precedes a record that such a worker would misread, and so take another path. It loads
        the order before it calls the workflow function, and fails at `"waiting": None`.
        """
        self._wants_bar = True
        while not self._is_barred:
            await asyncio.shield(self._writing(self.saved))

    def save_soon(self) -> None:
        """Starts to record the changes, without waiting for that."""
        _ = self._writing(self._changes)

    def _writing(self, changes: int) -> asyncio.Task[None]:
        """Returns the task that records at least so many changes, started if needed.

        One that has failed stays: nothing may follow a gap.
        """
        self._wanted = max(self._wanted, changes)
        writer = self._writer
        if writer is None or _has_succeeded(writer):
            writer = self._writer = asyncio.Task(self._write(), context=self._context)
        return writer

    def stop_saving(self) -> asyncio.Task[None] | None:
        """Cancels the write that is in flight, and returns its task."""
        writer, self._writer = self._writer, None
        if writer is not None:
            writer.cancel()
            writer.add_done_callback(lambda ended: ended.cancelled() or ended.exception())
        return writer

    async def _write(self) -> None:
        if self._wants_bar and not self._is_barred:
            await self._records.note(f"{keys.ORDER}{self._notes + 1}", _BAR)
            self._notes += 1
            self._is_barred = True
        while self.saved < self._wanted:
            changes = self._changes
            order = [one.as_change() if isinstance(one, Ticks) else one for one in self._unsent]
            note = {"order": order, **self._take_open_calls()}
            self._unsent = []
            await self._records.note(f"{keys.ORDER}{self._notes + 1}", note)
            self._notes += 1
            self.saved = changes

    def _take_open_calls(self) -> dict[str, list[str]]:
        """Returns what the next record has to say about the calls that are open."""
        named: dict[str, list[str]] = {}
        if self._has_calls_to_note:
            named["waiting"] = [*self.added, *self.unnoted]
            self.added.clear()
        elif self.unnoted:
            named["added"] = list(self.unnoted)
            self.added.update(dict.fromkeys(self.unnoted, self._notes + 1))
        self.known.update(self.unnoted)
        self.unnoted.clear()
        return named

    def _load(self) -> None:
        while (key := f"{keys.ORDER}{self._notes + 1}") in self._records:
            self._notes += 1
            stored = self._records.loaded[key]  # only read, so it needs no copy
            try:
                # as `_write` made it, or this fails
                note = cast("Mapping[str, Iterable[object]]", stored)
                if stored == _BAR:
                    self._is_barred = True
                    continue
                self._apply_note(note)
            except (LookupError, TypeError, AttributeError, ValueError):
                workflow = self._records.claim.holder.workflow
                raise NotParsed(
                    workflow, key, shortened(stored), "it is not a valid record of the call order"
                ) from None
        self._pending = dict(Counter(entry.event for entry in self._entries))
        self._inline = {entry.event for entry in self._entries if entry.is_inline}
        if self.added:
            newest = 0
            for entry in reversed(self._entries):
                entry.newest_note = newest = max(newest, entry.newest_note)

    def _apply_note(self, note: Mapping[str, Iterable[object]]) -> None:
        for key in map(str, note.get("added", ())):
            self.known.add(key)
            self.added[key] = self._notes
        for change in note["order"]:
            self._apply(change)
        for key in map(str, note.get("waiting", ())):
            self.known.add(key)
            self.added.pop(key, None)

    def _apply(self, change: object) -> None:
        index = len(self._entries)
        match change:
            case str(key):
                entry = Entry(Event("returned", key))
            case {"skip": int(skipped)}:
                del self._entries[skipped]
                return
            case {"event": str(kind), "call": str(key)} if kind in _KINDS:
                rest = cast("Mapping[str, int]", change)
                entry = Entry(
                    Event(cast("Kind", kind), key),  # it is one of `_KINDS`
                    bool(rest.get("inline")),
                    rest.get("timer"),
                    rest.get("turns", 0),
                    str(rest["origin"]) if "origin" in rest else None,
                    bool(rest.get("noted")),
                )
                index = rest.get("at", index)
            case {"ticks": list(), "count": int()}:
                self._apply_ticks(cast("StoredTicks", change))  # as `Ticks` made it
                return
            case _:
                raise TypeError
        self._entries.insert(index, entry)
        if entry.event.kind != "fired":
            self.known.add(entry.event.key)
        if self.added:
            entry.newest_note = self._notes
            if entry.event.kind in _ENDS:
                self.added.pop(entry.event.key, None)

    def _apply_ticks(self, change: StoredTicks) -> None:
        index = change.get("at", len(self._entries))
        self._entries[index:index] = [
            Entry(Event("fired", name), newest_note=self._notes) for name in names_of(change)
        ]


def _has_succeeded(task: asyncio.Task[None]) -> bool:
    return task.done() and not task.cancelled() and task.exception() is None


def _written(entry: Entry, index: int | None) -> object:
    """Returns the stored form of an entry that is inserted at an index, or appended."""
    details = {
        "inline": entry.is_inline or None,
        "timer": entry.timer,
        "turns": entry.turns or None,
        "origin": entry.origin,
        "noted": entry.has_all_noted or None,
        "at": index,
    }
    given = {name: value for name, value in details.items() if value is not None}
    if entry.event.kind == "returned" and not given:
        return entry.event.key
    return {"event": entry.event.kind, "call": entry.event.key, **given}
