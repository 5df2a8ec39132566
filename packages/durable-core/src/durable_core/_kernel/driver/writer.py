"""`Writer`: writes the records and events of a pass, and keeps its journal in the store's order.

An event is *deferred* if no write can overtake it: the workflow sees it at once, and the store gets
it before the next record, and before anything with an effect begins. So a crash can lose only
events from which nothing has followed, and a workflow that finishes need not write its last ones.
"""

import asyncio
import traceback
from asyncio.tasks import sleep
from collections import deque
from collections.abc import AsyncGenerator, Callable, Collection, Sequence
from contextlib import asynccontextmanager
from datetime import timedelta
from functools import partial
from typing import NamedTuple, Protocol, TypeAlias

from durable_core import keys
from durable_core._failure_report import message_of
from durable_core._kernel.calls import Call
from durable_core._kernel.journal import Journal
from durable_core._operations.details import store_details
from durable_core._records.caught import with_short_errors
from durable_core._records.exception_form import form_of_exception
from durable_core.errors import Fenced, NotEncodable
from durable_core.history._engine_events import (
    ENGINE,
    EVENTS,
    Event,
    Raised,
    Unknown,
    Void,
    WasInterrupted,
    events_key,
    events_record,
)
from durable_core.history._engine_mark import has_later_engines_mark, next_mark
from durable_core.history._records import count_numbered
from durable_core.history._retries import Caught

_OUTAGE_PAUSE = 0.5  # seconds, since a closed store refuses at once
_MOST_DEFERRED = 500  # events in one record
_TRACE_FRAMES = 5  # that the record of an exception keeps

WorkersPolicy: TypeAlias = Callable[[int, BaseException], timedelta | None]
"""Returns when the worker retries after so many failures in a row, or `None` if it does not."""


class Rivals(Protocol):
    """What decides whether the order of two records matters."""

    @property
    def has_parallel_calls(self) -> bool:
        """Whether several calls are open, so that a replay without the mark might differ."""
        ...

    @property
    def has_running_steps(self) -> bool:
        """Whether the end of the pass would interrupt a step."""
        ...

    @property
    def may_get_result(self) -> bool:
        """Whether a step waits for its next attempt, so that an operator may supply its result."""
        ...


class _Record(NamedTuple):
    key: str
    value: object


class Writer:
    """Writes for one pass."""

    def __init__(self, journal: Journal, rivals: Rivals, policy: WorkersPolicy) -> None:
        self._journal = journal
        self._records = journal.records
        self._rivals = rivals
        self._policy = policy
        self._is_marked = has_later_engines_mark(self._records)
        self._last_events = count_numbered(self._records, EVENTS)
        self._queue: deque[_Record] = deque()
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
        found = self._records.refreshed
        while self._taken < len(found):
            self._journal.add(found[self._taken])
            self._taken += 1

    async def refresh(self, until: str | None = None) -> None:
        """Reads the new records, unless another read has meanwhile placed `until`."""
        async with self._reading:
            if until not in self._journal.positions:
                await self._records.refresh()
                self.take_news()

    async def look(self) -> None:
        """Learns all that has happened by now, also that the workflow's deadline has passed.

            await asyncio.gather(run.step("pay", pay), run.sleep("nap", MINUTE))

        A request gives up after one lease, which would end the pass and interrupt `pay`. So in an
        outage this goes on asking for as long as a step runs.
        """
        while True:
            try:
                return await self._look_once()
            except Fenced as lost:
                if lost.reason is None or not self._rivals.has_running_steps:
                    raise
            await sleep(_OUTAGE_PAUSE)

    async def _look_once(self) -> None:
        records = self._records
        now = records.claim.now()
        await self.refresh()
        if records.is_overdue and keys.CANCEL not in records:
            await records.cancel_for_deadline()
            self._journal.add(keys.CANCEL)
        self._journal.known_until = max(self._journal.known_until, now)

    async def load_written(self) -> None:
        """Learns when and by whom the records were written."""
        records = self._records
        read = partial(records.checkpointer.history, records.workflow)
        written = await records.claim.insist(None, read)
        if not all(key in written for key in records.loaded):  # it was deleted, or set back
            raise Fenced(records.workflow, records.claim.holder.token)
        self._journal.written = written

    # Events

    @property
    def _may_defer(self) -> bool:
        return not self._unplaced and not self._rivals.may_get_result

    async def add(self, *events: Event) -> None:
        """Records events, which are in the journal when this returns."""
        if self._may_defer:
            for event in events:
                self._deferred.append(event)
                self._journal.add_event(event, EVENTS)
            if len(self._deferred) >= _MOST_DEFERRED:
                self._close_deferred()
            return
        self._close_deferred()
        key = self._queue_events(events)
        async with self.placing(key):
            pass  # it has flushed the queue

    async def add_raised(self, call: Call, error: Exception) -> None:
        """Ends a call with an exception, and with the worker's backoff if nothing catches it."""
        records = self._records
        attempt = self._journal.attempt_of(call)
        again_in = self._policy(attempt, error)
        form = form_of_exception(
            error, partial(store_details, records.checkpointer, records.workflow)
        )
        trace = "".join(traceback.format_tb(error.__traceback__, limit=-_TRACE_FRAMES))
        caught = Caught(type(error).__name__, message_of(error), form, keys.storable(trace))
        self._journal.originals[call.name] = error
        await self.add(Raised(call.name, caught, again_in, attempt))

    def _queue_events(self, events: Sequence[Event]) -> str:
        self._last_events += 1
        key = events_key(self._last_events)
        self._queue.append(_Record(key, events_record(events)))
        return key

    def _close_deferred(self) -> None:
        """Makes a record of the deferred events, to which no further one can be added."""
        if self._deferred:
            self._journal.expect(self._queue_events(self._deferred))
            self._deferred = []

    async def withdraw_at_end(self, calls: Collection[str]) -> None:
        """Withdraws endings as the pass ends. If the store has none of them, it writes nothing."""
        kinds = (Raised, Unknown, WasInterrupted)
        deferred = [event.call for event in self._deferred if isinstance(event, kinds)]
        if len(deferred) == len(self._deferred) and set(deferred) == set(calls):
            self._deferred = []
        else:
            await self.add(Void(tuple(calls)))

    # Records

    async def add_empty_read(self, key: str) -> None:
        """Records a read that has found nothing, as late as possible. [RUN-RECEIVE-NONE]"""
        if self._may_defer:
            self.note_later(key, None)
            self._journal.add(key)
        else:
            await self.record(key, None)

    @property
    def has_unrecorded_reads(self) -> bool:
        """Whether such a read is deferred."""
        return any(record.key.startswith(keys.READ) for record in self._queue)

    def note_later(self, key: str, value: object) -> None:
        """Has the next flush write a record."""
        self._close_deferred()
        self._queue.append(_Record(key, value))

    async def record(self, key: str, value: object) -> None:
        """Records a value of a call."""
        async with self.placing(key):
            await self._records.record(key, value)

    async def flush(self) -> None:
        """Writes what is deferred."""
        if self._queue or self._deferred:
            await self._write_queue()

    @property
    def _lacks_mark(self) -> bool:
        """A translation must not take the next record for one of the earlier engine."""
        if self._is_marked:
            return False
        return self._journal.boundary > 0 or self._rivals.has_parallel_calls

    async def prepare(self) -> None:
        """Writes what has to precede a record of a call, or its effect."""
        if self._lacks_mark or self._queue or self._deferred:
            await self._write_queue()

    async def _write_queue(self) -> None:
        """A record leaves the queue only once it is stored, since this task may be cancelled."""
        async with self._flushing:
            self._close_deferred()
            has_events = any(record.key.startswith(EVENTS) for record in self._queue)
            if self._lacks_mark or (has_events and not self._is_marked):
                boundary = self._journal.boundary or len(self._records.loaded)
                self._queue.appendleft(_Record(*next_mark(self._records, ENGINE, boundary)))
                self._is_marked = True
            queued = list(self._queue)
            may_share_commit = len(queued) > 1 and not self.has_unrecorded_reads
            is_written = may_share_commit and await self._records.note_together(dict(queued))
            for record in queued:
                if not is_written:
                    await self._write(*record)
                self._queue.popleft()

    async def _write(self, key: str, value: object) -> None:
        write = self._records.record if key.startswith(keys.READ) else self._records.note
        try:
            await write(key, value)
        except NotEncodable:  # an exception is too large, or the codec refuses an attribute
            if not key.startswith(EVENTS):
                raise
            await write(key, with_short_errors(value))

    @asynccontextmanager
    async def placing(self, *candidates: str) -> AsyncGenerator[None]:
        """Surrounds a write of one of some keys, and gives that record its position.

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
            yield
        except (Exception, asyncio.CancelledError):
            await self.refresh()  # if this fails too, the write stays unplaced
            self._unplaced -= 1
            raise
        is_alone = was_alone and number == self._writes and not self._rivals.may_get_result
        for key in candidates:
            if key in self._records and is_alone:
                self._journal.add(key)
            elif key in self._records:
                await self._place_by_reading(key)
        self._unplaced -= 1

    async def _place_by_reading(self, key: str) -> None:
        await self.refresh(until=key)
        if key not in self._journal.positions:  # a failover has lost it
            raise Fenced(self._journal.workflow, self._records.claim.holder.token, key)
