"""Special case: the workflow is idle, but the next recorded event has not happened.

    await asyncio.gather(run.step("a", a), run.step("c", c))  # the order says: b, c, a

Here a deploy has removed the call that the order waits for, and the call is
skipped [RUN-ORDER-CHANGED]. In other cases a timer has to fire [RUN-ORDER-TIMER].
Test: `test_a_removed_step_is_skipped_once`.
"""

from collections.abc import Collection

from durable_core import keys
from durable_core.engines.failures import log
from durable_flow.runtime._engine.lane.timers import Timer
from durable_flow.runtime._engine.order.order import Order
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime._engine.suspension import Calls, Outside
from durable_flow.runtime._introspection.tasks import Task
from durable_flow.runtime.history._order import Event


class Stall:
    """Unblocks a replay that is stuck, by firing a timer or skipping a recorded event.

    `IdleCheck` asks this object before it suspends a pass.
    """

    def __init__(self, calls: Calls, records: Records, order: Order) -> None:
        self._calls = calls
        self._records = records
        self._order = order
        self._log = order.log
        self._parking = order.parking
        self._outside = order.outside
        self._added = order.added

    @property
    def awaits_interruption(self) -> bool:
        """Whether something that the engine cannot see has to cancel a call next."""
        return self._outside.awaits_interruption

    def expects_outside_event(self) -> bool:
        """Returns whether the next recorded event came from a timer or from outside the run."""
        return self._outside.expected is not None

    def awaits_added_step(self) -> bool:
        """Returns whether the next event may follow an added step that waits to run."""
        return self._added.has_waiting_step()

    def is_blocked(self) -> bool:
        """Returns whether calls or timers wait for a recorded event that has not happened."""
        parking = self._parking
        has_calls = (
            bool(parking.deferred or parking.expected) or parking.has_calls_without_position()
        )
        return has_calls or self._has_blocked_timer()

    def _has_blocked_timer(self) -> bool:
        """Returns whether a timer has its position behind a call that the workflow has not made.

            # removed: await asyncio.gather(run.step("a", a), run.step("b", b))
            await asyncio.gather(asyncio.sleep(1), asyncio.sleep(1))

        No call is parked, so only the timers show that the replay is stuck.
        Test: `test_a_removed_step_does_not_hold_up_a_timer_that_follows_it`.
        """
        pending = self._calls.lane.timers.pending
        head = self._log.head
        if not pending or not self._log.is_replaying:
            return False
        assert head is not None  # `is_replaying` implies a next event
        if head.event.key in self._parking.by_key or head.event.key in pending:
            return False
        return any(self._log.expects(Event("fired", name)) for name in pending)

    def sleepers(self) -> set[Task | None]:
        """Returns the branches that wait for a timer which the pass need not stay alive for."""
        timers = (one for one in self._calls.lane.timers.pending.values() if one.wakes_its_task)
        is_long = self._order.deadlines.is_long_sleep
        return {timer.task for timer in timers if is_long(timer) or self._outside.is_decided(timer)}

    def fire_timer(self, branches: Collection[Task], outside: Outside, *, is_patient: bool) -> bool:
        """Fires a timer that the replay needs, and returns whether the workflow can continue.

        `is_patient` says that the pass still waits for the branches that await something outside
        the run.
        """
        waits_outside = bool(outside.tasks) and not self._calls.state.has_returned
        head = self._log.head
        if self._is_timer_preceded():
            # End that call now, or a sleeping branch would delay it for a lease duration.
            return self._end_cancelled()
        if timer := self._outside.timer_to_fire(branches, waits_outside=waits_outside):
            if self._refuses_inlined(timer):
                return True
            if head is not None and head.event.kind == "fired":
                self._order.timers.repeat(timer)
            else:
                self._calls.lane.fire(timer)
        elif timer := self._outside.overdue_timer(outside if is_patient else Outside()):
            if self._refuses_inlined(None):
                return True
            self._order.timers.fire_new(timer)
        else:
            return False
        self._order.move()
        return True

    def _refuses_inlined(self, meant: Timer | None) -> bool:
        if refusal := self._outside.check_inlined(meant):
            self._order.abort(refusal)
        return refusal is not None

    def _is_timer_preceded(self) -> bool:
        """Returns whether a timer is next, but a call without a position has to end before it.

            loser.cancel()  # it is in an added step
            await asyncio.wait([loser])  # returned before another branch's `asyncio.sleep` ended

        Test: `test_a_step_added_to_the_loser_of_an_early_answer_does_not_delay_its_end`.
        """
        head = self._log.head
        if head is None or head.event.kind != "fired":
            return False
        is_next_at_gate = any(
            self._calls.is_next_at_gate(ticket.key) for ticket in self._added.open
        )
        is_cancelled = any(ticket.is_interrupted for ticket in self._added.open)
        return is_next_at_gate or is_cancelled or self._added.has_waiting_step()

    def unblock(self, branches: Collection[Task], *, waits_outside: bool) -> bool:
        """Skips what will not happen, and returns whether a call can continue."""
        if self._end_cancelled():
            return True
        # A later deploy may have moved an `early` call, so that the next recorded event now depends
        # on it. Let such calls run before anything is skipped.
        # Test: `test_a_replay_that_needs_an_added_step_sooner_runs_it_and_skips_nothing`.
        if self._added.admit_early(list(self._added.early)):
            self._order.move()
            return True
        has_skipped = False
        while (head := self._log.head) is not None and self.is_blocked():
            if self._calls.is_next_at_gate(head.event.key) or self._is_timer_preceded():
                break
            if keys.CANCEL not in self._records:
                error: Exception | None
                error = self._outside.check_skipping(branches, waits_outside=waits_outside)
                if head.event.kind == "returned" and self._order.refuse_skip is not None:
                    error = self._order.refuse_skip() or error
                if error is not None:
                    self._order.abort(error)
                    return True
            if head.event.kind != "fired":
                self._log.add_skipped(head.event.key)
                self._log_added_waits(head.event.key)
            self._log.skip(head.event)
            has_skipped = True
            was_moved = self._outside.take_moved(head)
            if self._order.advance():
                break
            if was_moved and self._outside.timer_to_fire(branches, waits_outside=waits_outside):
                break  # the deploy has renamed the next timer too, and that one can fire now
        if has_skipped:
            self._order.move()
        return has_skipped

    def _end_cancelled(self) -> bool:
        """Ends a cancelled call without a position, and returns whether there is one.

            objection.cancel()  # an added wait
            await asyncio.wait([objection])
            await asyncio.gather(run.step("a", a), run.step("b", b))  # recorded

        The next recorded event waits for the call's end.
        Test: `test_an_added_call_that_is_cancelled_ends_before_the_recorded_calls_behind_it`.
        """
        if not self._parking.is_cancellation_next():
            return False
        self._parking.release_first(self._parking.unexpected)
        self._order.move()
        return True

    def _log_added_waits(self, skipped: str) -> None:
        """Warns that a skipped call may not have been removed, but may follow an added wait.

            await run.awaiting("approved", bool)  # added
            await run.sleep("expired", HOUR)  # has won a race

        Test: `test_a_replay_that_goes_on_beside_an_added_wait_says_so`.
        """
        if added := self._added.waits():
            log.warning(
                "%s: its replay continues without %r while the new call %r waits, and may diverge. "
                "If the one follows the other, put the new call behind `run.patched`",
                self._records.workflow,
                skipped,
                added[0].key,
            )
