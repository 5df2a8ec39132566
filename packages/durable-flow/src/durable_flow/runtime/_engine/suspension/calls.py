"""`Calls`: knows the open calls of a pass, and ends the pass once idle."""

import asyncio
from collections import ChainMap
from collections.abc import Awaitable, Callable, Collection, Mapping
from datetime import datetime, timedelta
from threading import get_ident
from typing import cast

from durable_core.contract import Pass, Wait
from durable_core.engines.failures import leaves
from durable_core.errors import (
    Cancelled,
    Fenced,
    Interruption,
    Misconfigured,
    Suspended,
    suspension,
)
from durable_flow.runtime._engine.lane.lane import Lane
from durable_flow.runtime._engine.suspension.call import (
    Call,
    CancellationGate,
    Each,
    Keeper,
    Listener,
    Ordering,
    SagaHooks,
    Stalling,
)
from durable_flow.runtime._engine.suspension.dormant import Dormant
from durable_flow.runtime._engine.suspension.outside import Outside, Waiters
from durable_flow.runtime._engine.suspension.state import PassState
from durable_flow.runtime._functions.scope import scope
from durable_flow.runtime._introspection.futures import (
    error_in,
    futures_around,
    remove_shield_log,
    retrieve_error,
)
from durable_flow.runtime._introspection.tasks import Task
from durable_flow.runtime.hooks._relay import Ended

# seconds that branches get to end, once the workflow function has returned or the pass is suspended
# or lost
_HANGING = 1.0
_FEWEST_CHECKS = 10  # in that time; an event loop that is not stalled makes more
_SHORTEST_POLL = 0.001  # seconds between checks of a branch that waits outside the run
_LONGEST_POLL = 0.25
_UNWINDING = 0.01  # seconds that most workflows need to let a suspension propagate
_SHARED = "a shared lock or queue"  # what operators see that the workflow waits for


class Calls:
    """Knows the calls of one pass, and when the pass ends.

    Clauses: [RUN-SUSPEND-SETTLE] [RUN-SUSPEND-NOTED] [RUN-CLOSED]

    The branches of a workflow are its *main task*, which runs the workflow function, and all tasks
    that were made in the main task. The workflow is *idle* when no call is in flight, and each
    branch has ended, waits in the run, or waits for another branch. The next action depends on how
    far the workflow is:

    - still running: the pass is suspended, and every wait raises `Suspended`;
    - suspended, lost or cancelled, but not ended: the workflow hangs, and is cancelled (again);
    - returned: the pass is over.

    `_check_idle` inspects the branches when no call is in flight, and the lane has nothing to run.

    Attributes:
        state: How far the pass is. `abort`, `lose`, `cancel` and `close` change the state from
            outside.
        mark: The `scope` of the branches.
        dormant: More calls, all of which wait.
        each_of: The `each` of a step, by the step's name, also before the step is made.
        retrieve_at_close: Tasks whose exceptions the workflow may retrieve until `close`.
        cancellation: Set by `Cancellation` on noticing that the workflow is cancelled.
        sagas: Set by the workflow's first saga.
    """

    def __init__(self, holder: Pass, clock: Callable[[], datetime], patience: float) -> None:
        self._loop = asyncio.get_running_loop()
        self._thread = get_ident()
        self._workflow = holder.workflow
        self._clock = clock
        self._patience = patience
        self.state: PassState = PassState(holder.workflow)

        # The branches and their calls
        self.mark: object = object()
        self.lane: Lane = Lane(self.mark)
        self.main_task: Task | None = None
        self._calls: dict[Call, None] = {}
        self._at_work = 0
        self.dormant: Dormant = Dormant(self._calls, clock, self.lane)
        self.each_of: dict[str, Each] = {}
        self._failures: dict[str, BaseException] = {}
        self.retrieve_at_close: list[Task] = []

        # The check whether the workflow is idle
        self._next_check: asyncio.Handle | None = None
        # when the workflow was first seen to do nothing in the run
        self._idle_since: float | None = None
        self._checks = 0  # since then
        self._waiters = Waiters(self.lane, patience)
        self._over: asyncio.Future[None] | None = None

        # The layers above, from `connect` until `close`
        self.order: Ordering | None = None
        self.listener: Listener | None = None
        self._stall: Stalling | None = None
        self._keeper: Keeper | None = None
        self.cancellation: CancellationGate | None = None
        self.sagas: SagaHooks | None = None
        self.before_suspension: Callable[[Mapping[Call, Wait]], None] | None = None
        self.when_suspending: Callable[[], None] | None = None  # before any branch unwinds

    def connect(
        self, order: Ordering, stall: Stalling, listener: Listener, keeper: Keeper | None
    ) -> None:
        """Adds the layers above. Each is built from this object, so `__init__` cannot take it."""
        self.order = order
        self.listener = listener
        self._stall = stall
        self._keeper = keeper

    @property
    def executing_keys(self) -> tuple[str, ...]:
        """The keys of the steps whose functions are running."""
        return tuple(call.key for call in self._calls if call.effect)

    @property
    def executing(self) -> list[Call]:
        """The calls of the branches whose step functions are running."""
        return [call for call in self._calls if call.effect and call.made_in is self.mark]

    @property
    def callers(self) -> list[Task]:
        """The branches that are in a call, except dormant calls."""
        return [call.task for call in self._calls if call.made_in is self.mark]

    @property
    def is_steady(self) -> bool:
        """Whether the pass continues, and the workflow is not still reacting to a result."""
        return not self.state.is_over and self.order is not None and not self.order.is_moving

    @property
    def questions(self) -> tuple[Wait, ...]:
        """The values that the workflow waits for now, beside steps that are in flight."""
        awake = (wait for wait in self._waits().values() if wait.kind == "value")
        return (*self.dormant.questions.values(), *awake)

    @property
    def has_waited_for_shared(self) -> bool:
        """Whether the pass has suspended with a branch at a lock of other workflows."""
        return any(wait.key == _SHARED for wait in self.state.suspended)

    def all_waits(self) -> dict[Call, Wait]:
        """Returns the calls that wait, also the dormant calls."""
        return {**self.dormant.calls, **self._waits()}

    def all_tasks(self) -> dict[Task, None]:
        """Returns all tasks of the workflow, also the tasks in a call."""
        in_order = () if self.order is None else self.order.callers()
        return dict.fromkeys([*self.lane.branches(), *in_order, *self.callers])

    def is_under_way(self, key: str) -> bool:
        """Returns whether a call of this name has not ended."""
        return any(call.key == key for call in (*self._calls, *self.dormant.calls))

    def is_next_at_gate(self, key: str) -> bool:
        """Returns whether the gate releases a call, or a step of an `each`, of an idle workflow."""
        if self.cancellation is None:
            return False
        return key in map(self.ordered_as, self.cancellation.next_released(self._at_gate()))

    def _at_gate(self) -> list[Call]:
        return [call for call in self._calls if call.is_at_gate]

    def ordered_as(self, key: str) -> str:
        """Returns the name under which a call is ordered: the call's own, or the `each`'s."""
        each = self.each_of.get(key)
        return key if each is None else each.ordered_as

    def current_task(self) -> Task:
        """Returns the task that calls this."""
        task: Task | None = asyncio.current_task(self._loop)
        assert task is not None  # coroutines run in tasks, and only there
        return task

    # What the workflow does

    def check_caller(self) -> None:
        """Notes that the workflow makes a call. Refuses a foreign caller, and ends a late one."""
        if type(caller := scope.get()) is object and caller is not self.mark:
            raise Misconfigured(
                "the workflow function of another pass called the run of workflow "
                f"{self._workflow!r}: use the run that is passed to each workflow function, and "
                "do not keep it in a shared object"
            )
        if self.state.is_closed:
            raise Ended(f"the pass of workflow {self._workflow!r} is over")
        # where no other event loop can run now
        if get_ident() != self._thread:
            raise Misconfigured(
                f"the run of workflow {self._workflow!r} belongs to another event loop: use it in "
                "the loop of the workflow function"
            )
        if self.state.is_kept:
            self.unwind()
        self._idle_since = None

    def begin(self, key: str) -> Call:
        """Begins a call."""
        task = asyncio.current_task(self._loop)  # as in `current_task`: each step saves a call
        assert task is not None
        call = Call(key, task, scope.get())
        self._calls[call] = None
        self._at_work += 1
        scope.set(key)  # a task that a store or a step function makes is no branch of the workflow
        return call

    def end(self, call: Call, error: BaseException | None = None) -> None:
        """Ends a call.

            asyncio.create_task(run.step("mail", mail))  # raises
            return "done"

        A call that fails after the workflow function has returned fails the workflow.
        Test: `test_closed_the_failure_of_a_call_that_outlived_its_body_is_the_body_s`.
        """
        self._failures.pop(call.key, None)
        self._remove(call, error)

    def _remove(self, call: Call, error: BaseException | None) -> None:
        del self._calls[call]
        self._at_work -= 1
        self._idle_since = None
        # a coroutine that is thrown away may be closed in somebody else's context
        if not isinstance(error, GeneratorExit):
            scope.set(call.made_in)
        if error is not None:
            self._note_failure(call, error)
        if not self.state.is_closed:
            has_calls = self._calls or self.dormant.calls
            may_end = self.state.has_returned or self.state.is_over or self.cancellation
            if has_calls or may_end:  # otherwise the workflow simply continues
                self._check_soon()
        elif not self._calls and self._over is not None:
            self._over.set_result(None)

    def _note_failure(self, call: Call, error: BaseException) -> None:
        is_of_pass = isinstance(error, (Interruption, Cancelled))
        if isinstance(error, Cancelled) and not self.state.is_closed:
            self.retrieve_at_close.append(call.task)
        elif is_of_pass or self.state.has_returned:
            call.task.add_done_callback(retrieve_error)
            if not is_of_pass and not isinstance(error, asyncio.CancelledError):
                self._failures[call.key] = error
        del call.task  # its exception holds the frames that hold the call
        if isinstance(error, Fenced):
            self.lose(error)

    async def wait_for(self, call: Call, wait: Wait) -> None:
        """Waits until the deadline of a call's wait. Raises when the pass suspends."""
        call.is_woken_early = False
        if wait.due is not None and wait.due <= self._clock():
            return
        self.state.raise_if_over()
        if call.made_in is not self.mark:
            where = "a task created outside the function"
            if call.made_in:
                where = f"step {call.made_in!r}"
            raise Misconfigured(
                f"{where} of workflow {self._workflow!r} waits for {wait.key!r}, which only the "
                "workflow function can do: wait there, and pass the value to the step"
            )
        if self.sagas is not None:
            self.sagas.admit(call, wait)
        call.wait = wait
        call.answer = self._loop.create_future()
        call.timer = None
        if wait.due is not None:
            seconds = (wait.due - self._clock()).total_seconds()
            call.timer = self._loop.call_later(min(seconds, call.poll or seconds), call.go_on)
        self._at_work -= 1
        if self.order is not None:
            self.order.waits(call.key)
        self._check_soon()
        try:
            await call.answer
        except asyncio.CancelledError:
            if self.order is not None:
                self.order.interrupt(call.key)
            raise
        finally:
            self._at_work += 1  # until `end`
            self.unwind()  # if the pass is kept, something outside the run has ended this wait
            self.dormant.restore(call)
            if call.timer is not None:
                call.timer.cancel()
            call.wait = call.answer = None  # the answer may be an exception, which holds this frame

    async def park(
        self, key: str, released: asyncio.Future[None], waiting: Awaitable[None] | None = None
    ) -> None:
        """Waits until `Order` releases a deferred or parked call.

        Meanwhile the call is neither in flight nor a reason to suspend.

        `waiting` is how to wait, if not by awaiting the future itself.
        """
        call = self.begin(key)
        call.answer = released
        self._at_work -= 1
        try:
            await (released if waiting is None else waiting)
        except BaseException as error:
            self._at_work += 1
            self._remove(call, error)
            raise
        self._at_work += 1
        self._remove(call, None)

    def look_soon(self) -> None:
        """Checks whether the workflow is idle, now that `Order` has nothing to do."""
        if self.state.is_closed:
            return
        if self._next_check is not None and self.lane.timers.due:  # which the check may fire
            self._next_check.cancel()
            self._next_check = None
        self._check_soon()

    # A kept pass [RUN-CACHE]

    def never_keep(self) -> None:
        """Makes the pass raise the suspension, so that the next turn replays the workflow."""
        self._keeper = None

    async def hold(self, call: Call, wait: Wait) -> None:
        """Makes a call wait that may not begin, in a pass that will not be kept.

        An item of an `each` gives up its slot, because the next item would keep the pass busy.
        Test: `test_a_rollback_mends_it`.
        """
        self.never_keep()
        each = self.each_of.get(call.key)
        if each is not None:
            each.slots.release()
        await self.wait_for(call, wait)
        if each is not None:
            await each.slots.acquire()

    def continue_kept(self) -> None:
        """Takes back the suspension of a kept pass, which has a claim again."""
        self.state.note_resumed()
        self._idle_since = None

    def unwind(self) -> None:
        """Raises the suspension in the waits of a kept pass."""
        if self.state.is_kept:
            self._restore_dormant()
            self._idle_since = None
            self._raise_suspension(self._waits(), Outside())

    def _restore_dormant(self) -> None:
        self.state.note_not_kept()
        self.dormant.restore_all()
        self.lane.resting = None

    def _keep(self, waits: Mapping[Call, Wait], branches: Collection[Task]) -> bool:
        """Suspends the pass without raising anything, if the pass may be kept."""
        is_only_waiting = len(waits) == len(self._calls)
        if self._keeper is None or not is_only_waiting:
            return False
        if not self._keeper.keep(waits, branches):
            return False
        self.lane.rest(self._waiters.able_to_rest(branches, self._with_callers(branches)))
        self.dormant.stop_timer()
        self.state.note_kept(self.dormant.summary())
        if self.order is not None:
            self.order.suspending()
        return True

    def shared_among(self, locks: Collection[int]) -> set[int]:
        """Returns which of some locks, given by their ids, anybody outside the pass refers to."""
        return self._waiters.find_shared(locks, self._with_callers(self.lane.awake_branches()))

    # How a pass is interrupted

    def abort(self, error: Exception) -> None:
        """Cancels the main task, because the workflow has left the recorded path.

        The pass fails with the error, which the workflow cannot catch.
        """
        self.state.note_aborted(error)
        self._cancel_tasks()

    def spares(self, call: Call) -> bool:
        """Returns whether a cancelled step function may finish, so that the outcome is known.

            async with asyncio.TaskGroup() as group:
                group.create_task(run.step("pay", pay, at_most_once=True))  # could never run again
                group.create_task(failing())

        Test: `test_step_maybe_goes_on_though_a_sibling_fails`.
        """
        if not call.once or self.state.lost is not None:
            return False
        return self.state.is_draining or not self.state.is_cancelled

    def cancel(self) -> None:
        """Cancels the main task, because the pass is cancelled and begins nothing more.

            try:
                await run.step("ship", ship)  # the worker shuts down here
            finally:
                await run.step("release", release)

        If "release" ran, the step would undo work that the next pass continues. [RUN-CLOSED]
        Test: `test_closed_a_cancelled_pass_begins_nothing_more`.
        """
        self.state.note_cancelled()
        self._cancel_tasks()
        if not self.state.is_closed:
            self._idle_since = None
            self._check_soon()

    def lose(self, lost: Fenced) -> None:
        """Cancels the main task, because another pass may have the workflow."""
        if self.state.lost is None:
            self.state.note_lost(lost)
            # otherwise `Fenced` is already being raised in the workflow
            if self.main_task is not asyncio.current_task():
                self._cancel_tasks()

    def _cancel_tasks(self) -> None:
        """Cancels the main task or, after the task's end, the tasks left behind."""
        self.lane.resume()
        self._restore_dormant()
        if self.main_task is not None and not self.main_task.done():
            self._cancel_unreached_steps_soon()
            self.main_task.cancel()
        if self.order is not None and self.state.is_over:
            self.order.release_cancelled()
        for call in list(self._calls):
            if call.spared is not None:
                if not self.spares(call):
                    call.spared()
            elif self.main_task is None or self.main_task.done():
                call.task.cancel()

    def _cancel_unreached_steps_soon(self) -> None:
        """Cancels the running steps to which the main task does not pass its cancellation on.

            async with asyncio.TaskGroup() as group:
                group.create_task(failing())
                group.create_task(with_cleanup())  # is in a step of its `finally` at the shutdown

        A group cancels its tasks only once, and would wait for that step beyond the grace period.
        Test: `test_a_shutdown_does_not_wait_for_a_cleanup_in_an_aborting_group`.

        It would wait forever for a step that the shutdown has kept from beginning.
        Test: `test_a_shutdown_ends_a_step_that_it_holds_in_an_aborting_group`.
        """
        running = [call for call in self._calls if call.effect]
        beginning = [one for one in self._calls if one.wait is None and one.made_in is self.mark]
        requests = {call: call.task.cancelling() for call in (*running, *beginning)}

        def cancel() -> None:
            for call, before in requests.items():
                # a second cancellation would interrupt the step function's own cleanup
                if call in self._calls and call.task.cancelling() == before:
                    call.task.cancel()

        if requests:
            self.lane.later(_UNWINDING, cancel)

    # How a pass ends

    def until_idle(self) -> asyncio.Future[None]:
        """Returns a future that is done when a workflow function that returned is idle."""
        self._over = self._loop.create_future()
        if self._next_check is not None:
            return self._over
        # most workflows leave nothing behind, and then this takes no round of the event loop
        has_calls = self._calls or self.dormant.calls
        is_resting = not has_calls and self._can_be_idle() and not self.lane.is_busy
        if is_resting and not self.lane.branches():
            self._over.set_result(None)
        else:
            self._check_idle()
        return self._over

    def close(self) -> asyncio.Future[None]:
        """Cancels what is left, and gives a future that is done when the last call has ended."""
        self.state.note_closed()
        self._over = self._loop.create_future()
        if self.listener is not None:
            self.listener.stop()
        # each of these refers to this object
        self.main_task = self.before_suspension = self.when_suspending = None
        self.order = self.listener = self._stall = self._keeper = self.cancellation = None
        self.dormant.stop_timer()
        self._waiters.forget()
        self.lane.close()
        while self.retrieve_at_close:
            task = self.retrieve_at_close.pop()
            if task.done():
                retrieve_error(task)
            else:
                task.add_done_callback(retrieve_error)
        if self._next_check is not None:
            self._next_check.cancel()
        self._cancel_tasks()
        if not self._calls:
            self._over.set_result(None)
        return self._over

    def failure(self) -> BaseException | None:
        """Returns the exceptions that calls raised after the workflow function had returned."""
        failures = list(self._failures.values())
        if len(failures) > 1:
            return BaseExceptionGroup(
                "several calls failed after the workflow function had returned", failures
            )
        return next(iter(failures), None)

    # When the workflow is idle

    def _check_soon(self) -> None:
        if self._next_check is None and self._can_be_idle():
            delay = _UNWINDING if self.state.is_ending else 0
            self._next_check = self.lane.later(delay, self._check_idle)

    def _can_be_idle(self) -> bool:
        """Returns whether no call is working, and the pass may have to suspend or end."""
        if self._at_work or self.state.is_kept:
            return False
        if self.order is not None and self.order.is_moving:
            return False
        if self.listener is not None and self.listener.is_polling_for_timer:
            return False
        if self._calls or self.dormant.calls:
            return True
        if self.cancellation is not None and self.cancellation.waker.may_hang:
            return True
        has_to_end = self.state.has_returned or self.state.is_ending or self.state.is_cancelled
        if has_to_end:
            return True
        return self._stall is not None and self._stall.is_blocked()

    def _check_idle(self) -> None:
        """Checks whether the workflow is idle, and again later if not."""
        self._next_check = None
        if not self._can_be_idle():
            return  # the check runs again when a call waits or ends
        state = self.state
        has_main_task_ended = self.main_task is not None and self.main_task.done()
        if has_main_task_ended and not state.has_returned:
            return  # `close` follows
        now = self.lane.true_time()
        if self._idle_since is None:
            self._idle_since, self._checks = now, 0
        self._checks += 1
        left = self._patience_left(now - self._idle_since)
        if left > 0 and self.lane.is_busy:
            self._next_check = self.lane.later(0, self._check_idle)
            return
        is_paused_for_added_step = (
            self.lane.is_paused and self._stall is not None and self._stall.awaits_added_step()
        )
        if is_paused_for_added_step:
            # The step of `OldHistory.pause_for_added` waits for a retry, and no other branch may
            # get ahead of it. Test: `test_an_added_step_that_retries_keeps_such_a_race`.
            self._suspend_replay(Outside())
            return
        if state.has_returned or state.is_over or self.cancellation is not None:
            self.lane.resting = None  # the pass is not kept again, and deals with every branch
        branches = self.lane.awake_branches()
        known = self._with_callers(branches)
        stall = None if state.is_over else self._stall
        is_blocked = stall is not None and stall.is_blocked() and not state.has_returned
        outside = self._find_outside(branches, known, self._idle_since, is_blocked=is_blocked)
        is_waited_for = bool(outside.tasks) and not state.has_returned
        if stall is not None and stall.fire_timer(known, outside, is_patient=left > 0):
            return
        may_be_woken = is_waited_for or (stall is not None and stall.awaits_interruption)
        if left > 0 and may_be_woken:
            backoff = min(max(now - self._idle_since, _SHORTEST_POLL), _LONGEST_POLL)
            self._next_check = self.lane.later(min(left, backoff), self._check_idle)
            if stall is not None and self.listener is not None:
                self.listener.listen()
            return
        if self.listener is not None:
            self.listener.stop()
        # to skip the call that is missing would change the path
        # [RUN-SUSPEND-SHARED] [RUN-ORDER-CHANGED]
        awaits_step = stall is not None and not state.has_returned and stall.awaits_added_step()
        if outside.is_contended or awaits_step:
            self._suspend_replay(outside)
        elif stall is None or not stall.unblock(known, waits_outside=is_waited_for):
            self._handle_idle(branches, outside)
        elif not state.is_over:
            outside.log_skipped(self._workflow)

    def _with_callers(self, branches: Collection[Task]) -> Collection[Task]:
        """Returns all tasks of the pass, given the awake branches. It copies no others."""
        awake: dict[Task, object] = {task: task for task in branches}
        callers: dict[Task, object] = {call.task: call for call in self._calls}
        resting = {} if self.lane.resting is None else self.lane.resting.tasks
        # only the keys are read
        set_aside = cast("list[dict[Task, object]]", [self.dormant.tasks, resting])
        return ChainMap(awake, callers, *set_aside)

    def _patience_left(self, waited: float) -> float:
        """Returns how many more seconds an idle pass waits for its branches.

            run.awaiting("approved", bool)  # in a `def`, whose thread passes the suspension on

        If many such workflows leave the cache of a busy worker, one round of the event loop can
        outlast `_HANGING`. So a branch that has to end also gets some rounds.
        Test: `test_a_stalled_loop_does_not_make_an_unwinding_thread_look_hung`.
        """
        state = self.state
        if state.is_ending and self._checks < _FEWEST_CHECKS:
            return max(_HANGING - waited, _HANGING / _FEWEST_CHECKS)
        patience = _HANGING if state.has_returned or state.is_ending else self._patience
        return patience - waited

    def _suspend_replay(self, outside: Outside) -> None:
        """Suspends a pass that has not got to the end of the recorded order.

            async with slots:  # a semaphore of the module, and other workflows have all its slots
                await run.step("fetch", fetch)  # the order has it next

        A replay needs as many slots as the first pass had. To skip the step would change the path,
        so the workflow runs again later.
        Test: `test_a_replay_that_gets_no_slot_suspends_and_keeps_the_order`.
        """
        self._restore_dormant()
        if self.order is not None:
            self.order.deadlines.log_unrecorded()
        self._raise_suspension(self._waits(), outside)
        self._cancel_tasks()  # the parked calls may not return

    def _find_outside(
        self, branches: Collection[Task], known: Collection[Task], since: float, *, is_blocked: bool
    ) -> Outside:
        """Returns the branches that something other than the order may wake."""
        if self._stall is not None and not self.state.is_over:
            sleepers = self._stall.sleepers()
            branches = [task for task in branches if task not in sleepers]
        # a future that seems the workflow's own may be what woke it on an earlier pass
        if self._stall is None or not (is_blocked and self._stall.expects_outside_event()):
            branches = self._waiters.not_at_own_futures(branches, known, since)
        outside = self._waiters.outside(branches, known, since, is_blocked=is_blocked)
        if outside.tasks and self.listener is not None:
            return self.listener.still_awaited(outside)
        return outside

    def _handle_idle(self, branches: Collection[Task], outside: Outside) -> None:
        """Ends or suspends the pass, or cancels a main task that hangs."""
        if self._tell_strays(branches, outside):
            return
        if self.state.has_returned:
            outside.log_left_behind(self._workflow)
            if self._over is not None and not self._over.done():
                self._over.set_result(None)
            return
        outside.log_cut_off(self._workflow)
        has_calls = self._calls or self.dormant.calls
        if self.state.is_ending or not has_calls:
            self._idle_since = None
            self._cancel_tasks()
            self._check_soon()
        else:
            self._suspend(() if outside.tasks else branches, outside)

    def _tell_strays(self, branches: Collection[Task], outside: Outside) -> bool:
        """Lets `Cancelled` reach the strays, and returns whether there are any.

            await asyncio.gather(book("a"), book("b"))  # each branch has a cleanup

        `gather` raises the first `Cancelled`, and the pass would end without the other cleanup.
        Test: `test_each_branch_cleans_up_although_gather_has_raised`.

            await queue.join()  # `Cancelled` has ended all consumers

        This branch is in no call that could raise `Cancelled`, so the branch would hang.
        Test: `test_a_function_that_waits_for_its_pool_does_not_hang`.

        Clauses: [RUN-CANCEL-BRANCHES]
        """
        if self.cancellation is None or self.state.is_over:
            return False
        if self.state.has_returned:
            return self.cancellation.release(self._at_gate(), branches)
        has_calls = self._calls or self.dormant.calls
        if has_calls or not self.cancellation.waker.wake_strays(branches, outside):
            return False
        self._check_soon()
        return True

    def _suspend(self, branches: Collection[Task], outside: Outside) -> None:
        """Suspends the pass, unless a call that waits can continue."""
        now = self._clock()
        waits = self._waits()
        overdue = [call for call, wait in waits.items() if wait.due is not None and wait.due <= now]
        overdue += self.dormant.take_overdue()
        if overdue:
            for call in overdue:
                call.go_on()
            return
        waits_only_in_run = not (outside.tasks or outside.at_shared)
        if waits_only_in_run and self._keep(waits, branches):
            return
        if self.dormant.calls or self.lane.resting is not None:
            self._restore_dormant()
            self._check_soon()
            return
        if self.cancellation is not None and self.cancellation.release(self._at_gate(), branches):
            return
        if self.order is None or self.order.keep_timers(is_complete=waits_only_in_run):
            self._raise_suspension(waits, outside)

    def _waits(self) -> dict[Call, Wait]:
        return {call: call.wait for call in self._calls if call.wait is not None}

    def _raise_suspension(self, waits: Mapping[Call, Wait], outside: Outside) -> None:
        """Makes the waits of the pass final, and raises the suspension in each."""
        final = tuple(waits.values())
        if outside.at_shared:  # no wakeup comes when it is free [RUN-SUSPEND-SHARED]
            retry_at = self._clock() + timedelta(seconds=self._patience)
            final += (Wait("time", _SHARED, retry_at),)
        self.state.note_suspended(final)
        if self.before_suspension is not None:
            self.before_suspension(waits)
        if self.when_suspending is not None:
            self.when_suspending()
        outside.log_suspension(self._workflow, self._patience)
        tasks = (*self.lane.branches(), *(call.task for call in self._calls))
        # Each only once: `futures_around` reads all callbacks of a `gather` for each of its tasks.
        # Test: `test_a_suspension_leaves_one_callback_on_a_gather`.
        for future in dict.fromkeys(one for task in tasks for one in (task, *futures_around(task))):
            remove_shield_log(future)
            future.add_done_callback(_retrieve_suspension)
        if self.order is not None:
            self.order.suspending()
        for call, wait in waits.items():
            call.go_on(suspension(self._workflow, wait))
        self._check_soon()


def _retrieve_suspension(future: asyncio.Future[object]) -> None:
    """Keeps asyncio from logging a suspension that the workflow had no chance to await.

        paid = asyncio.create_task(run.awaiting("paid", bool))
        await run.sleep("pause", HOUR)  # both raise `Suspended`
        await paid

    Test: `test_a_suspension_in_what_the_body_has_not_awaited_yet_is_no_error`.
    """
    error = error_in(future)
    if error is not None and all(isinstance(leaf, Suspended) for leaf in leaves(error)):
        future.exception()
