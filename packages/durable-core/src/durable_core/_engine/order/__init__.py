"""The order in which parallel calls return: chosen once, recorded, and repeated on every pass.

A call that has its result is *parked*. When the pass is quiet, one parked call is *released*, and
the workflow does all that follows from it before the next one is. So the path of the workflow
depends on the order of releases alone, and that is what is recorded. Why not use the order of the
results in the store: a sleep has no result, an answer may arrive while the pass does not look, and
parallel writes may be confirmed in another order than they were stored.

[RUN-ORDER] Parallel calls return, raise and end their cancellation one at a time, and in the same
    order on every pass. The order is recorded before a step function or a record follows from it,
    and before the pass suspends or returns. Of results that arrived between two passes, the one
    that was stored first wins; then come messages and signals, in the order of the inbox; then
    timers, by their deadlines.
[RUN-ORDER-ALONE] A call that overlaps with no other one, and is not cancelled, adds no record. But
    if other branches run meanwhile, or take turns with it at a lock, one empty record says that the
    history has an order: see RUN-ORDER-OLD.
[RUN-ORDER-LOSER] A call without a result does not begin before the recorded order has been
    replayed. So the function of a step that lost a race and was cancelled does not run again.
[RUN-ORDER-CHANGED] A call that the order does not know is new: it runs, and is inserted. One that
    the workflow no longer makes is skipped once the workflow is idle. Both are recorded, so they
    happen once. Nothing is skipped while a new step waits for its next attempt or for a limit. A
    new call stays behind the events that were inserted while it was open. One that is cancelled
    ends in place of the cancelled calls that its branch no longer reaches.
[RUN-ORDER-FAILED] A retry need not repeat what has followed from a failure without a record. A step
    that only ends after such a failure adds nothing to the recorded order. If the order has the
    failure anyway and its step succeeds, the cancellations that directly follow it and are not
    repeated are skipped at once. So are later ones that a new timer has not brought, unless a new
    call is open.
[RUN-ORDER-OLD] In a history without an order, recorded calls return without waiting, as they did
    when it was written. That is recorded too, so that an answer which arrives later changes
    nothing. A history gets its first record of the order before a call begins beside another.
"""

from __future__ import annotations

import asyncio
import heapq
from collections.abc import Callable, Collection
from contextlib import suppress
from datetime import datetime
from itertools import count
from typing import Generic
from weakref import ref

from durable_core import keys
from durable_core._engine.branches import Task, scope
from durable_core._engine.introspection import awaited_by, blocked_at, until_done
from durable_core._engine.lane import Timer
from durable_core._engine.order.outside_events import OutsideEvents
from durable_core._engine.order.recorded import OrderLog
from durable_core._engine.order.tickets import (
    CANCELLATION,
    LIVE,
    Parked,
    Rank,
    Ranking,
    Source,
    first_parked,
)
from durable_core._engine.order.tickets import Ticket as Ticket
from durable_core._engine.records import Records
from durable_core._engine.suspension import Calls
from durable_core._engine.suspension.outside import Outside
from durable_core._log import log
from durable_core.contract import E_contra, Wait
from durable_core.errors import Cancelled, Nondeterministic
from durable_core.history._order import Entry, Event

_MOST_INLINE_TURNS = 8  # a cancelled step that takes longer to end is waiting for something


class Order(Generic[E_contra]):
    """Decides when each call of a pass begins its work, and when it returns to the workflow."""

    def __init__(self, calls: Calls, records: Records[E_contra]) -> None:
        self._calls, self._records = calls, records
        self._loop = asyncio.get_running_loop()
        self._lane = calls.lane
        self.log: OrderLog[E_contra] = OrderLog(records)
        self._lane.when_due = self.move
        self._lane.when_set = self._notice_timer
        self._open: set[Ticket] = set()
        self._unknown: set[Ticket] = set()  # those that a replay has opened, and the order lacks
        self._running_alone: Ticket | None = None  # while the lane is paused
        self._early: dict[int, list[Ticket]] = {}  # added calls, by the record that they follow
        self._by_key: dict[str, Ticket] = {}
        self._held: dict[Ticket, asyncio.Future[None]] = {}  # calls that may not begin yet
        self._held_new: list[Ticket] = []  # those of them that the order does not know
        self._listed: dict[Event, Parked] = {}  # parked calls that have a position in the order
        self._unlisted: list[Parked] = []  # a heap of those that come after the recorded order
        self._new: list[Parked] = []  # a heap of those that may come in between
        # waits that may yet find something, and their rank if they do
        self._looking: dict[Ticket, Rank] = {}
        # step functions that begin when no call is left to release
        self._admitted: list[asyncio.Future[None]] = []
        self._writing: list[Ticket] = []
        self._unrecorded: set[str] = set()  # calls that failed, and left no record of that
        self._arrivals = count()
        self._ranking = Ranking(records, self.log)
        self._outside = OutsideEvents(
            records.claim.holder.workflow, self.log, self._by_key, self._lane
        )
        self._is_inline = not self.log.exists  # [RUN-ORDER-OLD]
        self._has_inline_return = False
        self._inline_caller: ref[Task] | None = None  # it still reacts to a replayed inline return
        self._has_new_wait = False
        self._has_recovered = False  # whether the last listed return had no result before this pass
        self._has_any_recovered = False
        self._has_ended_added = False  # a cancelled added call, since the last listed call ended
        self._timers_at_return = 0  # how many had been set when the last call ended
        self._is_interleaved = False  # other branches run between calls that do not overlap
        self._last_caller: ref[Task] | None = None
        self.is_moving: bool = False
        self.is_recorded_first: bool = True  # before parallel calls begin; not for some tools

    # What a call does

    def is_alone(self, key: str) -> bool:
        """Returns whether a recorded call can return immediately, as nothing else is running."""
        if not self._open and key not in self.log.known and self._lane.is_quiet:
            return True
        return key in self._calls.together  # only the whole `each` has a position in the order

    def open_alone(self, key: str) -> Ticket | None:
        """A shorter `open`, for an unrecorded step for which `is_alone` has just returned true."""
        calls = self._calls
        is_ordered = scope.get() is calls.mark and key not in calls.together
        if not is_ordered or calls.is_over or self._outside.is_unexplained or self.log.is_replaying:
            return self.open(key)
        task = calls.current_task()
        if self._last_caller is None or self._last_caller() is not task:
            self._notice_turns(task)
        ticket = self._by_key[key] = Ticket(key, task, LIVE, False)
        self._open.add(ticket)
        return ticket

    def open(
        self, key: str, parts: Collection[str] = (), *, is_wait: bool = False
    ) -> Ticket | None:
        """Returns the ticket of a call, or `None` if the call is not ordered.

        `parts` are the steps of an `each`. `is_wait` says that the call waits for an answer or a
        message.
        """
        calls = self._calls
        if scope.get() is not calls.mark or key in calls.together or calls.is_over:
            return None
        rank = self._ranking.of_last(parts) if parts else self._ranking.of(key)
        is_known = key in self.log.known
        # the workflow repeats a call that failed, and a later pass makes it only once
        if key in self._unrecorded:
            self._unrecorded.remove(key)
            self.log.retract(Event("returned", key))
        if self._open:
            self._notice_movement()
        if self._outside.is_unexplained:
            self._outside.explain_beginning(key)
        if rank is not LIVE and self._returns_inline(key):
            return None
        task = calls.current_task()
        ticket = Ticket(key, task, rank, is_known)
        if rank is LIVE and not self._open:
            self._notice_turns(task)
        if len(self._open) == 1:
            self._overlap(next(iter(self._open)))
        if self._open:
            self._overlap(ticket)
            if rank is LIVE and self.is_recorded_first:  # or it may pass for old [RUN-ORDER-OLD]
                self.log.require_existence()
        elif not self._lane.is_quiet:
            self.move()
            if rank is LIVE:
                self._notice_runnable(task)
        self._open.add(ticket)
        self._by_key[key] = ticket
        if key in self.log.added or (not is_known and self.log.is_replaying):
            self._open_added(ticket, is_wait=is_wait)
        if is_wait and rank is LIVE:
            self._looking[ticket] = Rank(Source.FOUND)
        return ticket

    def may_begin(self, ticket: Ticket) -> bool:
        """Returns whether a call may run now. If not, it awaits `hold`. [RUN-ORDER-LOSER]"""
        is_free = (ticket.rank is not LIVE and not ticket.is_early) or ticket is self._running_alone
        ticket.has_begun = is_free or not (self.log.is_replaying or self._held)
        return ticket.has_begun

    async def hold(self, ticket: Ticket) -> None:
        """Waits until the call may do its work."""
        released = self._held[ticket] = self._loop.create_future()
        if not ticket.is_known:
            self._held_new.append(ticket)
        self.move()
        try:
            await self._calls.park(ticket.key, released)
        except asyncio.CancelledError:
            self._interrupt(ticket)
            raise
        finally:
            self._held.pop(ticket, None)

    def waits(self, key: str) -> None:
        """Notes that a call waits for a time or for an external event."""
        # Before the first inline return nothing can get ahead, and the step may be a loser.
        stays_paused = self._inline_caller is not None and self.awaits_added_step()
        if self._running_alone is not None and not stays_paused:
            self._resume_after(self._by_key.get(self._calls.whole_of(key)))
        if (ticket := self._by_key.get(key)) is not None:
            self._has_new_wait = True
            if self._looking.pop(ticket, None) is not None and ticket.overlaps:
                self.move()

    def note_overdue(self, key: str, due: datetime) -> None:
        """Notes that the deadline of a wait has passed before it began to wait."""
        if (ticket := self._by_key.get(key)) in self._looking:
            self._looking[ticket] = Rank(Source.DUE, due.timestamp())

    def note_found(self, key: str, entry: str) -> None:
        """Notes which entry of the inbox a wait has found before it began to wait."""
        if (ticket := self._by_key.get(key)) in self._looking:
            self._looking[ticket] = Rank(Source.FOUND, keys.inbox_number(entry))

    def writes(self, key: str) -> None:
        """Notes that a step is about to record its result.

        If it needs a position in the order, both can share one commit.
        """
        if (ticket := self._by_key.get(key)) is not None and (ticket.overlaps or self.is_moving):
            self._writing.append(ticket)
            self._book()

    def may_return(self, ticket: Ticket) -> bool:
        """Lets a call return immediately if it is the only one.

        If not, it awaits `finish`. [RUN-ORDER-ALONE]
        """
        if self._calls.is_over:
            return True
        if self._resume_after(ticket):
            if self._records.result_of(ticket.key) is not None:
                event = Event("returned", ticket.key)
                self.log.insert(Entry(event, is_inline=True, has_all_noted=True))
            return True
        if ticket.overlaps or ticket.is_known or not self._lane.is_quiet:
            return False
        self._is_inline = False
        return True

    async def finish(self, ticket: Ticket, error: BaseException | None = None) -> None:
        """Waits until the call may return to the workflow, or raise its error there."""
        event = Event("returned", ticket.key)
        # the other calls wait for it, whatever their positions
        if isinstance(error, Cancelled) and not self.log.expects(event):
            self.log.put_first(event)
        elif isinstance(error, Exception) and self._records.result_of(ticket.key) is None:
            self._unrecorded.add(ticket.key)
        del error  # its traceback holds the frame of the caller
        parked = self._park(ticket, event, self._looking.pop(ticket, ticket.rank))
        try:
            await self._calls.park(ticket.key, parked.released)
        except asyncio.CancelledError:
            self._interrupt(ticket)
            if self._listed.get(parked.event) is parked:
                del self._listed[parked.event]
            elif not parked.released.cancelled() and not self._calls.is_over:
                self.log.retract(parked.event)
            raise

    def expects_return(self, key: str) -> bool:
        """Returns whether a call has returned on an earlier pass, and has not on this one."""
        return self.log.expects(Event("returned", key))

    def callers(self) -> list[Task]:
        """Returns the branches that are in a call."""
        return [ticket.task for ticket in self._open if ticket.task is not None]

    def keep_return(self, key: str) -> None:
        """Notes that a replay raises the error of a call too, even if the workflow repeats it."""
        self._unrecorded.discard(key)

    def interrupt(self, key: str) -> None:
        """Notes that the workflow has just cancelled a call, which may take a while to end."""
        if (ticket := self._by_key.get(self._calls.whole_of(key))) is not None:
            if self._is_inline and not ticket.is_interrupted:
                self._loop.call_soon(self._count_turns, ticket)
            self._interrupt(ticket)

    def _count_turns(self, ticket: Ticket) -> None:
        ticket.turns += 1
        if ticket in self._open and ticket.turns <= _MOST_INLINE_TURNS:
            self._loop.call_soon(self._count_turns, ticket)

    async def finish_cancelled(self, ticket: Ticket) -> None:
        """Waits until a cancelled call may raise `CancelledError` in the workflow.

        Further cancellations do not shorten that.
        """
        if self._calls.is_over:
            return
        self._looking.pop(ticket, None)
        self.move()  # a write to the store may end long after its cancellation: that is no timer
        self._interrupt(ticket)
        event = Event("cancelled", ticket.key)
        entry = self.log.find(event)
        for _ in range(0 if entry is None else entry.turns):
            with suppress(asyncio.CancelledError):
                await asyncio.sleep(0)
        if self.log.repeat_inline_cancellation(event):
            return
        # Without an inline return as its cause it may come from a timer, which has to be found.
        follows_inline = self._has_inline_return and not self._outside.is_spontaneous
        if self._is_inline and follows_inline and ticket.turns <= _MOST_INLINE_TURNS:
            self.log.insert(Entry(event, is_inline=True, turns=ticket.turns))
        else:
            parked = self._park(ticket, event, CANCELLATION)
            uncancellable = until_done(parked.released, self.move)
            await self._calls.park(ticket.key, parked.released, uncancellable)

    def close(self, ticket: Ticket) -> None:
        """Notes that a call has ended, in whichever way."""
        self._open.discard(ticket)
        if ticket in self._unknown:
            self._unknown.remove(ticket)
            self._resume_after(ticket)
            self.move()
        self._looking.pop(ticket, None)
        ticket.task = None
        self._timers_at_return = self._lane.timers.count
        if self._is_interleaved:
            self.log.require_existence()
        if self._by_key.get(ticket.key) is ticket:
            del self._by_key[ticket.key]

    def _notice_turns(self, caller: Task) -> None:
        """Notes whether the branch that made the last call now waits for this one at a lock.

        Clauses: [RUN-ORDER-ALONE]
        """
        last = None if self._last_caller is None else self._last_caller()
        self._last_caller = ref(caller)
        if last is not None and last is not caller and blocked_at(last) is not None:
            self._is_interleaved = True

    def _notice_runnable(self, caller: Task) -> None:
        """Notes whether another branch runs while this call works. [RUN-ORDER-ALONE]"""
        if not self._is_interleaved and not self.log.exists:
            others = (task for task in self._lane.branches() if task is not caller)
            self._is_interleaved = any(awaited_by(task) is None for task in others)

    def _overlap(self, ticket: Ticket) -> None:
        ticket.overlaps = True
        if ticket.key not in self.log.known:
            self.log.unnoted[ticket.key] = None

    def _overlap_all(self) -> None:
        if len(self._open) == 1 and not (only := next(iter(self._open))).overlaps:
            self._overlap(only)  # several have overlapped with each other

    def _open_added(self, ticket: Ticket, *, is_wait: bool) -> None:
        """Notes a call without a position that a replay makes. [RUN-ORDER-CHANGED]"""
        key = ticket.key
        marker = self.log.added.get(key)
        if key in self.log.known:  # so its end needs a position
            ticket.overlaps = True
            if marker is None:  # its beginning has just got one
                self.log.unnoted[key] = None
        if marker is not None and not self.log.is_past(marker):
            ticket.is_early = True
            self._early.setdefault(marker, []).append(ticket)
            return
        ticket.is_known = False
        self._unknown.add(ticket)
        # with a result too: a crash may have come between that and its position
        if ticket.rank.source in (Source.LIVE, Source.LOADED) and not is_wait:
            self._pause_for_added(ticket)

    def _admit_early(self, markers: list[int]) -> bool:
        """Takes the early calls of some records for new, and returns whether there are any."""
        tickets = [
            one for marker in markers for one in self._early.pop(marker) if one in self._held
        ]
        for ticket in tickets:
            ticket.is_early = ticket.is_known = False
        self._unknown.update(tickets)
        self._held_new += tickets
        self._begin([ticket for ticket in tickets if ticket.rank is not LIVE])
        return bool(tickets)

    def _pause_for_added(self, ticket: Ticket) -> None:
        """Lets a new step run alone if an inline return is next, or its branch has just had one.

        Such returns are not separated by quiet, so the step must seem to take no time. In another
        branch it may be a loser, which must not begin. [RUN-ORDER-CHANGED]
        """
        if not ticket.overlaps and self._lane.is_quiet:
            return  # nothing can overtake it, and it gets no position [RUN-ORDER-ALONE]
        head = self.log.head
        is_next = head is not None and head.has_all_noted
        caller = None if self._inline_caller is None else self._inline_caller()
        is_past = caller is ticket.task and ticket.rank is LIVE
        if (is_next or is_past) and not self._lane.is_paused:
            self._running_alone = ticket
            self._lane.pause(self._records.claim.alive.total_seconds())

    def _resume_after(self, ticket: Ticket | None) -> bool:
        """Lets the other branches continue if they pause for a call, and says whether they did."""
        if ticket is None or ticket is not self._running_alone:
            return False
        self._running_alone = None
        was_paused = self._lane.is_paused
        if was_paused:
            self._lane.resume()
            self.move()
        elif not self._calls.is_over:
            log.warning(
                "%s: its replay has continued beside the new step %r, which took longer than a "
                "lease duration, and may diverge. Put the step behind `run.patched`",
                self._records.claim.holder.workflow,
                ticket.key,
            )
        return was_paused

    def _returns_inline(self, key: str) -> bool:
        """Returns whether a call that has its result returns without waiting. [RUN-ORDER-OLD]"""
        event, head = Event("returned", key), self.log.head
        if head is not None and head.event == event and head.is_inline:
            self._inline_caller = ref(self._calls.current_task()) if head.has_all_noted else None
            self.log.advance()
        elif not self._is_inline:
            return False
        elif not self.is_alone(key):
            self._overlap_all()
            self.log.insert(Entry(event, is_inline=True, has_all_noted=True))
            self.log.require_open_calls()
            self._has_inline_return = True
        self.move()
        return True

    def _park(self, ticket: Ticket, event: Event, rank: Rank) -> Parked:
        parked = Parked(rank, next(self._arrivals), event, ticket, self._loop.create_future())
        if self.log.expects(event) and event not in self._listed:
            self._listed[event] = parked
        elif self.log.is_replaying and event.kind == "returned" and not ticket.is_known:
            heapq.heappush(self._new, parked)
        else:
            heapq.heappush(self._unlisted, parked)
        self.move()
        return parked

    # Which call is next

    def move(self) -> None:
        """Releases calls as soon as the pass is quiet.

        Until then the workflow is reacting to what happened last.
        """
        if not self.is_moving:
            self.is_moving = True
            self._lane.when_quiet = self._tick
            self._lane.wake()

    def _tick(self) -> bool:
        if not self._lane.is_paused:
            self._inline_caller = None
        if self._calls.is_over:
            self._release_all()
        else:
            if self._is_undisturbed() and self._release_head():
                return True
            self._explain_interruptions()
            self._book()
            if (not self._lane.is_paused and self._advance()) or self._fire_due_timer():
                return True
        self._lane.when_quiet = None
        self._writing.clear()
        self.is_moving = False
        for admitted in self._admitted:
            if not admitted.done():
                admitted.set_result(None)
        self._admitted.clear()
        self._calls.look_soon()
        return False

    def _is_undisturbed(self) -> bool:
        """Returns whether only calls that have a position are under way, as in a plain `gather`."""
        outside = self._outside
        has_moved = outside.interrupted or outside.is_spontaneous or outside.is_unexplained
        return not (has_moved or self._writing or self._new or self._early or self._lane.is_paused)

    def _release_head(self) -> bool:
        """Releases the call that the order has next, and returns whether that one was parked."""
        head = self.log.head
        if head is None or (parked := self._listed.pop(head.event, None)) is None:
            return False
        self.log.advance()
        self._has_ended_added = False
        if head.event.kind == "returned":
            is_rerun = parked.ticket.rank is LIVE
            self._has_recovered = is_rerun and head.event.key in self._records
            self._has_any_recovered |= self._has_recovered
        return self._release(parked)

    def _book(self) -> None:
        """Gives steps their positions while they write, unless another call waits for one.

        Not after an unrecorded failure either: that would record what the workflow has cancelled
        because of it, and a retry would wait for the same. [RUN-ORDER-FAILED]
        """
        if not self._writing:
            return
        has_others_first = self.log.is_replaying or self._has_unplaced_calls()
        if has_others_first or self._outside.is_unexplained or self._unrecorded:
            self._writing.clear()
            return
        for ticket in self._writing:
            if ticket.overlaps and not ticket.is_interrupted and ticket in self._open:
                self.log.book(Event("returned", ticket.key))
                self.log.save_soon()
        self._writing = [ticket for ticket in self._writing if not ticket.overlaps]

    def _has_unplaced_calls(self) -> bool:
        return first_parked(self._unlisted) is not None or first_parked(self._new) is not None

    def _advance(self) -> bool:
        """Lets the next call continue, and returns whether there is one."""
        while (head := self.log.head) is not None:
            if self._has_happened(head.event):
                self.log.advance()
            elif self._has_recovered and self._is_uncancelled(head.event):
                self.log.skip(head.event)
            else:
                break
        if self._early and self._admit_early(list(filter(self.log.is_past, self._early))):
            return True
        if head is not None and (parked := self._listed.get(head.event)) is not None:
            if self._is_preceded(parked):
                return self._release_first(self._new)
            return self._release_head()
        # a call without a position was not open when the timer fired, so it comes earlier
        if (timer := self._outside.next_timer()) is not None and not self._unknown:
            return self._repeat_timer(timer)
        if not self.log.is_replaying:
            if self._held:
                return self._begin(list(self._held))
            return head is None and self._release_first(self._unlisted, self._new)
        assert head is not None
        ticket = self._by_key.get(head.event.key)
        if head.event.kind == "returned" and ticket is not None:
            # it has no result, and may need the others
            return ticket in self._held and self._begin(list(self._held))
        # the next call may follow one that is new [RUN-ORDER-CHANGED]
        held_new, self._held_new = self._held_new, []
        if self._begin(held_new) or self._release_first(self._new):
            return True
        return self._is_unreached(head.event) and self._replace_unreached(head.event)

    def _is_unreached(self, event: Event) -> bool:
        """Returns whether an event is the cancellation of a call that is not open."""
        return event.kind == "cancelled" and event.key not in self._by_key

    def _replace_unreached(self, head: Event) -> bool:
        """Ends the cancelled added steps of a loser in place of the calls that it has not reached.

        Returns whether the order has moved. Waiting until the workflow is idle would not do: a
        timer without a position may fire first. [RUN-ORDER-CHANGED]
        """
        if self._unknown and not self._is_replaced(head):
            first = first_parked(self._unlisted)
            is_parked = first is not None and first.event.kind == "cancelled"
            if not is_parked or not all(ticket.is_interrupted for ticket in self._unknown):
                return False
            self._has_ended_added = True
            return self._release_first(self._unlisted)
        if self._has_ended_added:
            self.log.skipped.append(head.key)
            self.log.skip(head)
        return self._has_ended_added

    def _is_replaced(self, head: Event) -> bool:
        """Returns whether each added step that is left has an unreached call behind this one.

        With more such calls, nothing tells whether its branch had ended with the first or the last.
        """
        if not self._has_ended_added or not all(one.is_interrupted for one in self._unknown):
            return False
        later = set(self.log.cancelled_with(head)) - {head}
        return sum(map(self._is_unreached, later)) == len(self._unknown)

    def _is_preceded(self, parked: Parked) -> bool:
        """Returns whether a call without a position was recorded before this one.

        A shared semaphore may once have made it run alone.
        """
        unplaced = first_parked(self._new)
        if unplaced is None or parked.rank.source is not Source.LOADED:
            return False
        return unplaced.rank < parked.rank

    def _has_happened(self, event: Event) -> bool:
        """Returns whether the workflow has done again what it once did by itself."""
        if event.kind == "began":
            return event.key in self._by_key
        if event.kind == "interrupted":
            ticket = self._by_key.get(event.key)
            is_interrupted = ticket is not None and ticket.is_interrupted
            return is_interrupted or Event("cancelled", event.key) in self._listed
        return False

    def _is_uncancelled(self, event: Event) -> bool:
        """Returns whether a call that the workflow had cancelled by now is open, or was not made.

        That followed from a failure which this pass has not repeated. Waiting until the workflow is
        idle would not do: it may poll for a call that comes behind. [RUN-ORDER-FAILED]
        """
        ticket = self._by_key.get(event.key)
        return event.kind == "cancelled" and (ticket is None or not ticket.is_interrupted)

    def _begin(self, tickets: list[Ticket]) -> bool:
        """Lets calls that are held begin their work, and returns whether there were any."""
        has_begun = False
        for ticket in tickets:
            if (released := self._held.pop(ticket, None)) is not None and not released.done():
                ticket.has_begun = has_begun = True
                released.set_result(None)
        return has_begun

    def _release_first(self, *heaps: list[Parked]) -> bool:
        """Releases the first call that has no position in the order, and assigns it one."""
        heap = min(filter(first_parked, heaps), key=lambda heap: heap[0], default=None)
        if heap is None:
            return False
        is_from_wait = heap[0].rank.source in (Source.FOUND, Source.DUE)
        if is_from_wait and any(ticket.has_begun for ticket in self._looking):
            return False  # another wait may find what has arrived earlier
        parked = heapq.heappop(heap)
        if parked.ticket.overlaps or parked.ticket.is_known or parked.event.kind == "cancelled":
            self.log.insert(Entry(parked.event))
        return self._release(parked)

    def _release(self, parked: Parked) -> bool:
        self._is_inline = False
        if self._has_new_wait:  # its result may arrive while no pass runs
            self._has_new_wait = False
            self.log.require_open_calls()
        if not parked.released.done():
            parked.released.set_result(None)
        return True

    def release_cancelled(self) -> None:
        """Lets the cancelled calls end out of turn, because the pass is over.

        Another cancellation may never reach them: a `TaskGroup` passes on only its first.
        """
        for parked in (*self._listed.values(), *self._unlisted):
            if parked.event.kind == "cancelled" and not parked.released.done():
                parked.released.set_result(None)

    def _release_all(self) -> None:
        """Releases every call, because the pass is over: none can begin anything any more."""
        self._begin(list(self._held))
        for parked in (*self._listed.values(), *self._unlisted, *self._new):
            if not parked.released.done():
                parked.released.set_result(None)
        self._listed.clear()
        self._unlisted.clear()
        self._new.clear()
        self._held_new.clear()
        self._early.clear()
        self._outside.settle()
        self._lane.fire_due()

    # When the workflow moves by itself [RUN-ORDER-TIMER]

    def _notice_timer(self) -> None:
        if self.log.is_replaying:  # the order may have it next
            self.move()

    def _repeat_timer(self, timer: Timer) -> bool:
        """Fires the timer that the order has next."""
        self.log.advance()
        self._is_inline = self._has_recovered = False
        self._lane.fire(timer)
        return True

    def _fire_due_timer(self) -> bool:
        """Fires a timer whose time is over, and returns whether there is one."""
        if not self._lane.timers.due:
            return False
        timer = next(filter(self._may_fire(), self._outside.unexpected_timers()), None)
        if timer is None:
            return False
        # With no call open the pass does not become idle, so `fire_timer` has not looked at it.
        if not self._open and self._needs_position(timer):
            self._outside.note_maybe_moved(timer)
        self._fire_new_timer(timer)
        return True

    def _may_fire(self) -> Callable[[Timer], bool]:
        """Returns which of the timers that the order does not have may fire before it is idle.

        The time that a replay takes must not make a call late that once was in time.
        """
        if not self.log.is_replaying or not self._open:
            return lambda _: True
        working = [one for one in self._open if one.rank is LIVE and one.has_begun]
        if added := {one.key for one in working if not one.is_known}:
            return lambda timer: timer.call in added
        return lambda _: bool(working)

    def _needs_position(self, timer: Timer) -> bool:
        """Returns whether a timer has met a call or another timer."""
        has_met_call = bool(self._open) or timer.number < self._timers_at_return
        return has_met_call or len(self._lane.timers.pending) > 1

    def _fire_new_timer(self, timer: Timer) -> None:
        """Fires a timer that the order does not have. It gets a position unless it was alone."""
        if self._needs_position(timer):
            self._overlap_all()
            origin = None if timer.call is None else timer.origin
            self.log.insert(Entry(Event("fired", timer.name), origin=origin))
            self.log.require_open_calls()
        if self._has_any_recovered and not self._unknown:  # it may poll [RUN-ORDER-FAILED]
            self._has_recovered = True
        self._outside.is_spontaneous = True
        self._lane.fire(timer)

    def _notice_movement(self) -> None:
        if not self.is_moving:
            self._outside.notice()
            self.move()

    def _interrupt(self, ticket: Ticket) -> None:
        if ticket.is_interrupted or self._calls.is_over:
            return
        self._notice_movement()
        self._resume_after(ticket)
        ticket.is_interrupted = True
        self._outside.interrupted.append(ticket)

    def _explain_interruptions(self) -> None:
        outside = self._outside
        if outside.interrupted and any(map(outside.is_unexpected, outside.interrupted)):
            error = outside.explain_interruptions()
            if error is not None:
                self._abort(error)
        outside.settle()

    def _abort(self, error: Nondeterministic) -> None:
        self._calls.abort(error)
        self._release_all()

    # When the workflow is idle

    def is_blocked(self) -> bool:
        """Returns whether calls or timers wait for a recorded event that has not happened."""
        has_calls = bool(self._held or self._listed) or self._has_unplaced_calls()
        return has_calls or self._has_blocked_timer()

    def _has_blocked_timer(self) -> bool:
        """Returns whether a timer has its position behind a call that the workflow has not made."""
        pending = self._lane.timers.pending
        head = self.log.head
        if not pending or head is None or not self.log.is_replaying:
            return False
        if head.event.key in self._by_key or head.event.key in pending:
            return False
        return any(self.log.expects(Event("fired", name)) for name in pending)

    def sleepers(self) -> set[Task | None]:
        """Returns the branches whose timer a replay does not wait for."""
        timers = (one for one in self._lane.timers.pending.values() if one.wakes_its_task)
        return {timer.task for timer in timers if self._outside.is_decided(timer)}

    def fire_timer(self, branches: Collection[Task], outside: Outside, *, is_patient: bool) -> bool:
        """Fires a timer that the replay needs, and returns whether the workflow can continue.

        `is_patient` says that the pass still waits for the branches that are outside.
        """
        waits_outside = bool(outside.tasks) and not self._calls.has_returned
        head = self.log.head
        if self._is_timer_preceded():
            return self._end_cancelled()  # or a sleeping branch would hold it up for a lease
        if timer := self._outside.timer_to_fire(branches, waits_outside=waits_outside):
            if head is not None and head.event.kind == "fired":
                self._repeat_timer(timer)
            else:
                self._lane.fire(timer)
        elif timer := self._outside.overdue_timer(outside if is_patient else Outside()):
            self._fire_new_timer(timer)
        else:
            return False
        self.move()
        return True

    def _is_timer_preceded(self) -> bool:
        """Returns whether a timer is next, but a call without a position has to end before it."""
        head = self.log.head
        if head is None or head.event.kind != "fired":
            return False
        is_gated = any(self._calls.is_gated(ticket.key) for ticket in self._unknown)
        is_cancelled = any(ticket.is_interrupted for ticket in self._unknown)
        return is_gated or is_cancelled or self.awaits_added_step()

    def awaits_added_step(self) -> bool:
        """Returns whether the next event may follow a new step that waits to run."""
        waits = self._added_waits()
        return any(
            one.kind == "time" and keys.SLEEP + one.key not in self._records for one in waits
        )

    def _added_waits(self) -> list[Wait]:
        """Returns the waits of calls that a replay makes though the order does not know them."""
        if not self._unknown or not self.log.is_replaying or keys.CANCEL in self._records:
            return []
        waits = self._calls.all_waits().values()
        return [
            one for one in waits if self._by_key.get(self._calls.whole_of(one.key)) in self._unknown
        ]

    @property
    def awaits_interruption(self) -> bool:
        """Whether something that the engine cannot see has to cancel a call next."""
        return self._outside.awaits_interruption

    def unblock(self, branches: Collection[Task], *, waits_outside: bool) -> bool:
        """Skips what will not happen, now that the workflow is idle. [RUN-ORDER-CHANGED]

        Returns whether a call can continue.
        """
        if self._end_cancelled():
            return True
        if self._admit_early(list(self._early)):  # the next event may follow one of them by now
            self.move()
            return True
        has_skipped = False
        while (head := self.log.head) is not None and self.is_blocked():
            if self._calls.is_gated(head.event.key) or self._is_timer_preceded():
                break
            if keys.CANCEL not in self._records:
                error = self._outside.check_skipping(branches, waits_outside=waits_outside)
                if error is not None:
                    self._abort(error)
                    return True
            if head.event.kind != "fired":
                self.log.skipped.append(head.event.key)
                self._log_added_waits(head.event.key)
            self.log.skip(head.event)
            has_skipped = True
            was_moved = self._outside.take_moved(head)
            if self._advance():
                break
            if was_moved and self._outside.timer_to_fire(branches, waits_outside=waits_outside):
                break  # the next timer has moved with it
        if has_skipped:
            self.move()
        return has_skipped

    def _end_cancelled(self) -> bool:
        """Ends a cancelled call without a position, and returns whether there is one."""
        first = first_parked(self._unlisted)
        if first is None or first.event.kind != "cancelled":
            return False
        self._release_first(self._unlisted)  # it is new, and the next event may wait for its end
        self.move()
        return True

    def _log_added_waits(self, skipped: str) -> None:
        """Logs that a skipped call may only be late: nothing tells that from a removed one."""
        if added := self._added_waits():
            log.warning(
                "%s: its replay continues without %r while the new call %r waits, and may diverge. "
                "If the one follows the other, put the new call behind `run.patched`",
                self._records.claim.holder.workflow,
                skipped,
                added[0].key,
            )

    # When a kept pass resumes [RUN-CACHE]

    def continues(self, news: Collection[str]) -> None:
        """Notes new records. No call is released until all that they wake have ended."""
        self._ranking.extend(news)
        self.move()

    def wakes(self, key: str, wait: Wait, *, is_overdue: bool) -> None:
        """Gives a call whose wait has ended between two turns the rank that a replay would."""
        if (ticket := self._by_key.get(key)) is None:
            return
        ticket.rank = self._ranking.of(key)
        if ticket.rank is LIVE and wait.kind in ("value", "message"):
            self._looking[ticket] = Rank(Source.FOUND)
            if is_overdue and wait.due is not None:
                self.note_overdue(key, wait.due)

    # What is recorded

    @property
    def is_unsaved(self) -> bool:
        """Whether something has happened that is not recorded yet."""
        return self.log.saved < self.log.required

    @property
    def delays_steps(self) -> bool:
        """Whether a step function has to await `admit` before it begins."""
        if self.is_moving and (self._listed or self._unlisted):
            return True
        return self.log.saved < self.log.required

    async def admit(self) -> None:
        """Waits until a step function may begin.

        That is when the order is recorded. Before, all calls that can be released are: the steps
        that follow them then begin together, and the store can write their results in one commit.
        """
        if self.is_moving and (self._listed or self._unlisted):
            self._admitted.append(admitted := self._loop.create_future())
            await admitted
        await self.log.save()

    async def save(self) -> None:
        """Records what has happened, before anything follows from it."""
        await self.log.save()

    def suspending(self) -> None:
        """Notes the open waits, so that the next pass takes their results as they arrived."""
        self.log.require_open_calls()
