"""Special case: a timer of asyncio fires beside a call. [RUN-ORDER-TIMER]

    quote = asyncio.create_task(run.step("quote", slow_quote))
    await asyncio.sleep(5)
    was_in_time = quote.done()

On replay the step has a result at once, and would always be in time. So the timer gets a position
in the order, and a replay fires the timer there without the delay.
Test: `test_a_timer_that_only_sets_a_variable_fires_again`.
"""

from collections.abc import Callable

from durable_flow.runtime._engine.lane.lane import Lane
from durable_flow.runtime._engine.lane.timers import Timer
from durable_flow.runtime._engine.order.changed_code import AddedCalls
from durable_flow.runtime._engine.order.deadlines import Deadlines
from durable_flow.runtime._engine.order.outside_events import OutsideEvents
from durable_flow.runtime._engine.order.parking import Parking
from durable_flow.runtime._engine.order.recorded import OrderLog
from durable_flow.runtime._engine.order.recovery import Recovery
from durable_flow.runtime._engine.order.tickets import LIVE
from durable_flow.runtime._engine.suspension.call import Listener
from durable_flow.runtime.history._order import Entry, Event


class TimerOrder:
    """Fires the timers of the workflow's branches, and gives each a position if needed."""

    def __init__(
        self,
        lane: Lane,
        order: OrderLog,
        parking: Parking,
        outside: OutsideEvents,
        added: AddedCalls,
        recovery: Recovery,
        deadlines: Deadlines,
    ) -> None:
        self._lane = lane
        self._log = order
        self._parking = parking
        self._outside = outside
        self._added = added
        self._recovery = recovery
        self._deadlines = deadlines
        self._count_at_return: int = 0  # how many timers had been set when the last call ended
        lane.timers.ask_order(lambda name: order.expects(Event("fired", name)))

    def mark_end_of_call(self) -> None:
        """Notes that a call has ended, so timers that are already set have overlapped with it."""
        self._count_at_return = self._lane.timers.count
        self._lane.timers.end_streaks()

    def repeat(self, timer: Timer) -> None:
        """Fires the timer that the order has next."""
        self._log.advance()
        self._parking.mark_in_use()
        self._recovery.stop_skipping()
        self._lane.fire(timer)

    def fire_due(self, listener: Listener | None, abort: Callable[[Exception], None]) -> bool:
        """Fires a timer whose time is over, and returns whether there is one.

        `abort` ends the pass. It is an argument, because storing it would make a reference cycle
        with `Order`.
        """
        if not self._lane.timers.due:
            return False
        timer = next(filter(self._may_fire(), self._outside.unexpected_timers()), None)
        if timer is None or self._has_to_wait(timer, listener):
            return False
        if refusal := self._outside.check_inlined(None if self._parking.open else timer):
            abort(refusal)
            return True
        # With no call open the pass never counts as idle, so `Stall` has not checked whether the
        # order has this timer under an older name.
        if not self._parking.open and self._needs_position(timer):
            self._outside.mark_maybe_moved(timer)
        self.fire_new(timer)
        return True

    def _has_to_wait(self, timer: Timer, listener: Listener | None) -> bool:
        """Returns whether a result that arrived before a timer was due has yet to return."""
        if self._deadlines.was_due_at_load(timer):
            return self._deadlines.has_earlier_call()
        return listener is not None and listener.delays(timer)

    def fire_new(self, timer: Timer) -> None:
        """Fires a timer that the order does not have. Unless alone, the timer gets a position."""
        if self._needs_position(timer):
            self._parking.overlap_all()
            origin = None if timer.call is None else timer.origin
            self._log.insert(Entry(Event("fired", timer.name), origin=origin))
            self._log.require_open_calls()
        if not self._added.open:
            self._recovery.resume_skipping()
        self._outside.mark_timer_fired()
        self._lane.fire(timer)

    def _may_fire(self) -> Callable[[Timer], bool]:
        """Returns a test for whether an unrecorded timer may fire before the pass is idle.

            async with asyncio.timeout(1):  # did not fire
                await run.step("quote", quote)  # is parked behind a call of a slow branch

        The time that a replay takes must not make a call late that once was in time.
        Test: `test_a_slow_replay_does_not_make_a_step_late`.
        """
        if not self._log.is_replaying or not self._parking.open:
            return lambda _: True
        working = [one for one in self._parking.open if one.rank is LIVE and one.has_begun]
        if added := {one.key for one in working if not one.is_known}:
            return lambda timer: timer.call in added
        return lambda _: bool(working)

    def _needs_position(self, timer: Timer) -> bool:
        """Returns whether a timer has overlapped with a call or with another timer."""
        has_met_call = bool(self._parking.open) or timer.number < self._count_at_return
        return has_met_call or len(self._lane.timers.pending) > 1
