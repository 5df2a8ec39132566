"""`IdleCheck`: finds out that no branch of a workflow can make progress, and acts on that."""

import asyncio
from collections import ChainMap
from collections.abc import Collection, Mapping
from contextvars import copy_context
from functools import cached_property
from typing import cast

from durable_core.contract import Wait
from durable_flow.runtime._engine.suspension.call import Call, Keeper, Stalling
from durable_flow.runtime._engine.suspension.calls import UNWINDING, Calls
from durable_flow.runtime._engine.suspension.outside import Outside, Waiters
from durable_flow.runtime._introspection.tasks import Task

# Seconds that branches get to end, once the workflow function has returned, or the pass has
# suspended or lost its claim.
_HANGING = 1.0
_FEWEST_CHECKS = 10  # checks that such branches get at least, even if the event loop is stalled
_SHORTEST_POLL = 0.001  # seconds between checks of a branch that waits outside the run
_LONGEST_POLL = 0.25


class IdleCheck:
    """Watches the branches of one pass, and suspends, caches or ends the pass once it is idle.

    The workflow is *idle* when no call is in flight, and each branch has ended, waits in the run,
    or waits for another branch. The next action depends on how far the workflow is:

    - still running: the pass is suspended, and every wait raises `Suspended`;
    - suspended, lost or cancelled, but not ended: the workflow hangs, and is cancelled (again);
    - returned: the pass is over.

    `_check` inspects the branches when no call is in flight, and the lane has nothing to run.

    Clauses: [RUN-SUSPEND-SETTLE] [RUN-SUSPEND-NOTED]
    """

    def __init__(self, calls: Calls, stall: Stalling) -> None:
        self._calls = calls
        self._state = calls.state
        self._lane = calls.lane
        self._stall: Stalling | None = stall  # cleared by `forget`
        self._keeper: Keeper | None = None  # set if the worker has a cache; cleared by `forget`
        self._inherited = copy_context()
        self._next_check: asyncio.Handle | None = None
        self._idle_since: float | None = None  # when the workflow was first seen to do nothing
        self._activity = 0  # the value of `Calls.activity` at `_idle_since`
        self._checks = 0  # how many checks have run since `_idle_since`
        self._has_waiters = False

    @cached_property
    def _waiters(self) -> Waiters:
        self._has_waiters = True
        return Waiters(self._lane, self._calls.patience, self._inherited)

    def keep_with(self, keeper: Keeper) -> None:
        """Offers the pass to the worker's cache whenever it would suspend. [RUN-CACHE]"""
        self._keeper = keeper

    def forget(self) -> None:
        """Drops the references to other parts and to tasks, and cancels the scheduled check."""
        self._stall = self._keeper = None
        if self._has_waiters:
            self._waiters.forget()
        if self._next_check is not None:
            self._next_check.cancel()

    # When to check

    def check_soon(self) -> None:
        """Schedules a check for idleness, unless one is scheduled or it could find none."""
        if self._next_check is None and self._can_be_idle():
            delay = UNWINDING if self._state.is_ending else 0
            self._next_check = self._lane.later(delay, self._check)

    def check_after_order(self) -> None:
        """Checks whether the workflow is idle, now that `Order` has nothing to do."""
        # The check may have to fire a due timer, so do not wait for the scheduled one.
        if self._next_check is not None and self._lane.timers.due:
            self._next_check.cancel()
            self._next_check = None
        self.check_soon()

    def until_idle(self) -> asyncio.Future[None]:
        """Returns a future that is done once the branches left after the return are idle."""
        over = self._calls.expect_end()
        if self._next_check is not None:
            return over
        # Most workflows leave no task behind, and can end without another round of the event loop.
        is_resting = not self._calls.has_calls and self._can_be_idle() and not self._lane.is_busy
        if is_resting and not self._lane.branches():
            self._calls.announce_end()
        else:
            self._check()
        return over

    def _can_be_idle(self) -> bool:
        """Returns whether no call is working, and the pass may have to suspend or end."""
        calls = self._calls
        if calls.at_work or self._state.is_kept:
            return False
        if calls.order is not None and calls.order.is_moving:
            return False
        if calls.listener is not None and calls.listener.is_polling_for_timer:
            return False
        if calls.has_calls:
            return True
        if calls.cancellation is not None and calls.cancellation.waker.may_hang:
            return True
        has_to_end = self._state.has_returned or self._state.is_ending or self._state.is_cancelled
        if has_to_end:
            return True
        return self._stall is not None and self._stall.is_blocked()

    # The check

    def _check(self) -> None:
        """Checks whether the workflow is idle, and again later if not."""
        calls = self._calls
        self._next_check = None
        if not self._can_be_idle():
            return  # the check runs again when a call waits or ends
        state = self._state
        has_main_task_ended = calls.main_task is not None and calls.main_task.done()
        if has_main_task_ended and not state.has_returned:
            return  # the main task has ended, and `Calls.close` is about to be called
        now = self._lane.true_time()
        if self._idle_since is None or self._activity != calls.activity:
            self._idle_since, self._activity, self._checks = now, calls.activity, 0
        self._checks += 1
        left = self._patience_left(now - self._idle_since)
        if left > 0 and self._lane.is_busy:
            self._next_check = self._lane.later(0, self._check)
            return
        is_paused_for_added_step = (
            self._lane.is_paused and self._stall is not None and self._stall.awaits_added_step()
        )
        if is_paused_for_added_step:
            # The step of `OldHistory.pause_for_added` waits for a retry, and no other branch may
            # get ahead of it. Test: `test_an_added_step_that_retries_keeps_such_a_race`.
            self._suspend_replay(Outside())
        else:
            self._inspect_branches(self._idle_since, now, left)

    def _inspect_branches(self, since: float, now: float, left: float) -> None:
        """Checks again within `left` seconds if a branch may yet wake, or else acts on idleness."""
        calls, state = self._calls, self._state
        if state.has_returned or state.is_over or calls.cancellation is not None:
            self._lane.end_rest()  # the pass will not be cached again, so inspect every branch
        branches = self._lane.awake_branches()
        known = self._with_callers(branches)
        stall = None if state.is_over else self._stall
        is_blocked = stall is not None and stall.is_blocked() and not state.has_returned
        outside = self._find_outside(branches, known, since, is_blocked=is_blocked)
        is_waited_for = bool(outside.tasks) and not state.has_returned
        if stall is not None and stall.fire_timer(known, outside, is_patient=left > 0):
            return
        may_be_woken = is_waited_for or (stall is not None and stall.awaits_interruption)
        if left > 0 and may_be_woken:
            backoff = min(max(now - since, _SHORTEST_POLL), _LONGEST_POLL)
            self._next_check = self._lane.later(min(left, backoff), self._check)
            if stall is not None and calls.listener is not None:
                calls.listener.listen()
            return
        if calls.listener is not None:
            calls.listener.stop()
        # A replay that waits for a shared lock or an added step must suspend: skipping the call
        # that it expects next would change its path. [RUN-SUSPEND-SHARED] [RUN-ORDER-CHANGED]
        awaits_step = stall is not None and not state.has_returned and stall.awaits_added_step()
        if outside.is_contended or awaits_step:
            self._suspend_replay(outside)
        elif stall is None or not stall.unblock(known, waits_outside=is_waited_for):
            self._handle_idle(branches, outside)
        elif not state.is_over:
            outside.log_skipped(self._state.workflow)

    def _patience_left(self, waited: float) -> float:
        """Returns how many more seconds an idle pass waits for its branches.

            run.awaiting("approved", bool)  # in a `def`, whose thread passes the suspension on

        If many such workflows leave the cache of a busy worker, one round of the event loop can
        outlast `_HANGING`. So a branch that has to end also gets some rounds.
        Test: `test_a_stalled_loop_does_not_make_an_unwinding_thread_look_hung`.
        """
        state = self._state
        if state.is_ending and self._checks < _FEWEST_CHECKS:
            return max(_HANGING - waited, _HANGING / _FEWEST_CHECKS)
        patience = _HANGING if state.has_returned or state.is_ending else self._calls.patience
        return patience - waited

    def _find_outside(
        self, branches: Collection[Task], known: Collection[Task], since: float, *, is_blocked: bool
    ) -> Outside:
        """Returns the branches that something other than the order may wake."""
        if self._stall is not None and not self._state.is_over:
            sleepers = self._stall.sleepers()
            branches = [task for task in branches if task not in sleepers]
        # Ignore the branches at futures that only the workflow can resolve, unless the replay
        # expects an outside event: such a future may be what woke the workflow in an earlier pass.
        if self._stall is None or not (is_blocked and self._stall.expects_outside_event()):
            branches = self._waiters.not_at_own_futures(branches, known, since)
        outside = self._waiters.outside(branches, known, since, is_blocked=is_blocked)
        if outside.tasks and self._calls.listener is not None:
            return self._calls.listener.still_awaited(outside)
        return outside

    def _with_callers(self, branches: Collection[Task]) -> Collection[Task]:
        """Returns all tasks of the pass as a view, without copying the dormant or resting ones."""
        calls = self._calls
        awake: dict[Task, object] = {task: task for task in branches}
        callers: dict[Task, object] = {call.task: call for call in calls.awake}
        resting = {} if self._lane.resting is None else self._lane.resting.tasks
        # The cast is safe, because only the keys are read.
        set_aside = cast("list[dict[Task, object]]", [calls.dormant.tasks, resting])
        return ChainMap(awake, callers, *set_aside)

    def shared_among(self, locks: Collection[int]) -> set[int]:
        """Returns which of some locks, given by their ids, anybody outside the pass refers to."""
        return self._waiters.find_shared(locks, self._with_callers(self._lane.awake_branches()))

    # Acting on an idle workflow

    def _handle_idle(self, branches: Collection[Task], outside: Outside) -> None:
        """Ends or suspends the pass, or cancels a main task that hangs."""
        if self._cancel_strays(branches, outside):
            return
        if self._state.has_returned:
            outside.log_left_behind(self._state.workflow)
            self._calls.announce_end()
            return
        outside.log_cut_off(self._state.workflow)
        if self._state.is_ending or not self._calls.has_calls:
            self._idle_since = None
            self._calls.cancel_tasks()
            self.check_soon()
        else:
            self._suspend(() if outside.tasks else branches, outside)

    def _cancel_strays(self, branches: Collection[Task], outside: Outside) -> bool:
        """Raises `Cancelled` in branches that it has missed, and returns whether there are any.

            await asyncio.gather(book("a"), book("b"))  # each branch has a cleanup

        `gather` raises the first `Cancelled`, and the pass would end without the other cleanup.
        Test: `test_each_branch_cleans_up_although_gather_has_raised`.

            await queue.join()  # `Cancelled` has ended all consumers

        This branch is in no call that could raise `Cancelled`, so the branch would hang.
        Test: `test_a_function_that_waits_for_its_pool_does_not_hang`.

        Clauses: [RUN-CANCEL-BRANCHES]
        """
        calls = self._calls
        if calls.cancellation is None or self._state.is_over:
            return False
        if self._state.has_returned:
            return calls.cancellation.release(calls.at_gate(), branches)
        if calls.has_calls or not calls.cancellation.waker.wake_strays(branches, outside):
            return False
        self.check_soon()
        return True

    def _suspend(self, branches: Collection[Task], outside: Outside) -> None:
        """Suspends the pass, unless a call that waits can continue."""
        calls = self._calls
        now = calls.now()
        waits = calls.awake_waits()
        overdue = [call for call, wait in waits.items() if wait.due is not None and wait.due <= now]
        overdue += calls.dormant.take_overdue()
        if overdue:
            for call in overdue:
                call.go_on()
            return
        waits_only_in_run = not (outside.tasks or outside.at_shared)
        if waits_only_in_run and self._keep(waits, branches):
            return
        if calls.dormant.calls or self._lane.resting is not None:
            calls.restore_dormant()
            self.check_soon()
            return
        if calls.cancellation is not None and calls.cancellation.release(calls.at_gate(), branches):
            return
        if calls.order is None or calls.order.keep_timers(is_complete=waits_only_in_run):
            calls.suspend(waits, outside)

    def _keep(self, waits: Mapping[Call, Wait], branches: Collection[Task]) -> bool:
        """Caches the pass instead of raising `Suspended`, if allowed. Returns whether it did."""
        calls = self._calls
        is_only_waiting = len(waits) == len(calls.awake)
        if self._keeper is None or not calls.may_be_kept or not is_only_waiting:
            return False
        if not self._keeper.keep(waits, branches):
            return False
        self._lane.rest(self._waiters.able_to_rest(branches, self._with_callers(branches)))
        calls.dormant.stop_timer()
        self._state.mark_kept(calls.dormant.summary())
        if calls.order is not None:
            calls.order.require_open_calls()
        return True

    def _suspend_replay(self, outside: Outside) -> None:
        """Suspends a pass that has not got to the end of the recorded order.

            async with slots:  # a semaphore of the module, and other workflows have all its slots
                await run.step("fetch", fetch)  # the order has it next

        A replay needs as many slots as the first pass had. To skip the step would change the path,
        so the workflow runs again later.
        Test: `test_a_replay_that_gets_no_slot_suspends_and_keeps_the_order`.
        """
        calls = self._calls
        calls.restore_dormant()
        if calls.order is not None:
            calls.order.deadlines.log_unrecorded()
        calls.suspend(calls.awake_waits(), outside)
        # Parked calls must not return, because the recorded order is not complete.
        calls.cancel_tasks()
