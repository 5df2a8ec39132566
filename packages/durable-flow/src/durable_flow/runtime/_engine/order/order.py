"""`Order`: takes each call from its beginning to its return, in the recorded order.

Take `gather(run.step("a", …), run.step("b", …))`, where `b` ends first:

    first pass   open a, open b    they overlap, so each needs a position
                 finish b          b is parked; the pass is quiet, so b is released    order: b
                 finish a          likewise                                            order: b, a
    replay       open a, open b    both have results, and are parked
                 advance           releases b, waits until the pass is quiet, releases a

A call that is alone skips all this: see `is_alone` and `may_return`. The special cases have a
module each: `timers`, `deadlines`, `outside_events`, `changed_code`, `recovery`, `old_history`,
`overtaking`, `interleaving` and `stall`.
"""

import asyncio
from collections.abc import Callable, Collection, Container
from datetime import datetime

from durable_core import keys
from durable_core.contract import Wait
from durable_core.errors import Cancelled
from durable_flow.runtime._engine.order.changed_code import AddedCalls
from durable_flow.runtime._engine.order.deadlines import Deadlines
from durable_flow.runtime._engine.order.interleaving import Interleaving
from durable_flow.runtime._engine.order.old_history import OldHistory
from durable_flow.runtime._engine.order.outside_events import OutsideEvents
from durable_flow.runtime._engine.order.overtaking import Overtaking, PositionNeeded
from durable_flow.runtime._engine.order.parking import Parking
from durable_flow.runtime._engine.order.recorded import OrderLog
from durable_flow.runtime._engine.order.recovery import Recovery
from durable_flow.runtime._engine.order.tickets import (
    CANCELLATION,
    LIVE,
    Parked,
    Rank,
    Ranking,
    Source,
    Ticket,
)
from durable_flow.runtime._engine.order.timers import TimerOrder
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime._engine.suspension import Calls
from durable_flow.runtime._functions.scope import scope
from durable_flow.runtime._introspection.tasks import Task
from durable_flow.runtime._introspection.uncancellable import until_done
from durable_flow.runtime.history._order import Entry, Event


class Order:
    """Decides when each call of a pass begins working, and when it returns to the workflow."""

    def __init__(
        self,
        calls: Calls,
        records: Records,
        log: OrderLog,
        protected: Container[str | None],
        *,
        is_recorded_first: bool,
    ) -> None:
        self._calls = calls
        self._records = records
        self._loop = asyncio.get_running_loop()
        self._lane = lane = calls.lane
        self.log = log
        self.ranking: Ranking = Ranking(records, self.log)
        self.parking: Parking = Parking(self.log, self.ranking)
        self._writing: list[Ticket] = []  # steps that are about to record their results
        # The futures of the steps that wait in `admit` or `settle`.
        self._admitted: list[asyncio.Future[None]] = []
        # Whether `_tick` will run when the lane is next quiet: see `move`.
        self.is_moving: bool = False
        self.has_interrupted_call: bool = False
        # Set by `refuse_skips`, once the pass has held a call back from beginning.
        self.refuse_skip: Callable[[], Exception | None] | None = None
        # Whether the first order record is written before parallel calls begin. Some tools turn
        # this off.
        self._is_recorded_first = is_recorded_first
        lane.hand_over_timers(when_due=self.move, when_set=self._notice_timer)

        # The special cases
        self.outside: OutsideEvents = OutsideEvents(
            records.workflow, log, self.parking.by_key, lane
        )
        self.added: AddedCalls = AddedCalls(calls, records, self.log, self.parking)
        self._old = OldHistory(calls, records, self.log, self.parking)
        self._interleaving = Interleaving(calls)
        self._recovery = Recovery()
        self.overtaking: Overtaking = Overtaking(self.log, self.parking)
        self.deadlines: Deadlines = Deadlines(calls, records.claim, log, self.parking, protected)
        self.timers: TimerOrder = TimerOrder(
            lane, self.log, self.parking, self.outside, self.added, self._recovery, self.deadlines
        )

    # 1. A call opens

    def is_alone(self, key: str) -> bool:
        """Returns whether a call needs no position in the order of parallel calls.

        That is so if nothing else is running, and for an item of `run.each`.
        """
        may_need_position = self.parking.open or key in self.log.known
        if not may_need_position and self._lane.is_quiet:
            return True
        return key in self._calls.each_of  # only the whole `each` has a position in the order

    def open_alone(self, key: str) -> Ticket | None:
        """A faster `open`, for a step without a record for which `is_alone` has just been true."""
        calls = self._calls
        is_ordered = scope.get() is calls.mark and key not in calls.each_of
        if not is_ordered or calls.state.is_over:
            return None
        if self.outside.is_unexplained or self.log.is_replaying or self._recovery.unrecorded:
            return self.open(key)
        task = calls.current_task()
        last_caller = self._interleaving.last_caller
        if last_caller is None or last_caller() is not task:
            self._interleaving.notice_handover(task)
        ticket = Ticket(key, task, LIVE, False)
        self.parking.add(ticket)
        return ticket

    def open(
        self, key: str, parts: Collection[str] = (), *, is_wait: bool = False
    ) -> Ticket | None:
        """Registers a new call, and returns its `Ticket`, or `None` if the call is not ordered.

        `parts` are the steps of an `each`. `is_wait` says that the call waits for a signal or a
        message.
        """
        calls, parking = self._calls, self.parking
        is_ordered = scope.get() is calls.mark and key not in calls.each_of
        if not is_ordered or calls.state.is_over:
            return None
        rank = self.ranking.of_last(parts) if parts else self.ranking.of(key)
        is_known = key in self.log.known
        self._explain_opening(key)
        if rank is not LIVE and self._old.returns_inline(key):
            self.move()
            return None
        task = calls.current_task()
        ticket = Ticket(key, task, rank, is_known)
        self._check_overlap(ticket, task)
        # After a failure without a record, a new call may be a reaction to it, and so needs a
        # position. [RUN-ORDER-KEPT]
        if rank is LIVE and self._recovery.unrecorded:
            parking.overlap(ticket)
            self.log.require_open_calls()
        parking.add(ticket)
        is_missing_from_replay = not is_known and self.log.is_replaying
        if is_missing_from_replay or key in self.log.added:
            self._open_added(ticket, is_wait=is_wait)
        if is_wait and rank is LIVE:
            parking.promise_rank(ticket, Rank(Source.FOUND))
        # Write the first order record now. A rival call may have yet to open, and after a crash
        # this call's result would otherwise return inline and win the race. [RUN-ORDER-FIRST]
        # Test: `test_a_race_keeps_its_winner_after_a_crash_at_any_write`.
        if rank is LIVE and self._interleaving.is_noticed and self._is_recorded_first:
            self.log.require_existence()
        return ticket

    def _check_overlap(self, ticket: Ticket, task: Task) -> None:
        """Notes whether other calls or branches run beside a new call, which then gets ordered."""
        parking = self.parking
        has_work = ticket.rank is LIVE
        if parking.open:
            parking.overlap_all()
            parking.overlap(ticket)
            # Write the first order record now. If the pass failed among parallel steps, it would
            # leave results without an order, and the next pass would take that for an old history.
            # [RUN-ORDER-OLD]
            # Test: `test_parallel_steps_of_a_failed_pass_are_not_taken_for_an_old_history`.
            if has_work and self._is_recorded_first:
                self.log.require_existence()
            return
        if has_work:
            self._interleaving.notice_handover(task)
        if not self._lane.is_quiet:
            self.move()
            if has_work and not self.log.exists:
                self._interleaving.notice_runnable(task)

    # 2. The call begins its work

    def may_begin(self, ticket: Ticket) -> bool:
        """Returns whether a call may run now. If not, the call awaits `defer`. [RUN-ORDER-LOSER]

            quote = asyncio.create_task(run.step("quote", quote))  # has no result
            await run.step("winner", win)
            quote.cancel()

        On replay "quote" is made before "winner" returns, and must not run again. So no call
        without a result begins before the recorded order has been replayed.
        Test: `test_the_loser_of_a_race_does_not_begin_during_a_slow_replay`.
        """
        has_result = ticket.rank is not LIVE and not ticket.is_early
        is_free = has_result or ticket is self._old.running_alone
        ticket.has_begun = is_free or not (self.log.is_replaying or self.parking.deferred)
        return ticket.has_begun

    async def defer(self, ticket: Ticket) -> None:
        """Waits until the call may do its work."""
        released = self._loop.create_future()
        self.parking.defer(ticket, released)
        if not ticket.is_known:
            self.added.defer(ticket)
        self.move()
        try:
            await self._calls.park(ticket.key, released)
        except asyncio.CancelledError:
            self._interrupt(ticket)
            raise
        finally:
            self.parking.end_deferral(ticket)

    @property
    def delays_steps(self) -> bool:
        """Whether a step function has to await `admit` before beginning."""
        has_parked = self.parking.expected or self.parking.unexpected
        if self.is_moving and has_parked:
            return True
        if self.deadlines.is_in_use and self.deadlines.may_stop_step:
            return True
        return self.log.saved < self.log.required

    async def admit(self) -> None:
        """Waits until a step function may begin.

        The order first releases every parked call possible, and is then recorded. So the steps that
        follow those calls begin together, and the store can write the results in one commit.
        """
        await self.release_parked()
        await self.log.save()

    async def release_parked(self) -> None:
        """Waits until the parked calls are released, like `admit`, but does not save the order."""
        has_parked = self.parking.expected or self.parking.unexpected
        if (self.is_moving and has_parked) or self.deadlines.may_stop_step:
            await self.settle()

    async def settle(self) -> None:
        """Waits until the workflow has reacted to all that has happened."""
        self.move()
        self._admitted.append(admitted := self._loop.create_future())
        await admitted

    def begin_wait(self, key: str) -> None:
        """Notes that a call has to wait, so that it no longer holds back other calls' returns."""
        parking = self.parking
        if self._old.running_alone is not None:
            # Keep the other branches paused only after an inline return. Before the first one no
            # branch can get ahead, and the waiting step may be the loser of a race.
            # Test: `test_an_added_step_that_retries_in_a_loser_does_not_hold_up_the_race`.
            stays_paused = self._old.caller is not None and self.added.has_waiting_step()
            if not stays_paused:
                self._resume_after(parking.by_key.get(self._calls.ordered_as(key)))
        if (ticket := parking.by_key.get(key)) is not None:
            was_looking = parking.begin_wait(ticket)
            if was_looking and (ticket.overlaps or self._lane.timers.due):
                self.move()

    def rank_by_deadline(self, key: str, due: datetime) -> None:
        """Ranks a call that ends at its deadline behind waits that found a signal or message."""
        if (ticket := self.parking.by_key.get(key)) is not None:
            self.parking.promise_rank(ticket, Rank(Source.DUE, due.timestamp()))

    def rank_by_entry(self, key: str, entry: str) -> None:
        """Ranks a wait that found a signal or message immediately, by its number in the inbox."""
        if (ticket := self.parking.by_key.get(key)) in self.parking.looking:
            self.parking.promise_rank(ticket, Rank(Source.FOUND, keys.inbox_number(entry)))

    def rank_by_arrival(self, key: str, record: str) -> None:
        """Ranks a wait among the signals and messages, by when the record that ends it arrived.

            await asyncio.wait([result_of(a), result_of(b)], ...)  # both ended between two passes

        Test: `test_the_workflow_that_ended_first_wins_a_race`.
        """
        if (ticket := self.parking.by_key.get(key)) is not None:
            self.parking.promise_rank(ticket, self.ranking.of_arrival(record))

    def begin_write(self, key: str) -> None:
        """Prepares the position of a step that is about to record its result.

        If the step needs a position in the order, result and position can share one commit.
        """
        ticket = self.parking.by_key.get(key)
        if ticket is None:
            return
        if ticket.overlaps or self.is_moving:
            self._writing.append(ticket)
            self._position_writing_steps()

    def _position_writing_steps(self) -> None:
        """Gives steps their positions while they write their results, so one commit has both.

        This is not done while another call waits for a position, or after a failure that has no
        record: [RUN-ORDER-FAILED]

            approval = asyncio.create_task(run.awaiting("approval", bool))
            exporting = asyncio.create_task(run.step("export", export))
            try:
                await run.step("pay", pay)  # raises once
            except OSError:
                approval.cancel()
                await exporting
                raise

        The position of "export" would be recorded together with that cancellation, and the retry
        would wait for the cancellation.
        Test: `test_a_retry_does_not_wait_for_what_followed_the_failure_later`.
        """
        if not self._writing:
            return
        has_others_first = self.log.is_replaying or self.parking.has_calls_without_position()
        has_unrecorded_cause = self.outside.is_unexplained or self._recovery.unrecorded
        if has_others_first or has_unrecorded_cause:
            self._writing.clear()
            return
        for ticket in self._writing:
            will_return = not ticket.is_interrupted and ticket in self.parking.open
            if ticket.overlaps and will_return:
                self.log.book(Event("returned", ticket.key))
                self.log.save_soon()
        self._writing = [ticket for ticket in self._writing if not ticket.overlaps]

    # 3. The call returns, or is cancelled

    def position_failure(self, ticket: Ticket) -> None:
        """Gives a position to a failure without a record, if other branches may go on after it.

            asyncio.create_task(book_if_first("north"))  # raises once, while no other call is open
            await asyncio.sleep(1)
            await book_if_first("south")

        Without a position, the retry would come before "south". [RUN-ORDER-RETRIED]
        Test: `test_a_step_that_has_failed_alone_returns_behind_the_later_calls_too`.
        """
        if ticket.overlaps or ticket.rank is not LIVE or self._records.result_of(ticket.key):
            return
        if len(self._lane.paths()) > 1:
            self.parking.overlap(ticket)

    def may_return(self, ticket: Ticket) -> bool:
        """Lets a call return immediately if no other call is open.

        If not, the call awaits `finish`. [RUN-ORDER-ALONE]
        """
        if self._calls.state.is_over:
            return True
        if ticket is self._old.running_alone and self._resume_after(ticket):
            self._old.insert_added_return(ticket.key)
            return True
        needs_position = ticket.overlaps or ticket.is_known
        if needs_position or not self._lane.is_quiet:
            return False
        if not self.parking.is_in_use:
            self.parking.mark_in_use()
        return True

    async def finish(self, ticket: Ticket, error: BaseException | None = None) -> None:
        """Waits until the call may return to the workflow, or raise its error there.

            while not is_late():
                await asyncio.sleep(0)
            quote.cancel()  # the order has just released this call, whose task has yet to run

        The workflow never sees that call return, so the return loses the position. Otherwise the
        call would return on replay.
        Test: `test_a_step_that_is_cancelled_just_after_its_release_stays_cancelled`.
        """
        event = Event("returned", ticket.key)
        # A new `Cancelled` goes to the front of the order. The next recorded event may be a failed
        # step, which cannot end until this call has raised.
        # Test: `test_the_chosen_call_raises_before_a_failed_step_that_has_a_position`.
        is_new_cancelled = isinstance(error, Cancelled) and not self.log.expects(event)
        if is_new_cancelled:
            self.log.put_first(event)
        elif isinstance(error, Exception) and self._records.result_of(ticket.key) is None:
            self._recovery.add_unrecorded(ticket.key)
        del error  # avoids a reference cycle: its traceback holds the caller's frame
        parked = self._park(ticket, event, self.parking.take_rank(ticket))
        try:
            await self._calls.park(ticket.key, parked.released)
        except asyncio.CancelledError:
            self._interrupt(ticket)
            if self.parking.expected.get(parked.event) is parked:
                self.parking.take_expected(parked.event)
            elif not parked.released.cancelled() and not self._calls.state.is_over:
                self.log.retract(parked.event)
            raise

    def interrupt(self, key: str) -> None:
        """Notes that the workflow has just cancelled a call, which may take a while to end."""
        if (ticket := self.parking.by_key.get(self._calls.ordered_as(key))) is not None:
            self._old.count_rounds_of(ticket)
            self._interrupt(ticket)

    async def finish_cancelled(self, ticket: Ticket) -> None:
        """Waits until a cancelled call may raise `CancelledError` in the workflow.

        Further cancellations do not shorten the wait.
        """
        if self._calls.state.is_over:
            return
        self.parking.take_rank(ticket)
        # A write to the store may end long after it was cancelled. Call `move` first, so that
        # `_interrupt` does not take this late end for an outside event, such as a timer.
        # Test: `test_a_transaction_that_ends_late_was_not_cancelled_by_a_timer`.
        self.move()
        self._interrupt(ticket)
        event = Event("cancelled", ticket.key)
        if await self._old.repeat_cancellation(event):
            return
        # A cancellation that may come from a timer is parked, so that the order notes its cause.
        if not self.outside.is_spontaneous and self._old.cancels_inline(ticket, event):
            return
        parked = self._park(ticket, event, CANCELLATION)
        uncancellable = until_done(parked.released, self.move)
        await self._calls.park(ticket.key, parked.released, uncancellable)

    def _park(self, ticket: Ticket, event: Event, rank: Rank) -> Parked:
        parked = self.parking.park(ticket, event, rank, self._loop.create_future())
        self.move()
        return parked

    def close(self, ticket: Ticket) -> None:
        """Notes that a call has ended, in whichever way."""
        self.parking.remove(ticket)
        if ticket in self.added.open:
            self.added.close(ticket)
            self._resume_after(ticket)
            self.move()
        ticket.task = None
        if self._lane.timers.count:
            self.timers.mark_end_of_call()
        # A due timer may have been held back until this call had ended.
        if self.deadlines.is_in_use and self._lane.timers.due:
            self.move()
        if self._interleaving.is_noticed:
            self.log.require_existence()
        for closed in ticket.awaited_by:
            if not closed.done():
                closed.set_result(None)

    async def wait_until_closed(self, key: str) -> None:
        """Waits until no call of a name is open."""
        while (ticket := self.parking.by_key.get(key)) is not None:
            closed = self._loop.create_future()
            ticket.awaited_by += (closed,)
            # Park under another key, so that this wait does not count as an open call of that name.
            await self._calls.park(keys.AGAIN + key, closed)

    # 4. Whenever the pass is quiet, one call is released

    def move(self) -> None:
        """Arranges for parked calls to be released as soon as the lane's queue is empty.

        Until then the workflow is still reacting to the last event.
        """
        if not self.is_moving:
            self.is_moving = True
            self._lane.call_when_quiet(self._tick)

    def _tick(self) -> bool:
        """Releases one call or fires one timer, and returns whether there was any."""
        if not self._lane.is_paused:
            self._old.forget_caller()
        if self._calls.state.is_over:
            self._release_all()
        else:
            self.deadlines.restore()
            if self._is_undisturbed() and self._release_head():
                return True
            self._explain_interruptions()
            self._position_writing_steps()
            has_advanced = not self._lane.is_paused and self.advance()
            if has_advanced or self.timers.fire_due(self._calls.listener, self.abort):
                return True
        self._stop_moving()
        return False

    def _stop_moving(self) -> None:
        """Lets the steps that wait in `admit` begin, as no call is left to release."""
        self._lane.stop_calling_when_quiet()
        self._writing.clear()
        self.is_moving = False
        for admitted in self._admitted:
            if not admitted.done():
                admitted.set_result(None)
        self._admitted.clear()
        self._calls.check_after_order()

    def _is_undisturbed(self) -> bool:
        """Returns whether no special case applies, as in the replay of a plain `gather`."""
        outside = self.outside
        has_moved = outside.interrupted or outside.is_spontaneous or outside.is_unexplained
        has_added = self.parking.added or self.added.early or self._lane.is_paused
        return not (has_moved or has_added or self._writing)

    def _release_head(self) -> bool:
        """Releases the next call of the recorded order, if it is parked. Returns whether it was."""
        head = self.log.head
        if head is None or (parked := self.parking.take_expected(head.event)) is None:
            return False
        self.log.advance()
        self.added.forget_ended()
        if head.event.kind == "returned":
            is_rerun = parked.ticket.rank is LIVE
            self._recovery.skip_if_recovered(
                has_recovered=is_rerun and head.event.key in self._records
            )
        self.parking.release(parked)
        return True

    def advance(self) -> bool:
        """Lets the next call continue, and returns whether there is one."""
        parking, added = self.parking, self.added
        self._pass_settled_events()
        head = self.log.head
        # Let the added calls proceed whose preceding events have now been replayed. `Stall` does so
        # too, but only once the workflow is idle.
        # Test: `test_an_early_step_begins_while_another_added_step_runs`.
        if added.early and added.admit_early(list(filter(self.log.is_past, added.early))):
            return True

        # The call of the next recorded event is parked, and can be released.
        if head is not None and (parked := parking.expected.get(head.event)) is not None:
            if added.precedes(parked):
                return parking.release_first(parking.added)
            return self._release_head()
        # The next recorded event is a timer. Any open added call has to end first: it would have a
        # position if it had been open when the timer fired.
        # Test: `test_a_timer_does_not_fire_early_because_a_step_was_added`.
        if (timer := self.outside.next_timer()) is not None and not added.open:
            self.timers.repeat(timer)
            return True

        # The next recorded event is the failure of a step that will run again, or the replay has
        # already gone past such a failure.
        if self.overtaking.pass_failures():
            return True
        if self.overtaking.overtaken:
            return self._advance_past_failures()

        # The replay is over: deferred calls begin, and the others return as they come.
        if not self.log.is_replaying:
            if parking.deferred:
                return parking.begin(list(parking.deferred))
            is_call_next = head is None and not self.deadlines.is_before_parked()
            return is_call_next and parking.release_first(parking.unexpected, parking.added)

        # The next recorded event cannot happen until some call has done its work.
        assert head is not None
        ticket = parking.by_key.get(head.event.key)
        if head.event.kind == "returned" and ticket is not None:
            # The next call has no result, so it has to run. Begin all deferred calls, because its
            # step function may need the others.
            return ticket in parking.deferred and parking.begin(list(parking.deferred))
        return added.advance(head.event)

    # 5. The pass ends

    def keep_timers(self, *, is_complete: bool) -> bool:
        """Notes the deadlines of the pending timers, and returns whether the pass may suspend.

        If a deadline has already passed, that timer fires and the pass goes on. `is_complete` is as
        in `Deadlines.record`.
        """
        if (timer := self.deadlines.overdue()) is not None:
            self.timers.fire_new(timer)
            self.move()
            return False
        self.deadlines.record(is_complete=is_complete)
        return True

    def require_open_calls(self) -> None:
        """Has the next order record list the open waits, so their results rank by arrival."""
        self.log.require_open_calls()

    @property
    def is_unsaved(self) -> bool:
        """Whether the order has changes that still have to be recorded."""
        return self.log.saved < self.log.required

    def release_cancelled(self) -> None:
        """Lets the cancelled calls end out of order, because the pass is over.

            async with asyncio.TaskGroup() as group:
                group.create_task(run.step("slow", slow))  # is cancelled, and then parked
                group.create_task(run.step("charge", decline))  # raises

        If the worker cancels the pass now, the cancellation never reaches "slow": a `TaskGroup`
        passes on only the first cancellation.
        Test: `test_a_pass_can_be_cancelled_while_a_cancelled_step_waits_for_its_position`.
        """
        self.parking.release_cancelled()

    def abort(self, error: Exception) -> None:
        """Ends a pass that cannot repeat the recorded order, or must not go on."""
        self._calls.abort(error)
        self._release_all()

    def refuse_skips(self, refuse: Callable[[], Exception | None]) -> None:
        """Sets a check to run before a recorded return is skipped. Its error fails the pass."""
        self.refuse_skip = refuse

    def _release_all(self) -> None:
        """Releases every call, because the pass is over: none can begin anything any more."""
        self.parking.release_all()
        self.added.forget_deferred()
        self.outside.settle()
        self._lane.fire_due()

    # Methods for the code that handles cancellations, failures and cached passes

    def expects_return(self, key: str) -> bool:
        """Returns whether a call has returned on an earlier pass, and has not on this pass."""
        return self.log.expects(Event("returned", key))

    def is_next(self, key: str) -> bool:
        """Returns whether the return of a call is the next event of the order."""
        head = self.log.head
        return head is not None and head.event == Event("returned", self._calls.ordered_as(key))

    def callers(self) -> list[Task]:
        """Returns the branches that are in a call."""
        return [ticket.task for ticket in self.parking.open if ticket.task is not None]

    def keep_return(self, key: str) -> None:
        """Keeps a failed call's position even if the call is repeated: a replay raises it too."""
        self._recovery.drop_unrecorded(key)

    def mark_replayed_failure(self) -> None:
        """Notes that a step raises its recorded exception without going through the order."""
        self.outside.mark_replayed_failure()

    def position_passed_over(self, key: str) -> None:
        """Records in the order when `Cancelled` is raised past a shielded call that stays open.

        The entry looks like a return of that call, which gets a second position when it really
        returns. Without the first position, a replay would take the calls of the cleanup for
        removed calls.
        Test: `test_a_cleanup_beside_a_shield_keeps_its_order`.
        """
        self.move()
        if (ticket := self.parking.by_key.get(self._calls.ordered_as(key))) is None:
            return
        self.parking.overlap(ticket)
        event = Event("returned", ticket.key)
        if self.is_next(key):
            return self.log.advance()
        if self.log.expects(event):
            self.log.skip(event)
        self.log.insert(Entry(event))

    def resume_with(self, news: Collection[str]) -> None:
        """Ranks the records that arrived while the pass was cached, before any call is released."""
        self.ranking.extend(news)
        self.move()

    def rank_woken(self, key: str, wait: Wait, *, is_overdue: bool) -> None:
        """Ranks a call that a cached pass wakes, in the same way as a replay would."""
        if (ticket := self.parking.by_key.get(key)) is None:
            return
        ticket.rank = self.ranking.of(key)
        if ticket.rank is LIVE and wait.kind in ("value", "message"):
            self.parking.promise_rank(ticket, Rank(Source.FOUND))
            if is_overdue and wait.due is not None:
                self.rank_by_deadline(key, wait.due)

    # Helpers that connect the special cases to the methods above

    def _explain_opening(self, key: str) -> None:
        """Notes in the order why a call begins, if the cause is not another call's return.

            approval = asyncio.create_task(run.awaiting("approval", bool))
            for _ in range(2):
                with suppress(ConnectionError):
                    return await run.step("ship", ship)  # raises once

        A replay calls "ship" only once, so the failure loses its position when the call is
        repeated. Test: `test_a_step_that_a_loop_repeats_keeps_one_position`.
        """
        if key in self._recovery.unrecorded:
            self._recovery.drop_unrecorded(key)
            self.log.retract(Event("returned", key))
        if self.parking.open:
            self._notice_movement()
        if self.outside.is_unexplained:
            self.outside.explain_beginning(key)

    def _advance_past_failures(self) -> bool:
        try:
            return self.overtaking.advance()
        except PositionNeeded as needed:
            self.abort(needed)
            return True

    def _open_added(self, ticket: Ticket, *, is_wait: bool) -> None:
        is_insertable = self.added.add(ticket)
        # A step with a loaded result counts too: a crash may have come after the result was
        # recorded, but before its position was.
        is_work = not is_wait and ticket.rank.source in (Source.LIVE, Source.LOADED)
        if is_insertable and is_work:
            self._old.pause_for_added(ticket)

    def _resume_after(self, ticket: Ticket | None) -> bool:
        """Resumes the other branches if they are paused for this call, and returns whether so."""
        if ticket is None or ticket is not self._old.running_alone:
            return False
        was_paused = self._old.resume(ticket)
        if was_paused:
            self.move()
        return was_paused

    def _pass_settled_events(self) -> None:
        """Moves past the events that the workflow has repeated by itself, or will not repeat."""
        while (head := self.log.head) is not None:
            if self._has_happened(head.event):
                self.log.advance()
            elif self._recovery.is_obsolete(head.event, self.parking.by_key.get(head.event.key)):
                self.log.skip(head.event)
            else:
                break

    def _has_happened(self, event: Event) -> bool:
        """Returns whether a recorded outside event, which began or cancelled a call, has recurred.

            quote = asyncio.create_task(run.step("quote", quote))
            await asyncio.to_thread(prepare)  # no call of the run
            await run.step("fallback", fallback)  # the order says: began before "quote" returned

        Test: `test_a_call_that_something_outside_has_begun_is_begun_by_it_again`.
        """
        if event.kind == "began":
            return event.key in self.parking.by_key
        if event.kind == "interrupted":
            ticket = self.parking.by_key.get(event.key)
            is_interrupted = ticket is not None and ticket.is_interrupted
            return is_interrupted or Event("cancelled", event.key) in self.parking.expected
        return False

    def _notice_timer(self) -> None:
        # The order may have a position or a deadline for the new timer.
        if self.log.is_replaying or self.log.deadlines:
            self.move()

    def _notice_movement(self) -> None:
        if not self.is_moving:
            self.outside.notice()
            self.move()

    def _interrupt(self, ticket: Ticket) -> None:
        if ticket.is_interrupted or self._calls.state.is_over:
            return
        self._notice_movement()
        self._resume_after(ticket)
        ticket.is_interrupted = self.has_interrupted_call = True
        ticket.interrupted_in = self._lane.causes
        ticket.is_timed_out = self._calls.lane.is_timing_out
        self.outside.add_interrupted(ticket)

    def _explain_interruptions(self) -> None:
        error = self.outside.explain_interruptions()
        if error is not None:
            self.abort(error)
        self.outside.settle()
