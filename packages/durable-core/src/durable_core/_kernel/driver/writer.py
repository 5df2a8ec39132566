"""`Writer`: writes the records and events of a pass, and keeps its journal in the store's order.

An event is *deferred* if no write can overtake it: the workflow sees it at once, and the store gets
it before the next record, and before anything with an effect begins. So a crash can lose only
events from which nothing has followed, and a workflow that finishes need not write its last ones.
"""

import asyncio
import traceback
from asyncio.tasks import sleep
from collections.abc import Awaitable, Callable, Collection, Iterable, Sequence
from datetime import timedelta
from functools import partial
from itertools import takewhile
from typing import TypeAlias

from durable_core import keys
from durable_core._failure_report import message_of
from durable_core._kernel.calls import Call
from durable_core._kernel.driver.activities import Activities
from durable_core._kernel.journal import Journal, Trace
from durable_core._kernel.machine.open_calls import OpenCalls
from durable_core._operations.details import store_details
from durable_core._records.caught import with_short_errors
from durable_core._records.exception_form import form_of_exception
from durable_core.contract import T
from durable_core.errors import Fenced, NotEncodable, TooLarge
from durable_core.history import _engine_events as events
from durable_core.history._engine_events import EVENTS, Event
from durable_core.history._engine_mark import has_later_engines_mark, next_mark
from durable_core.history._records import count_numbered
from durable_core.history._retries import Caught

_OUTAGE_PAUSE = 0.5  # seconds, since a closed store refuses at once
_MOST_DEFERRED = 500  # events in one record
_TRACE_FRAMES = 5  # that the record of an exception keeps

WorkersPolicy: TypeAlias = Callable[[int, BaseException], timedelta | None]
"""Returns when the worker retries after so many failures in a row, or `None` if it does not."""


class Writer:
    """Writes for one pass. The parts of the driver reach the journal and the activities through it.

    Attributes:
        calls: Those of the latest replay. The order of records matters only if there are several.
        waiting: The keys of the calls that have had to wait for an attempt, or at a gate.
    """

    def __init__(self, journal: Journal, policy: WorkersPolicy) -> None:
        self.journal = journal
        self.records = journal.records
        self.activities = journal.at_work = Activities()
        self.calls = OpenCalls(journal.workflow)
        self.waiting: set[str] = set()
        self._policy = policy
        self._is_marked = has_later_engines_mark(self.records)
        self._last_events = count_numbered(self.records, EVENTS)
        self._queue: dict[str, object] = {}
        self._deferred: list[Event] = []  # for the record after the queue
        self._unplaced = 0  # writes in flight
        self._writes = 0
        self._taken = 0  # of the records that a refresh has found
        self._flushing = asyncio.Lock()
        self._reading = asyncio.Lock()

    # Reading

    def begin_turn(self) -> None:
        """Notes that the records have begun anew to list what a refresh finds."""
        self._taken = 0

    def take_news(self) -> None:
        """Adds what any refresh has found to the journal."""
        found = self.records.refreshed
        while self._taken < len(found):
            self.journal.add(found[self._taken])
            self._taken += 1

    async def refresh(self, until: str | None = None) -> None:
        """Reads the new records, unless another read has meanwhile placed `until`."""
        async with self._reading:
            if until not in self.journal.positions:
                await self.records.refresh()
                self.take_news()

    async def look(self) -> None:
        """Learns all that has happened by now, also that the workflow's deadline has passed.

            await asyncio.gather(run.step("pay", pay), run.sleep("nap", MINUTE))

        A request gives up after one lease, which would end the pass and interrupt `pay`. So in an
        outage this goes on asking for as long as a step runs.
        """
        records = self.records
        while True:
            now = records.claim.now()
            try:
                await self.refresh()
                if records.is_overdue and keys.CANCEL not in records:
                    await records.cancel_for_deadline()
                    self.journal.add(keys.CANCEL)
                break
            except Fenced as lost:
                if lost.reason is None or not self.activities:
                    raise
            await sleep(_OUTAGE_PAUSE)
        self.journal.known_until = max(self.journal.known_until, now)

    async def load_written(self) -> None:
        """Learns when and by whom the records were written."""
        records = self.records
        read = partial(records.checkpointer.history, records.workflow)
        written = await records.claim.insist(None, read)
        if not all(key in written for key in records.loaded):  # it was deleted, or set back
            raise Fenced(records.workflow, records.claim.holder.token)
        self.journal.written = written

    async def learn_writers(self, traces: Iterable[Trace]) -> None:
        """Makes sure that the journal can tell which of some records are supplied."""
        if not all(self.journal.knows_writer(trace.record) for trace in traces):
            await self.load_written()

    # Events

    @property
    def _may_defer(self) -> bool:
        return not self._unplaced and not self._may_get_result

    @property
    def _may_get_result(self) -> bool:
        """Whether an operator may supply the result of a waiting step that has a rival."""
        if not self.waiting or len(self.calls) < 2:
            return False
        ended = list(takewhile(lambda key: not self.calls.get(key), self.waiting))
        self.waiting.difference_update(ended)
        return bool(self.waiting)

    async def add(self, *new: Event) -> None:
        """Records events, which are in the journal when this returns."""
        if self._may_defer:
            for event in new:
                self._deferred.append(event)
                self.journal.add_event(event, EVENTS)
            if len(self._deferred) >= _MOST_DEFERRED:
                self._close_deferred()
            return
        self._close_deferred()
        await self.place(self.flush, self._queue_events(new))

    async def add_raised(self, call: Call, error: Exception) -> None:
        """Ends a call with an exception, and with the worker's backoff if nothing catches it."""
        records = self.records
        attempt = self.journal.attempt_of(call)
        again_in = self._policy(attempt, error)
        form = form_of_exception(
            error, partial(store_details, records.checkpointer, records.workflow)
        )
        trace = "".join(traceback.format_tb(error.__traceback__, limit=-_TRACE_FRAMES))
        caught = Caught(type(error).__name__, message_of(error), form, keys.storable(trace))
        self.journal.originals[call.name] = error
        await self.add(events.Raised(call.name, caught, again_in, attempt))

    async def add_too_large(self, call: Call, refused: TooLarge) -> None:
        """Records a refused result as the failure of its step, which must not run again."""
        self.journal.originals[call.name] = refused
        write = partial(self.records.record_too_large, call.key, refused)
        await self.place(write, keys.FAILED + call.key)

    def _queue_events(self, new: Sequence[Event]) -> str:
        self._last_events += 1
        key = events.events_key(self._last_events)
        self._queue[key] = events.events_record(new)
        return key

    def _close_deferred(self) -> None:
        """Makes a record of the deferred events, to which no further one can be added."""
        if self._deferred:
            self.journal.expect(self._queue_events(self._deferred))
            self._deferred = []

    async def withdraw_at_end(self, calls: Collection[str]) -> None:
        """Withdraws endings as the pass ends. If the store has none of them, it writes nothing."""
        kinds = (events.Raised, events.Unknown, events.WasInterrupted)
        deferred = [event.call for event in self._deferred if isinstance(event, kinds)]
        if len(deferred) == len(self._deferred) and set(deferred) == set(calls):
            self._deferred = []
        else:
            await self.add(events.Void(tuple(calls)))

    # Records

    async def add_empty_read(self, key: str) -> None:
        """Records a read that has found nothing, as late as possible. [RUN-RECEIVE-NONE]

        After `cancel` it may have passed a message over, for which the pass would repeat forever.
        """
        if self._may_defer and keys.CANCEL not in self.records:
            self.note_later(key, None)
            self.journal.add(key)
        else:
            await self.record(key, None)

    @property
    def has_unrecorded_reads(self) -> bool:
        """Whether such a read is deferred."""
        return any(key.startswith(keys.READ) for key in self._queue)

    def note_later(self, key: str, value: object) -> None:
        """Has the next flush write a record."""
        self._close_deferred()
        self._queue.setdefault(key, value)

    async def record(self, key: str, value: object, took: timedelta | None = None) -> None:
        await self.place(partial(self.records.record, key, value, took), key)

    async def flush(self) -> None:
        """Writes what is deferred."""
        if self._queue or self._deferred:
            await self._write_queue()

    @property
    def _lacks_mark(self) -> bool:
        """Whether a translation would misread the next record, if it took it for the old engine's.

        The workflow cannot see in which order the calls of one batch end.
        """
        if self._is_marked:
            return False
        if self.journal.boundary or len(self.calls) < 2:
            return self.journal.boundary > 0
        return len({call.batch or call for call in self.calls if not call.is_timer}) > 1

    async def prepare(self) -> None:
        """Writes what has to precede a record of a call, or its effect."""
        if self._lacks_mark or self._queue or self._deferred:
            await self._write_queue()

    async def _write_queue(self) -> None:
        """A record leaves the queue only once it is stored, since this task may be cancelled."""
        async with self._flushing:
            self._close_deferred()
            has_events = any(key.startswith(EVENTS) for key in self._queue)
            if self._lacks_mark or (has_events and not self._is_marked):
                boundary = self.journal.boundary or len(self.records.loaded)
                key, mark = next_mark(self.records, events.ENGINE, boundary)
                self._queue = {key: mark, **self._queue}
                self._is_marked = True
            queued = dict(self._queue)
            may_share_commit = len(queued) > 1 and not self.has_unrecorded_reads
            is_written = may_share_commit and await self.records.note_together(queued)
            for key, value in queued.items():
                if not is_written:
                    await self._write(key, value)
                del self._queue[key]

    async def _write(self, key: str, value: object) -> None:
        write = self.records.record if key.startswith(keys.READ) else self.records.note
        try:
            await write(key, value)
        except NotEncodable:  # an exception is too large, or the codec refuses an attribute
            if not key.startswith(EVENTS):
                raise
            await write(key, with_short_errors(value))

    async def place(self, write: Callable[[], Awaitable[T]], *candidates: str) -> T:
        """Makes a write of one of some keys, and gives that record its position.

            await asyncio.wait([transfer, timeout], return_when=FIRST_COMPLETED)

        The replies to two writes may come in any order, and one may be lost although its write has
        committed. So only a write that has had no rival is placed without asking the store.
        """
        was_alone = self._may_defer
        self._unplaced += 1
        self._writes += 1
        number = self._writes
        try:
            await self.prepare()
            result = await write()
        except (Exception, asyncio.CancelledError):
            await self.refresh()  # if this fails too, the write stays unplaced
            self._unplaced -= 1
            raise
        is_alone = was_alone and number == self._writes and not self._may_get_result
        for key in filter(self.records.__contains__, candidates):
            if is_alone:
                self.journal.add(key)
                continue
            await self.refresh(until=key)
            if key not in self.journal.positions:  # a failover has lost it
                raise Fenced(self.journal.workflow, self.records.claim.holder.token, key)
        self._unplaced -= 1
        return result
