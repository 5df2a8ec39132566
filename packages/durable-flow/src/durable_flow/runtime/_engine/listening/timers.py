"""Special case: a timer of asyncio is due beside an open wait. [RUN-LISTEN-TIMER]

    paid = asyncio.create_task(run.awaiting("paid", bool))  # is signalled between two polls
    await asyncio.wait([paid], timeout=5)

The timer is delayed until the store has been polled, and the calls that the poll wakes have
returned. The timer and the calls then get their positions in the recorded order as usual.
Test: `test_what_was_stored_before_a_timer_was_due_wins`.
"""

import asyncio
import math
from collections.abc import Awaitable, Callable, Collection
from contextlib import suppress
from contextvars import Context

from durable_core.errors import Fenced
from durable_flow.runtime._engine.lane.lane import Lane
from durable_flow.runtime._engine.lane.timers import Timer
from durable_flow.runtime._engine.order.order import Order
from durable_flow.runtime._engine.order.tickets import Ticket

_PATIENCE = 2.0  # seconds for which a store that does not reply may delay a timer
# A new timer that is due within this many seconds of the last poll does not poll again: see
# `_is_tick`.
_TICKING = 0.5


class TimerDelay:
    """Decides how long the due timers of one pass wait for the store."""

    def __init__(self, lane: Lane, order: Order, context: Context) -> None:
        self._lane = lane
        self._order = order
        self._context = context
        self._poll: asyncio.Task[None] | None = None
        self._alarm: asyncio.Handle | None = None  # calls `_give_up` after `_PATIENCE`
        self._rivals: Collection[Ticket] = ()  # the waits that were open when the poll began
        self._began_at = -math.inf
        self._ended_at = -math.inf
        self._timers_before = 0  # How many timers had been set when the poll began.
        self.is_polling: bool = False

    def delays(
        self, timer: Timer, rivals: Collection[Ticket], hear: Callable[[], Awaitable[None]]
    ) -> bool:
        """Returns whether a due timer has to wait for a poll.

        When the poll is over, `Order.move` is called, so that the timer is considered again.
        """
        if self.is_polling or self._has_returning_rival():
            return True
        is_covered = timer.number < self._timers_before and timer.time <= self._began_at
        if not rivals or is_covered or self._is_tick(timer):
            return False
        self.stop()
        self.is_polling = True
        self._rivals = rivals
        # The event loop may fire a timer slightly early.
        self._began_at = max(self._lane.true_time(), timer.time)
        self._timers_before = self._lane.timers.count
        self._poll = asyncio.Task(self._hear_first(hear), context=self._context)
        self._alarm = self._lane.later(_PATIENCE, self._give_up)
        return True

    def stop(self) -> list[asyncio.Task[None]]:
        """Delays no timer any longer, and returns the cancelled poll if any."""
        self.is_polling = False
        self._rivals = ()
        if self._alarm is not None:
            self._alarm.cancel()
            self._alarm = None
        if self._poll is None:
            return []
        self._poll.cancel()
        return [self._poll]

    def _is_tick(self, timer: Timer) -> bool:
        """Returns whether a short timer directly follows a timer that has polled.

            while not paid.done():
                await asyncio.sleep(0.01)

        This loop would load a hundred times a second.
        Test: `test_a_ticker_beside_a_wait_keeps_its_pace_and_costs_few_calls`.
        """
        return timer.number >= self._timers_before and timer.time < self._ended_at + _TICKING

    def _has_returning_rival(self) -> bool:
        """Returns whether a competing wait may have found its record, and has yet to return."""
        parking = self._order.parking
        is_looking = any(ticket in parking.looking for ticket in self._rivals)
        if is_looking or (self._rivals and parking.has_calls_without_position()):
            return True
        self.stop()
        return False

    async def _hear_first(self, hear: Callable[[], Awaitable[None]]) -> None:
        with suppress(Exception, Fenced):  # The heartbeat reports an outage or a lost claim.
            await hear()
        self._end_poll()

    def _give_up(self) -> None:
        """Lets all due timers fire, also timers that became due during the poll."""
        self.stop()
        self._began_at = self._lane.true_time()
        self._end_poll()

    def _end_poll(self) -> None:
        self.is_polling = False
        self._ended_at = self._lane.true_time()
        self._order.move()
