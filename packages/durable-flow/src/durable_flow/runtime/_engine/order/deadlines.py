"""Special case: a pass suspends while a timer of asyncio is pending. [RUN-SUSPEND-TIMED]

    async with asyncio.timeout(3600):
        await run.awaiting("paid", bool)

The timer ends with the pass. So the order keeps the timer's deadline, until the timer fires or is
cancelled. Test: `test_a_timeout_around_a_wait_fires_at_its_deadline`.
"""

from collections.abc import Container, Iterable
from datetime import datetime, timedelta
from itertools import count, takewhile

from durable_core.contract import Wait
from durable_core.engines.failures import log
from durable_core.keys import MAX_DURATION
from durable_flow.runtime._claim import Claim
from durable_flow.runtime._engine.lane.timers import Timer, setter_in
from durable_flow.runtime._engine.order.inlined import inlined_deadlines
from durable_flow.runtime._engine.order.parking import Parking
from durable_flow.runtime._engine.order.recorded import OrderLog
from durable_flow.runtime._engine.order.tickets import Source, first_parked
from durable_flow.runtime._engine.suspension import Calls
from durable_flow.runtime.history._order import Event

_TIMER = "an asyncio timer"  # shown to operators as what the workflow waits for
_MOST_POLLS = 20


class Deadlines:
    """Records the deadlines of timers, and restores each to the same timers in later passes.

    Args:
        protected: The steps of cleanups, which run although the workflow is cancelled.

    Attributes:
        waits: The earliest deadline, once the pass is suspended.
    """

    def __init__(
        self,
        calls: Calls,
        claim: Claim,
        order: OrderLog,
        parking: Parking,
        protected: Container[str | None],
    ) -> None:
        self._calls = calls
        self._lane = calls.lane
        self._claim = claim
        self._log = order
        self._parking = parking
        self.waits: tuple[Wait, ...] = ()
        self._protected = protected
        self._around_shields: Container[Timer] = ()
        # Whether the history had recorded deadlines when the pass began.
        self.is_in_use: bool = bool(order.deadlines)
        if self.is_in_use:
            calls.lane.timers.call_when_ended(self._drop_deadline)

    def limit_shields(self, timers: Iterable[Timer]) -> None:
        """Sets the timers that limit how long a cancellation waits for a shield."""
        self._around_shields = set(timers)

    def _yields_to_cancellation(self, timer: Timer) -> bool:
        """Returns whether a deadline does not count, because `Cancelled` has yet to be raised.

            except TimeoutError:
                await run.step("fallback", fallback)  # would run in spite of the cancellation

        Test: `test_twin_a_cancellation_is_not_taken_for_a_timeout`.

        `Cancelled` waits for the retries of a cleanup, so a timeout around the retries has to
        count. Test: `test_a_timeout_ends_the_retries_of_a_cleanup_that_delays_a_cancellation`.
        """
        cancellation = self._calls.cancellation
        is_awaited = timer.call in self._protected or timer in self._around_shields
        return cancellation is not None and not cancellation.is_delivered and not is_awaited

    # Restoring recorded deadlines in a later pass

    def restore(self) -> None:
        """Gives each pending timer the deadline that an earlier pass recorded under its name.

        Call this when the pass is quiet: only then do all timers have their final names.
        """
        recorded, pending = self._log.deadlines, self._lane.timers.pending
        if not recorded:
            return
        for name in recorded.keys() & pending.keys():
            if not self._yields_to_cancellation(timer := pending[name]):
                timer.recorded_as, timer.deadline = name, recorded[name]
                self._log.take_deadline(name)
                self._lane.reset(timer, (timer.deadline - self._claim.now()).total_seconds())

    def _drop_deadline(self, timer: Timer) -> None:
        """Removes the recorded deadline of a timer that has fired or been cancelled.

            async with asyncio.timeout(3600):
                await run.awaiting("paid", bool)  # was in time, last week
                await run.step("audit", audit)  # added

        Test: `test_twin_a_timeout_that_ended_in_time_does_not_fire_in_a_later_replay`.
        """
        if self._calls.state.is_over:
            return
        if timer.deadline is not None:
            self._log.set_deadline(timer.recorded_as, None)
        elif self._log.take_deadline(timer.name) is not None:
            self._log.set_deadline(timer.name, None)

    def overdue(self) -> Timer | None:
        """Returns the first timer whose recorded deadline has passed."""
        self.restore()
        timers = (timer for timer in self._lane.timers.due if timer.deadline is not None)
        return min(timers, key=lambda timer: timer.time, default=None)

    @property
    def may_stop_step(self) -> bool:
        """Whether a recorded deadline has passed, whose timer has to fire before a step begins.

            async with asyncio.timeout(3600):
                await run.awaiting("paid", bool)  # was in time, and then no worker ran for a day
                await run.step("ship", ship)  # would begin, only to be interrupted

        Test: `test_no_step_begins_inside_a_timeout_that_is_over`.
        """
        if not self.is_in_use:
            return False
        deadlines = [timer.deadline for timer in self._lane.timers.due if timer.deadline]
        deadlines += self._log.deadlines.values()
        return bool(deadlines) and min(deadlines) <= self._claim.now()

    def is_before_parked(self) -> bool:
        """Returns whether a timer was due before the sleep that would return next.

        Test: `test_after_an_outage_the_earlier_deadline_wins`.
        """
        first = first_parked(self._parking.unexpected) if self._lane.timers.due else None
        if first is None or first.rank.source is not Source.DUE:
            return False
        timers = filter(self.was_due_at_load, self._lane.timers.due)
        return any(one.deadline and one.deadline.timestamp() < first.rank.place for one in timers)

    def was_due_at_load(self, timer: Timer) -> bool:
        """Returns whether a timer's recorded deadline had passed before this pass began.

        If so, the pass has loaded every record that arrived in time.
        """
        return timer.deadline is not None and timer.deadline <= self._claim.holder.at

    def has_earlier_call(self) -> bool:
        """Returns whether an open call may yet return a result stored before the pass began.

        Test: `test_what_came_in_time_wins_also_after_an_outage`.
        """
        parking = self._parking
        # A wait whose own timeout has expired leaves `looking` once it is parked, so its loaded
        # result has to count too.
        may_return = (
            one
            for one in parking.open
            if one in parking.looking or one.rank.source is Source.LOADED
        )
        return any(one.has_begun for one in may_return)

    def is_long_sleep(self, timer: Timer) -> bool:
        """Returns whether the pass suspends instead of waiting for an `asyncio.sleep`."""
        if timer.kind != "sleep" or not self._parking.open:
            return False
        is_long = timer.time > self._lane.true_time() + self._claim.alive.total_seconds()
        return timer.deadline is not None or (is_long and not self._log.is_replaying)

    # When the pass suspends

    def record(self, *, is_complete: bool) -> None:
        """Queues the deadlines of the pending timers to be recorded, as the pass suspends.

        `is_complete` says that no branch is held up outside the run, so every timer has been set.
        """
        pending = self._lane.timers.pending
        now = self._claim.now()
        renumbered = self._renumbered() if is_complete and self._log.deadlines else {}
        for name, deadline in self._log.deadlines.items():
            # A pending timer is only still listed if a cancellation kept it from getting its
            # deadline. If that has passed, drop it, or it would interrupt the cleanup immediately.
            # Test: `test_a_timeout_in_a_cleanup_fires`.
            is_obsolete = deadline <= now if name in pending else is_complete
            if is_obsolete:
                self._log.set_deadline(name, None)
        # With no ordered call open, the workflow is still waiting for its input.
        if not self._parking.open:
            return
        timers = [one for one in pending.values() if not self._yields_to_cancellation(one)]
        for timer in timers:
            left = max(timer.time - self._lane.true_time(), 0)
            if timer in renumbered:
                left = min(left, max((renumbered[timer] - now).total_seconds(), 0))
            if timer.deadline is None and left < MAX_DURATION.total_seconds():
                self._record_new(timer, timedelta(seconds=left))
        if deadlines := [timer.deadline for timer in timers if timer.deadline is not None]:
            self._parking.overlap_all()
            self.waits = (Wait("time", _TIMER, min(deadlines)),)

    def _renumbered(self) -> dict[Timer, datetime]:
        """Returns the deadlines that pending timers have in the history under another name.

        The stored name has a higher number, or is one of those that `inlined` describes.

            while True:
                with suppress(TimeoutError):
                    return await asyncio.wait_for(run.each("page", fetch, pages), 3600)

        The second timeout is `timeout before page 0#2` at first. In a replay it is `#1`, because
        the cancelled `each` does not come to its item. Histories have both, so the names stay.
        Test: `test_a_repeated_timeout_around_each_keeps_its_deadline`.
        """
        pending, recorded = self._lane.timers.pending, self._log.deadlines
        unused: dict[str, dict[int, datetime]] = {}
        for name in recorded.keys() - pending.keys():
            stem, _, number = name.rpartition("#")
            if number.isdecimal():
                unused.setdefault(stem, {})[int(number)] = recorded[name]
        found = inlined_deadlines(recorded, self._lane)
        for stem, deadlines in unused.items():
            # Only match timers up to the first gap in the numbers. A gap is a timer that has ended
            # in this pass, so the later ones are new.
            named = (pending.get(f"{stem}#{number}") for number in count(1))
            timers = [one for one in takewhile(bool, named) if one and one.call]
            timers = [one for one in timers if one.deadline is None]
            if len(timers) == len(deadlines):
                in_order = [deadlines[number] for number in sorted(deadlines)]
                found.update(zip(timers, in_order, strict=True))
        return found

    def _record_new(self, timer: Timer, left: timedelta) -> None:
        """Notes the deadline of a timer, or logs why it gets none.

            loop.call_later(3600, expired.set)

        A library need not set such a timer on every pass, so the name may go to another timer.
        Test: `test_call_later_is_logged`.

            while not paid.done():
                await asyncio.wait([paid], timeout=1)

        This workflow would be replayed every second, with a longer history each time.
        Test: `test_twin_a_loop_that_polls_comes_to_rest`.
        """
        if self._log.expects(Event("fired", timer.name)):
            return
        if timer.kind == "timer" and not timer.is_of_as_completed:
            self._log_lost(timer, "`call_later` and `call_at` are not durable")
        elif self._lane.timers.streak_of(timer) >= _MOST_POLLS:
            self._log_lost(timer, f"it has fired {_MOST_POLLS} times with no call in between")
        else:
            timer.recorded_as, timer.deadline = timer.name, self._claim.now() + left
            self._log.set_deadline(timer.name, timer.deadline)

    def is_over_after_end(self, timer: Timer) -> bool:
        """Returns whether a timeout around a shielded call has expired, after the function ended.

            async with asyncio.timeout(5):  # `Cancelled` from "paid" leaves this block
                await asyncio.gather(asyncio.shield(shipping), run.awaiting("paid", bool))

        If not, the deadline is noted, and wakes the workflow. A replay drops the deadline of a
        timer that ends, so such a deadline gets a name of its own.
        Test: `test_a_function_that_has_ended_waits_no_longer_than_the_timeout`.
        """
        now = self._claim.now()
        name = timer.name if timer.is_pending else f"ended {timer.name}"
        left = timer.when() - self._lane.true_time() - self._lane.ahead
        limit = now + timedelta(seconds=min(left, MAX_DURATION.total_seconds()))
        deadline = self._log.deadlines.get(name) or timer.deadline or limit
        if deadline > now:
            self._log.set_deadline(name, deadline)
            self.waits += (Wait("time", _TIMER, deadline),)
        return deadline <= now

    def log_unrecorded(self) -> None:
        """Logs the timers around new steps, for whose retries a replay suspends halfway.

        Test: `test_a_timeout_around_the_retries_of_an_added_step_is_logged`.
        """
        waiting = {call.key for call in self._calls.all_waits()}
        for timer in self._lane.timers.pending.values():
            if timer.call in waiting and timer.call not in self._log.known - self._log.added.keys():
                self._log_lost(timer, f"the replay waits for the new call {timer.call!r}")

    def _log_lost(self, timer: Timer, reason: str) -> None:
        message = (
            "workflow %r suspends, and the %s will not wake it: %s. If it has to, use `run.sleep`"
        )
        log.warning(message, self._claim.holder.workflow, setter_in(timer.origin), reason)
