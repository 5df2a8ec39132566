"""One pass's position in the recorded order of parallel calls, and the pass's additions.

`durable_flow.runtime.history._order` has the format.
"""

import asyncio
import contextvars
from collections.abc import Iterator, Mapping
from datetime import datetime

from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime.history._order import (
    ENDS,
    Entry,
    Event,
    StoredOrder,
    insertion,
    open_before,
    order_key,
    removal,
)
from durable_flow.runtime.history._ticks import Ticks

# Replaces the entry of each timer that has fired, to save memory: there may be millions.
_PAST_TICK = Entry(Event("fired", ""))


class OrderLog:
    """The order as recorded by earlier passes, and this pass's additions.

    Attributes:
        known: The calls that the order names, with a position or as open.
        to_name: The calls that have overlapped with others, and that the next record has to name.
        added: The known calls that the order has only named as added, each with the number of that
            record.
        skipped: The calls that this pass gave up waiting for.
        skipped_before: The calls that earlier passes gave up waiting for.
        deadlines: The recorded deadlines of the timers that this pass has yet to set, by name.
        repeats: As in `StoredOrder`.
    """

    def __init__(self, records: Records, *, ends_sleeps: bool) -> None:
        self._records = records
        stored = StoredOrder(records.workflow, records.loaded)
        self._entries = stored.entries
        self._position = 0
        self._pending: dict[Event, int] = {}  # how often each event is still to come
        for entry in stored.entries:
            self._pending[entry.event] = self._pending.get(entry.event, 0) + 1
        # The loaded inline events. The replay may move past one before its call asks about it.
        self._inline = {entry.event for entry in stored.entries if entry.is_inline}
        self._marker_count = stored.marker_count  # the highest number that an order record has used
        self._offset = stored.offset
        self._has_bar = stored.has_bar
        self._unsent: list[object] = []
        self._changes = 0  # how many changes this pass has made to the order
        # How many changes must be recorded before the next step function runs.
        self.required: int = 0
        self.saved: int = 0
        # How many changes the writer task has to record. It must not chase `_changes`, which a
        # polling loop keeps raising.
        self._wanted = 0
        self._writer: asyncio.Task[None] | None = None
        # So that the writer task does not count as a branch of the workflow.
        self._context = contextvars.copy_context()
        self.to_name: dict[str, None] = {}
        self.known: set[str] = stored.known
        self.added: dict[str, int] = stored.added
        self.skipped: list[str] = []
        self.skipped_before: set[str] = stored.skipped
        self.deadlines: dict[str, datetime] = stored.deadlines
        self.repeats = stored.repeats
        self._unsent_deadlines: dict[str, str | None] = {}
        self._ends_sleeps = ends_sleeps  # whether `has_ended_sleep` applies; some tools turn it off

    @property
    def exists(self) -> bool:
        """Whether the history has an order."""
        return self._marker_count - self._offset > (1 if self._has_bar else 0)

    @property
    def head(self) -> Entry | None:
        """The next event that has yet to happen, or `None` at the end of the order."""
        while self._position < len(self._entries):
            if not (entry := self._entries[self._position]).has_happened:
                return entry
            self._position += 1
        return None

    @property
    def is_replaying(self) -> bool:
        """Whether something that an earlier pass recorded is still to happen."""
        return bool(self._pending) and (head := self.head) is not None and not head.change

    def upcoming(self) -> Iterator[Event]:
        """Yields the events from the head on."""
        return (self._entries[index].event for index in range(self._position, len(self._entries)))

    def is_past(self, marker: int) -> bool:
        """Returns whether all events from order record `marker` and later ones have happened."""
        return (head := self.head) is None or head.newest_marker < marker

    def expects(self, event: Event) -> bool:
        """Returns whether an event is still to come."""
        return event in self._pending

    def name_in_next_record(self, key: str) -> None:
        """Has the next record name a call that has overlapped with others."""
        self.to_name[key] = None

    def add_skipped(self, key: str) -> None:
        """Adds a call that this pass gives up waiting for."""
        self.skipped.append(key)

    def take_deadline(self, name: str) -> datetime | None:
        """Removes and returns the recorded deadline of a timer, if there is one."""
        return self.deadlines.pop(name, None)

    def cancelled_with(self, event: Event) -> list[Event]:
        """Returns the coming cancellations of calls that are known to be open at an event."""
        calls = open_before(self._records.loaded, event)
        return [end for key in calls if self.expects(end := Event("cancelled", key))]

    def has_ended_sleep(self, key: str) -> bool:
        """Returns whether an earlier pass saw a sleep end.

        The sleep is over then, whatever the clock says.

        `Waits._wait_for_deadline` shows an example. An inline end counts too, although the replay
        has moved past it by the time that the sleep asks.
        Test: `test_a_sleep_that_returned_inline_does_so_again_when_the_clock_goes_back`.
        """
        event = Event("returned", key)
        return self._ends_sleeps and (event in self._pending or event in self._inline)

    def find(self, event: Event) -> Entry | None:
        """Returns the next occurrence of an event, if it is still to come."""
        return self._entries[self._index_of(event)] if event in self._pending else None

    def _index_of(self, event: Event) -> int:
        index = self._position
        while self._entries[index].event != event or self._entries[index].has_happened:
            index += 1
        return index

    # Changing the order

    def advance(self) -> None:
        """Moves past the next event, which has happened."""
        entry = self._entries[self._position]
        if entry.event.kind == "fired":
            self._entries[self._position] = _PAST_TICK
        self._position += 1
        self._forget(entry.event)
        self.required = max(self.required, entry.change)

    def repeat_inline_cancellation(self, event: Event) -> bool:
        """Marks a cancellation as replayed, if it is one of the inline ones next in the order.

        Returns whether it is.

        The cancellations may have any order: stored histories have that of a `TaskGroup`'s set.

            await asyncio.gather(race("loser", "a"), race("b", "c"))  # no order; "loser" is open

        Each race cancels its loser. The end of "loser" was inline, so a replay has to pass the end
        at once, while the other branch keeps the pass from being quiet.
        Test: `test_a_loser_that_ended_inline_does_so_again_before_the_race_of_another_branch`.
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
        """Appends an event that is about to happen to the end of the order."""
        self._add(Entry(event), len(self._entries))

    def put_first(self, event: Event) -> None:
        """Makes an event the next one to happen."""
        self._add(Entry(event), self._position)

    def insert(self, entry: Entry) -> None:
        """Inserts an event that is happening now at the current position, and moves past it."""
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

    def set_deadline(self, timer: str, due: datetime | None) -> None:
        """Makes the next `save` record the deadline of a timer, or that it has none any more."""
        self._unsent_deadlines[timer] = None if due is None else due.isoformat()
        self._require_change()

    def end_repeats(self, repeats: Mapping[str, int]) -> None:
        """Has the next `save` record the counts of repeated waits. [RUN-AWAIT-REPEATED]"""
        self.repeats = repeats
        self._unsent.append({"repeats": repeats})
        self._require_change()

    def require_open_calls(self) -> None:
        """Makes the next `save` record the calls that are open, if no record names them yet."""
        if self._has_calls_to_note:
            self._require_change()

    def require_existence(self) -> None:
        """Makes the next `save` write a record, even an empty one, if the history has none."""
        if not self.exists and not self.required:
            self._require_change()

    @property
    def _has_calls_to_note(self) -> bool:
        # Calls that open during a replay are new in the code. They must stay listed as "added", not
        # as "waiting", so that the next pass knows that.
        return bool(self.to_name or self.added) and not self.is_replaying

    def _require_change(self) -> None:
        """Counts a change that the next `save` has to record."""
        self._changes += 1
        self.required = self._changes

    def _add(self, entry: Entry, index: int) -> None:
        self._changes += 1
        entry.change = self._changes
        if entry.event.kind == "fired" and entry.origin is None:
            self._ticks_before(index).add(entry.event.key)
        else:
            self._unsent.append(insertion(entry, None if index == len(self._entries) else index))
        if index < len(self._entries):
            entry.newest_marker = self._entries[index].newest_marker
        self._entries.insert(index, entry)
        self._pending[entry.event] = self._pending.get(entry.event, 0) + 1
        if entry.event.kind != "fired":
            self.known.add(entry.event.key)
        if entry.event.kind in ENDS:
            self.to_name.pop(entry.event.key, None)
            self.added.pop(entry.event.key, None)

    def _ticks_before(self, index: int) -> Ticks:
        """Returns the `Ticks` that packs a timer at `index` with those just before it.

        Clauses: [RUN-ORDER-TICKS]

            while not export.done():  # a task that runs a step
                await asyncio.sleep(0.01)

        A change for each of these timers would make the record grow with the length of the step.
        Test: `test_a_loop_that_polls_leaves_a_small_record_and_counts_the_same`.
        """
        last = self._unsent[-1] if self._unsent else None
        if not isinstance(last, Ticks) or not last.ends_at(index):
            last = Ticks(index, is_appended=index == len(self._entries))
            self._unsent.append(last)
        return last

    def _remove(self, index: int) -> None:
        del self._entries[index]
        self._unsent.append(removal(index))
        self._require_change()

    def _forget(self, event: Event) -> None:
        if (left := self._pending.pop(event) - 1) > 0:
            self._pending[event] = left

    # Writing to the store

    async def save(self) -> None:
        """Returns once all that has happened is recorded.

        Branches that ask at the same time share one write.
        """
        required = self.required
        while self.saved < required:
            await asyncio.shield(self._writing(required))

    def save_soon(self) -> None:
        """Starts to record the changes, without waiting."""
        _ = self._writing(self._changes)

    def _writing(self, changes: int) -> asyncio.Task[None]:
        """Returns the task that records at least so many changes, started if needed.

        A task that has failed is not replaced, because a later record would leave a gap in the
        order.
        """
        self._wanted = max(self._wanted, changes)
        writer = self._writer
        if writer is None or _has_succeeded(writer):
            writer = self._writer = asyncio.Task(self._write(), context=self._context)
        return writer

    def stop_saving(self) -> asyncio.Task[None] | None:
        """Cancels the write that is in flight, and returns the task."""
        writer, self._writer = self._writer, None
        if writer is not None:
            writer.cancel()
            writer.add_done_callback(lambda ended: ended.cancelled() or ended.exception())
        return writer

    async def _write(self) -> None:
        while self.saved < self._wanted:
            changes = self._changes
            order = [one.as_change() if isinstance(one, Ticks) else one for one in self._unsent]
            marker: dict[str, object] = {"order": order, **self._take_open_calls()}
            if self._unsent_deadlines:
                marker["deadlines"], self._unsent_deadlines = self._unsent_deadlines, {}
            self._unsent = []
            await self._records.note(order_key(self._marker_count + 1), marker)
            self._marker_count += 1
            self.saved = changes

    def _take_open_calls(self) -> dict[str, list[str]]:
        """Returns the fields that list the open calls in the next order record."""
        named: dict[str, list[str]] = {}
        if self._has_calls_to_note:
            named["waiting"] = [*self.added, *self.to_name]
            self.added.clear()
        elif self.to_name:
            named["added"] = list(self.to_name)
            self.added.update(dict.fromkeys(self.to_name, self._marker_count + 1))
        self.known.update(self.to_name)
        self.to_name.clear()
        return named


def _has_succeeded(task: asyncio.Task[None]) -> bool:
    return task.done() and not task.cancelled() and task.exception() is None
