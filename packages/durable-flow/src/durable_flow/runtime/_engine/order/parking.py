"""`Parking`: the open calls of a pass, grouped by what each call waits for."""

import asyncio
import heapq
from itertools import count

from durable_flow.runtime._engine.order.recorded import OrderLog
from durable_flow.runtime._engine.order.tickets import (
    Parked,
    Rank,
    Ranking,
    Source,
    Ticket,
    first_parked,
)
from durable_flow.runtime.history._order import Entry, Event


class Parking:
    """Holds calls back before their work (*deferred*) and after it (*parked*).

    `Order` picks the next call to continue.

    Attributes:
        open: All calls that have not returned. `by_key` finds a call by name.
        deferred: The calls that may not begin working yet.
        looking: Waits that may yet find a signal or message, each with the rank it would get.
        expected: Parked calls that have a position in the recorded order.
        unexpected: A heap of the parked calls that come after the recorded order.
        added: A heap of the parked calls that a deploy has added. These calls may come in between.
        has_new_wait: A call has begun to wait since the last release.
        is_in_use: A call or a timer of this pass has gone through the order.
    """

    def __init__(self, order: OrderLog, ranking: Ranking) -> None:
        self._log = order
        self._ranking = ranking
        self._arrivals = count()
        self.open: set[Ticket] = set()
        self.by_key: dict[str, Ticket] = {}
        self.deferred: dict[Ticket, asyncio.Future[None]] = {}
        self.looking: dict[Ticket, Rank] = {}
        self.expected: dict[Event, Parked] = {}
        self.unexpected: list[Parked] = []
        self.added: list[Parked] = []
        self.has_new_wait: bool = False
        self.is_in_use: bool = False

    def add(self, ticket: Ticket) -> None:
        """Adds a call that the workflow has just made."""
        self.open.add(ticket)
        self.by_key[ticket.key] = ticket

    def remove(self, ticket: Ticket) -> None:
        """Removes a call that has ended. Its name may belong to a later call by now."""
        self.open.discard(ticket)
        if self.looking:
            self.looking.pop(ticket, None)
        if self.by_key.get(ticket.key) is ticket:
            del self.by_key[ticket.key]

    def mark_in_use(self) -> None:
        """Marks that a call or a timer has gone through the order without being parked."""
        self.is_in_use = True

    def promise_rank(self, ticket: Ticket, rank: Rank) -> None:
        """Sets the rank that a wait gets if it ends without having to wait."""
        self.looking[ticket] = rank

    def take_rank(self, ticket: Ticket) -> Rank:
        """Returns the rank of a finished call: the one from `promise_rank`, or else its own."""
        return self.looking.pop(ticket, ticket.rank)

    def begin_wait(self, ticket: Ticket) -> bool:
        """Removes a call that has to wait from `looking`, and returns whether it was there."""
        self.has_new_wait = True
        return self.looking.pop(ticket, None) is not None

    def overlap(self, ticket: Ticket) -> None:
        """Notes that a call is open beside another, so its end needs a position."""
        ticket.overlaps = True
        if ticket.key not in self._log.known:
            self._log.name_in_next_record(ticket.key)

    def overlap_all(self) -> None:
        """Marks all open calls as overlapping, so that the end of each needs a position."""
        if len(self.open) == 1 and not (only := next(iter(self.open))).overlaps:
            self.overlap(only)  # two or more open calls are marked already

    def defer(self, ticket: Ticket, released: asyncio.Future[None]) -> None:
        """Holds a call back from its work, until `begin` resolves `released`."""
        self.deferred[ticket] = released

    def end_deferral(self, ticket: Ticket) -> None:
        """Removes a call from `deferred`, because it has begun or was cancelled."""
        self.deferred.pop(ticket, None)

    def begin(self, tickets: list[Ticket]) -> bool:
        """Lets deferred calls begin their work, and returns whether there were any."""
        has_begun = False
        for ticket in tickets:
            if (released := self.deferred.pop(ticket, None)) is not None and not released.done():
                ticket.has_begun = has_begun = True
                released.set_result(None)
        return has_begun

    def park(
        self, ticket: Ticket, event: Event, rank: Rank, released: asyncio.Future[None]
    ) -> Parked:
        """Parks a call whose work has ended."""
        parked = Parked(rank, next(self._arrivals), event, ticket, released)
        is_unknown_return = event.kind == "returned" and not ticket.is_known
        if self._log.expects(event) and event not in self.expected:
            self.expected[event] = parked
        elif is_unknown_return and self._log.is_replaying:
            heapq.heappush(self.added, parked)
        else:
            heapq.heappush(self.unexpected, parked)
        return parked

    def take_expected(self, event: Event) -> Parked | None:
        """Removes and returns the parked call that has the position of an event, if any."""
        return self.expected.pop(event, None)

    def has_calls_without_position(self) -> bool:
        """Returns whether a parked call has no position yet."""
        return first_parked(self.unexpected) is not None or first_parked(self.added) is not None

    def is_cancellation_next(self) -> bool:
        """Returns whether the first parked call without a position was cancelled."""
        first = first_parked(self.unexpected)
        return first is not None and first.event.kind == "cancelled"

    def release_first(self, *heaps: list[Parked]) -> bool:
        """Releases the first call that has no position in the order, and assigns it one.

        No wait is released while another wait may still find something that has arrived earlier:

            note = asyncio.create_task(run.receive("note", str, after=None))  # came in time
            expired = asyncio.create_task(run.sleep("expired", HOUR))  # is over too
            await asyncio.wait([note, expired], return_when=FIRST_COMPLETED)

        The sleep is parked first, because the read has to be recorded.
        Test: `test_a_timer_waits_for_a_message_that_is_being_recorded`.

        Waits record what they have read in the order of their tasks, and a crash may come before
        the winner has its position. So a wait with a record gives way to one that has read
        something earlier. Test: `test_the_earlier_one_wins_after_a_crash_at_any_write`.
        """
        heap = min(filter(first_parked, heaps), key=lambda heap: heap[0], default=None)
        if heap is None:
            return False
        parked, by_inbox = heap[0], self._ranking.by_inbox
        is_from_wait = by_inbox(parked).source in (Source.FOUND, Source.DUE)
        if is_from_wait and any(ticket.has_begun for ticket in self.looking):
            return False
        if is_from_wait and parked.rank.source is Source.LOADED:
            found = (one for one in heap if by_inbox(one).source is Source.FOUND)
            parked = min((one for one in found if not one.released.done()), key=by_inbox)
        is_alone = not (parked.ticket.overlaps or parked.ticket.is_known)
        if not is_alone or parked.event.kind == "cancelled":
            self._log.insert(Entry(parked.event))
        self.release(parked)
        first_parked(heap)  # pops the released call, if it is at the top of the heap
        return True

    def release(self, parked: Parked) -> None:
        """Lets a parked call return, and has the next order record list any new open waits.

            veto = asyncio.create_task(run.awaiting("veto", bool))  # added
            await quote(run)  # has a recorded order, with a timer
            if not veto.done():
                await run.step("ship", ship)  # raises once, and the veto comes before the retry

        Unless a record names "veto" before "ship" begins, the retry takes the wait for one that a
        deploy has just added, and lets it return amid the recorded order.
        Test: `test_a_wait_is_named_before_a_step_begins_beside_it`.
        """
        self.is_in_use = True
        if self.has_new_wait:
            self.has_new_wait = False
            self._log.require_open_calls()
        if not parked.released.done():
            parked.released.set_result(None)

    def release_cancelled(self) -> None:
        """Lets the parked calls that were cancelled end, regardless of the order."""
        for parked in (*self.expected.values(), *self.unexpected):
            if parked.event.kind == "cancelled" and not parked.released.done():
                parked.released.set_result(None)

    def release_all(self) -> None:
        """Lets every deferred or parked call continue, regardless of the order."""
        self.begin(list(self.deferred))
        for parked in (*self.expected.values(), *self.unexpected, *self.added):
            if not parked.released.done():
                parked.released.set_result(None)
        self.expected.clear()
        self.unexpected.clear()
        self.added.clear()
