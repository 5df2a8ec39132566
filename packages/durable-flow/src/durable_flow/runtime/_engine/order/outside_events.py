"""Handles a workflow woken by a timer of the event loop or another event outside the run.

    quote = asyncio.create_task(run.step("quote", quote))
    await asyncio.wait([quote, outside], return_when=FIRST_COMPLETED)  # a future of the application
    await run.step("fallback", fallback)  # the order says: began before "quote" returned

Test: `test_a_wakeup_that_cannot_be_repeated_fails_the_pass_before_any_effect`.

[RUN-ORDER-TIMER] A timer set by a branch fires only when the pass is quiet: the workflow has
    finished reacting to the last event. If the timer has met a call or another timer, the firing is
    recorded at a position in the order of parallel calls. A later pass fires the timer at that
    position, without the delay, and not before. When another event outside the run makes the
    workflow begin or cancel a call, the event has a position too, and a later pass waits for the
    event. A pass that cannot repeat the recorded events raises `Nondeterministic` and begins
    nothing.

Example of RUN-ORDER-TIMER: the timeout fires while "quote" runs, so the workflow calls "estimate".
A replay fires the timeout at the same point, without waiting for a second, and does not run "quote"
again.

    try:
        async with asyncio.timeout(1):
            await run.step("quote", quote)
    except TimeoutError:
        await run.step("estimate", estimate)

An older history may have no timers, but only the calls that timers began or interrupted.
"""

from collections.abc import Collection, Mapping
from itertools import filterfalse

from durable_core.engines.failures import log
from durable_core.errors import Nondeterministic
from durable_flow.runtime._engine.lane.lane import Lane
from durable_flow.runtime._engine.lane.timers import Timer, awaiters_among, kind_in, setter_in
from durable_flow.runtime._engine.order.inlined import REFUSAL, is_inlined
from durable_flow.runtime._engine.order.recorded import OrderLog
from durable_flow.runtime._engine.order.tickets import LIVE, Ticket
from durable_flow.runtime._engine.pass_warnings import log_outside_cancellation
from durable_flow.runtime._engine.suspension import Outside
from durable_flow.runtime._introspection.tasks import Task, awaited_futures, is_in_wait
from durable_flow.runtime.history._order import Entry, Event

_WHAT_IT_DID = {
    "began": "once made the workflow start it",
    "interrupted": "once cancelled it",
    "fired": "once fired it",
}


class OutsideEvents:
    """Records that something outside the run began or cancelled a call, and replays that.

    It adds the events `began` and `interrupted` to the order, and finds the timers that a replay
    has to fire.

    Attributes:
        is_spontaneous: The workflow is running although no call was released, as after a timer.
        is_unexplained: The order has no event for that wakeup yet.
        has_replayed_failure: Since that wakeup, a step has raised an exception without a position.
        interrupted: The calls that the workflow has cancelled since the pass was last quiet.
    """

    def __init__(
        self, workflow: str, order: OrderLog, tickets: Mapping[str, Ticket], lane: Lane
    ) -> None:
        self._lane = lane
        self._workflow = workflow
        self._log = order
        self._tickets = tickets
        self._has_logged_skip = False
        self._maybe_moved: set[tuple[str, str]] = set()
        self.is_spontaneous: bool = False
        self.is_unexplained: bool = False
        self.has_replayed_failure: bool = False
        self.interrupted: list[Ticket] = []

    # Recording an outside event when it first happens

    def notice(self) -> None:
        """Notes that something other than the return of a call has woken the workflow."""
        self.is_spontaneous = self.is_unexplained = True

    def mark_timer_fired(self) -> None:
        """Notes that a new timer has woken the workflow, which needs no further event."""
        self.is_spontaneous = True

    def mark_replayed_failure(self) -> None:
        """Notes that a step raises a recorded exception, if a timer or the like woke the pass."""
        self.has_replayed_failure = self.is_spontaneous

    def add_interrupted(self, ticket: Ticket) -> None:
        """Adds a call that the workflow has cancelled."""
        self.interrupted.append(ticket)

    def explain_beginning(self, key: str) -> None:
        """Records that an outside event made the workflow begin a call, unless replaying that."""
        if key in self._log.known and self._log.is_replaying:
            self.is_unexplained = False
        else:
            self._insert(Entry(Event("began", key)))

    def explain_interruptions(self) -> Nondeterministic | None:
        """Notes which calls something outside has cancelled, and frees their positions.

            async with asyncio.timeout(seconds):  # is shorter on this pass, and fires
                await run.step("quote", quote)  # the order says: returned

        This method returns an error in that case, because the workflow may have acted on the
        result. Test: `test_a_timer_that_fires_only_on_replay_fails_the_pass`.

        A timer may also begin a loop's next round, in which a replayed exception makes a task group
        cancel a call. That call returns in a later round.
        Test: `test_a_loop_around_a_group_may_sleep_between_its_rounds`.
        """
        # Read the flag once for all the calls, because `_insert` clears it.
        is_unexplained = self.is_unexplained
        for ticket in filter(self._is_unexpected, self.interrupted):
            returned = Event("returned", ticket.key)
            has_position = self._log.expects(returned)
            had_returned = has_position and self._log.is_replaying and ticket.rank is not LIVE
            is_by_failure = self.has_replayed_failure and not ticket.is_timed_out
            if self.is_spontaneous and had_returned and not is_by_failure:
                reason = "a timer has cancelled it, and on an earlier pass it returned in time"
                return Nondeterministic(self._workflow, ticket.key, reason)
            if is_unexplained:
                log_outside_cancellation(self._workflow, ticket.key)
                self._insert(Entry(Event("interrupted", ticket.key)))
            if has_position:
                self._log.skip(returned)
        return None

    def settle(self) -> None:
        """Resets the state of the last wakeup, because the pass is quiet again."""
        self.is_spontaneous = self.is_unexplained = self.has_replayed_failure = False
        self.interrupted.clear()

    def _is_unexpected(self, ticket: Ticket) -> bool:
        """Returns whether the order lacks the cancellation of a call."""
        is_expected = self._log.expects(Event("cancelled", ticket.key))
        return not is_expected and not self._log.expects(Event("interrupted", ticket.key))

    def _insert(self, entry: Entry) -> None:
        self.is_unexplained = False
        self._log.insert(entry)
        self._log.require_open_calls()

    # On replay

    @property
    def expected(self) -> Entry | None:
        """The next recorded event, if it is a timer or an outside event, not a call's end."""
        head = self._log.head
        return head if head is not None and head.event.kind in _WHAT_IT_DID else None

    @property
    def awaits_interruption(self) -> bool:
        """Whether something that the engine cannot see has to cancel a call next.

            quotes[user] = asyncio.create_task(run.step("quote", quote))  # a web handler cancels it
            await asyncio.wait([quotes[user]])

        The replay looks idle, but has to wait for that cancellation. If the replay skipped the
        event, the step would run again.
        Test: `test_a_replay_waits_for_the_application_to_cancel_a_step_again`.
        """
        expected = self.expected
        if expected is None or expected.event.kind != "interrupted":
            return False
        return expected.timer is None and expected.event.key in self._tickets

    def next_timer(self) -> Timer | None:
        """Returns the timer that fires next in the recorded order, if a branch has set it."""
        head = self._log.head
        if head is None or head.event.kind != "fired":
            return None
        return self._lane.timers.pending.get(head.event.key)

    def unexpected_timers(self) -> list[Timer]:
        """Returns the timers that are due, and have no position in the order, the earliest first.

        A timer with a recorded deadline was still pending after all events of the order.
        """
        timers = list(filterfalse(self._has_position, self._lane.timers.due))
        if self._log.is_replaying:
            timers = [timer for timer in timers if timer.deadline is None]
        return sorted(timers, key=lambda timer: timer.time)

    def overdue_timer(self, outside: Outside) -> Timer | None:
        """Returns a due timer that the order lacks, and that a stuck replay may need to go on.

            await asyncio.sleep(1)  # added, or from a history without timers
            await asyncio.gather(run.step("a", a), run.step("b", b))  # recorded

        A timeout that did not fire before is left pending as long as something else may bring the
        next event. Test: `test_a_call_that_has_lost_to_a_timer_during_a_replay_stays_the_loser`.
        """
        if outside.is_contended:
            return None
        timers = list(filterfalse(self.is_decided, self.unexpected_timers()))
        sleeps = [timer for timer in timers if timer.kind in ("sleep", "timer")]
        others = set[object](outside.tasks).difference(timer.task for timer in timers)
        may_come_from_others = bool(others) and not self._expects_call_event()
        if sleeps or may_come_from_others:
            timers = sleeps
        return timers[0] if timers else None

    def is_decided(self, timer: Timer) -> bool:
        """Returns whether the order shows that a replay need not wait for a pending timer.

            reminder = asyncio.create_task(asyncio.sleep(3600))
            await connect()  # a library, whose `call_later` fired on the first pass only
            await run.step("quote", quote)

        The order has the library's timer next, and the sleep will not bring that timer back. A
        replay that waited for the sleep would raise `Nondeterministic` after a lease duration.
        Test: `test_a_sleeping_branch_is_not_expected_to_set_the_timer_of_a_library`.
        """
        if self._has_position(timer):
            return True
        if self._expects_call_event():
            return False
        expected = self.expected
        if expected is not None and _without_branch(expected.event.key) in self._maybe_moved:
            return True
        if expected is not None and kind_in(expected.event.key) == "timer":
            return timer.kind != "timer"  # a library need not set its timers on every pass
        return self._was_in_time(timer) or self._has_lost_race(timer)

    def _was_in_time(self, timer: Timer) -> bool:
        """Returns whether a timer is that of an `asyncio.wait` for a call that returns later.

            await asyncio.wait([quote], timeout=3600)  # "quote" is parked behind a removed step

        The replay skips the removed step now, and not after the hour.
        Test: `test_a_wait_that_was_in_time_does_not_hold_up_a_replay_that_misses`.
        """
        if timer.kind != "wait":
            return False
        if timer.call is not None and self._log.expects(Event("returned", timer.call)):
            return True
        return timer.task is not None and self._expects_return_in(awaited_futures(timer.task))

    def _has_lost_race(self, timer: Timer) -> bool:
        """Returns whether a task that only sleeps is raced against a call that returns later.

            limit = asyncio.create_task(asyncio.sleep(5))
            await asyncio.wait([quote, limit], return_when=FIRST_COMPLETED)

        The sleep is the timeout of `_was_in_time`, written as a task.
        Test: `test_a_removed_step_does_not_make_a_step_beside_it_late`.
        """
        if not timer.is_whole_task or not self._log.is_replaying:
            return False
        races = (awaited_futures(task) for task in self._lane.branches() if is_in_wait(task))
        rivals = {rival for race in races if timer.task in race for rival in race}
        return self._expects_return_in(rivals)

    def _expects_return_in(self, tasks: Collection[object]) -> bool:
        calls = (ticket.key for ticket in self._tickets.values() if ticket.task in tasks)
        return any(self._log.expects(Event("returned", call)) for call in calls)

    def _expects_call_event(self) -> bool:
        """Returns whether a call has to begin or be interrupted next, by an unknown cause."""
        expected = self.expected
        return expected is not None and expected.event.kind != "fired"

    def _has_position(self, timer: Timer) -> bool:
        return self._log.expects(Event("fired", timer.name))

    def timer_to_fire(self, branches: Collection[Task], *, waits_outside: bool) -> Timer | None:
        """Returns the pending timer that caused the next recorded event, if only one fits.

            async with asyncio.timeout(5):
                await run.step("slow", slow)  # stored: interrupted by timer 0

        An order without `fired` names no timers. It numbers the timeouts around the cancelled
        call, the outermost first. Unless the replay fires that timeout, the step runs again.
        Test: `test_an_unnamed_timeout_that_cancelled_a_step_fires_again`.

            await asyncio.wait([slow], timeout=5)
            await run.step("fallback", fallback)  # stored: began

        This event has no number, so the replay fires the only timeout that can have caused the
        event. Otherwise the pass would raise `Nondeterministic`.
        Test: `test_an_unnamed_timeout_that_began_a_step_fires_again`.
        """
        expected = self.expected
        timers: list[Timer] = []
        if (named := self.next_timer()) is not None:
            timers = [named]
        elif expected is not None and expected.event.kind == "fired":
            timers = self._renamed(expected, waits_outside=waits_outside)
        elif expected is not None and expected.timer is not None:
            if (ticket := self._tickets.get(expected.event.key)) is not None:
                assert ticket.task is not None  # only a closed ticket has none
                around = self._lane.timers.around(ticket.task, awaiters_among(branches))
                timers = around[expected.timer : expected.timer + 1]
        elif expected is not None and not waits_outside:
            timers = [timer for task in branches for timer in self._lane.timers.timeouts_in(task)]
            timers = [timer for timer in timers if timer.kind == "wait"] or timers
        return timers[0] if len(timers) == 1 else None

    def mark_maybe_moved(self, timer: Timer) -> None:
        """Marks a timer that the order may have under its name from before a deploy.

            await asyncio.create_task(pause(1))  # was `await pause(1)`, and fires with no call open
            late = asyncio.create_task(pause(3600))  # must not take the position of the first

        The recorded timer may be this timer, or a later timer of the same function. So from now on
        only a timer with exactly the recorded name can take the position.
        Test: `test_a_moved_sleep_with_no_call_beside_it_leaves_its_position_to_no_other`.
        """
        if self._log.is_replaying:
            self._maybe_moved.add(_without_branch(timer.origin))

    def take_moved(self, skipped: Entry) -> bool:
        """Returns whether a skipped entry is for a timer that has already fired under a new name.

        If so, the deploy has renamed the next timer of that function too, and that one fires at its
        recorded position.
        Test: `test_sleeps_that_move_together_with_a_race_keep_its_winner`.
        """
        name = _without_branch(skipped.event.key)
        if skipped.event.kind != "fired" or name not in self._maybe_moved:
            return False
        self._maybe_moved.remove(name)
        return True

    def _renamed(self, fired: Entry, *, waits_outside: bool = False) -> list[Timer]:
        """Returns the pending timers that a recorded firing may refer to, after a code change.

            await asyncio.create_task(quote_or_time_out(run))  # was `await quote_or_time_out(run)`

        The name of a timer has the path of the task, which this deploy has changed.
        Test: `test_a_sleep_that_a_deploy_moves_into_a_task_fires_at_its_position`.
        """
        origin = fired.origin or fired.event.key
        timers = list(filterfalse(self._has_position, self._lane.timers.pending.values()))
        if same := [timer for timer in timers if origin in timer.origins]:
            return same
        kind = kind_in(origin)
        if fired.origin is not None or kind == "timer":
            return []
        if _without_branch(origin) in self._maybe_moved:
            return []
        timers = [timer for timer in timers if timer.kind == kind and timer.call is None]
        # Prefer timers that the same function has set, in a task whose path has changed.
        moved = [timer for timer in timers if setter_in(origin) in map(setter_in, timer.origins)]
        if len(moved) > 1:
            task = origin.rpartition("/")[2]
            moved = [timer for timer in moved if timer.origin.rpartition("/")[2] == task] or moved
        return moved or ([] if waits_outside else timers)

    def check_inlined(self, meant: Timer | None = None) -> Nondeterministic | None:
        """Returns an error if the replay would skip a timer that Python 3.11 named differently.

        `inlined` describes those names. `meant` is the timer that is about to fire in its place.
        """
        head = self._log.head
        if head is None or head.event.kind != "fired" or self.next_timer() is not None:
            return None
        name = head.event.key
        if _without_branch(name) in self._maybe_moved or not is_inlined(name, self._lane):
            return None
        # The match is unsafe if another pending timer of that function is in the order: it may have
        # got the name that a later timer had in the history.
        alike = (one for one in self._lane.timers.pending if setter_in(one) == setter_in(name))
        has_position = any(self._log.expects(Event("fired", one)) for one in alike)
        is_meant = not has_position and self._renamed(head) == [meant]
        return None if is_meant else Nondeterministic(self._workflow, name, REFUSAL)

    def check_skipping(
        self, branches: Collection[Task], *, waits_outside: bool
    ) -> Nondeterministic | None:
        """Returns an error if the next recorded event is from outside, and is unsafe to skip.

        It is unsafe while its cause may still be in the code. If the cause is gone, this logs a
        warning.
        """
        expected = self.expected
        if expected is None:
            return None
        if refusal := self.check_inlined():
            return refusal
        key = expected.event.key
        if expected.event.kind == "fired":
            is_ambiguous = bool(self._renamed(expected))
        else:
            has_timers = any(self._lane.timers.timeouts_in(task) for task in branches)
            is_ambiguous = has_timers and expected.timer is None
        may_still_come = waits_outside or self.awaits_interruption
        if may_still_come or is_ambiguous:
            what = _WHAT_IT_DID[expected.event.kind]
            reason = f"something outside the run {what}, and does not do so again"
            return Nondeterministic(self._workflow, key, reason)
        if not self._has_logged_skip:  # warn only once: a loop may have had thousands of timers
            self._has_logged_skip = True
            message = "%s: the timer that the order has at %r is gone: the replay may diverge"
            log.warning(message, self._workflow, key)
        return None


def _without_branch(origin: str) -> tuple[str, str]:
    """Returns a timer's origin without the task path: who set it, and its number in the task.

    The number of a task's first timer is the empty string.
    """
    _, slash, last = origin.rpartition("/")
    return setter_in(origin), "".join(last.split("#")[2 if slash else 1 :])
