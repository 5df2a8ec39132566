"""A call as seen by the order, and which of several calls goes first. [RUN-ORDER]"""

import asyncio
import heapq
from collections.abc import Collection
from dataclasses import dataclass, field
from datetime import datetime
from enum import IntEnum
from functools import cached_property
from itertools import chain, compress, count, repeat, takewhile
from operator import eq
from typing import NamedTuple

from durable_core import keys
from durable_core.codec import is_same_value
from durable_core.engines.records import ended_waits, signal_of
from durable_flow.runtime._engine.order.recorded import OrderLog
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime._introspection.tasks import Task
from durable_flow.runtime.history._order import Event

_FAILURES = (keys.FAILED, keys.AGAIN)


class Source(IntEnum):
    """Where the end of a call comes from.

    If several calls could be released, the lowest goes first.
    """

    CANCELLATION = 0
    LOADED = 1  # a result that was in the store when the pass began
    FOUND = 2  # a message or a signal that a wait found without having to wait
    DUE = 3  # a deadline that has passed
    LIVE = 4  # a result of work done in this pass


class Rank(NamedTuple):
    """The sort key of a call among the calls that could be released. The lowest goes first.

    `place` is the call's position in the store or the inbox, or the deadline.
    """

    source: Source
    place: float = 0


LIVE = Rank(Source.LIVE)
CANCELLATION = Rank(Source.CANCELLATION)


@dataclass(slots=True, eq=False)
class Ticket:
    """What `Order` knows about one call that has not returned to the workflow yet."""

    key: str
    # Cleared when the call ends, to break a reference cycle: the task holds its exception, which
    # holds the frame that has this ticket.
    task: Task | None
    rank: Rank
    is_known: bool  # whether the recorded order named the call when it began
    # Whether it is an added call that must wait for recorded events: see `AddedCalls.add`.
    is_early: bool = False
    overlaps: bool = False
    has_begun: bool = False
    is_interrupted: bool = False
    interrupted_in: int | None = None  # the value of `Lane.causes` when the call was cancelled
    is_timed_out: bool = False  # whether one of the workflow's own timeouts has cancelled the call
    rounds: int = 0  # event loop rounds since the call was cancelled
    # The futures that `Order.wait_until_closed` has added, to resolve when the call ends.
    awaited_by: tuple[asyncio.Future[None], ...] = ()


@dataclass(order=True, slots=True)
class Parked:
    """A call that has ended, and waits for `released`. Of several, the lowest goes first."""

    rank: Rank
    arrival: int
    event: Event = field(compare=False)
    ticket: Ticket = field(compare=False)
    released: asyncio.Future[None] = field(compare=False)


def first_parked(heap: list[Parked]) -> Parked | None:
    """Returns the first call of a heap that is still parked."""
    while heap and heap[0].released.done():
        heapq.heappop(heap)
    return heap[0] if heap else None


class Ranking:
    """Ranks calls by their records.

    A sleep whose return is in the order is over, even if the store's clock has gone back since.
    Test: `test_a_sleep_that_returned_inline_does_so_again_when_the_clock_goes_back`.
    """

    def __init__(self, records: Records, order: OrderLog) -> None:
        self._order = order
        self._records = records
        self._of_reads: dict[str, Rank | None] = {}
        self._cursors: dict[str, str | None] = {}

    @cached_property
    def _positions(self) -> dict[str, int]:
        return dict(zip(self._records.loaded, count()))

    def extend(self, news: Collection[str]) -> None:
        """Notes the positions of records that were added to the loaded records."""
        first = len(self._records.loaded) - len(news)
        self._positions.update(zip(news, count(first)))

    def set_cursor(self, read: str, after: str | None) -> None:
        """Notes the inbox entry after which the call `read` looks for messages."""
        self._cursors[read] = after

    def of_last(self, parts: Collection[str]) -> Rank:
        """Returns the highest rank among the steps of an `each`, fast enough for a million."""
        failed: set[str] = set()
        if self._records.has_failures:
            failed = {keys.call_of(key) for key in self._records if key.startswith(_FAILURES)}
        places = list(map(self._positions.get, parts, repeat(-1)))
        last = Rank(Source.LOADED, max(places))
        if min(places) >= 0 and not failed:
            return last
        without_record = compress(parts, map(eq, places, repeat(-1)))
        for part in chain(without_record, filter(failed.__contains__, parts)):
            last = max(last, self.of(part))
            if last is LIVE:
                break
        return last

    def of(self, key: str) -> Rank:
        """Returns the rank of a call. For one without a result, that is the constant `LIVE`."""
        records = self._records
        if (due := records.get(keys.SLEEP + key)) is not None:
            return self._of_sleep(key, due)
        record = records.result_of(key)
        if record is None:
            return LIVE
        return Rank(Source.LOADED, self._positions.get(record, len(self._positions)))

    def of_arrival(self, record: str) -> Rank:
        """Returns the rank of a record among the entries of the inbox, by when it was stored."""
        earlier = list(takewhile(record.__ne__, self._records))
        entries = (keys.inbox_number(one) for one in earlier if one.startswith(keys.INBOX))
        return Rank(Source.FOUND, max(entries, default=0) + len(earlier) / len(self._records))

    def by_inbox(self, parked: Parked) -> Rank:
        """Returns a parked call's rank. A recorded wait ranks by the inbox entry that it read."""
        key = parked.ticket.key
        if parked.rank.source is not Source.LOADED or not parked.ticket.overlaps:
            return parked.rank
        if key not in self._of_reads:
            self._of_reads[key] = self._of_read(key)
        return self._of_reads[key] or parked.rank

    def _of_read(self, key: str) -> Rank | None:
        """Returns the rank in the inbox at which a recorded wait ended.

        Returns `None` for a value that was supplied directly, or for a call that is no wait.
        """
        records = self._records
        if key in self._cursors and records.get(keys.READ + key) is not None:
            entries = records.entries(self._cursors[key])
            entry = next((one for one in entries if keys.REFUSED + one not in records), None)
        else:
            entry = self._origin_of_copy(key)
        if entry is not None:
            return Rank(Source.FOUND, keys.inbox_number(entry))
        is_overdue = self._of_sleep(key, records.get(keys.UNTIL + key)) is not LIVE
        return self.of_arrival(records.result_of(key) or key) if is_overdue else None

    def _origin_of_copy(self, name: str) -> str | None:
        """Returns the inbox entry of the signal whose value a wait has recorded, if any."""
        records = self._records
        waits = ended_waits(records, signal_of(name)) if records.has_signals else []
        if name not in waits:
            return None
        # Rebuild the records as the wait saw them. Only the values of earlier waits matter, so the
        # others are not decoded.
        before = {key: records[key] if key in waits else None for key in records if key != name}
        later = records.after(name)
        signals = (one for one in records.signals.for_wait(before, name) if one.entry not in later)
        return next(
            (one.origin for one in signals if is_same_value(one.value, records[name])), None
        )

    def _of_sleep(self, key: str, due: object) -> Rank:
        try:
            deadline = datetime.fromisoformat(str(due))
            is_over = deadline <= self._records.claim.now()
        except TypeError, ValueError:  # a malformed deadline: the sleep itself reports it
            return LIVE
        if is_over or self._order.has_ended_sleep(key):
            return Rank(Source.DUE, deadline.timestamp())
        return LIVE
