"""`Lane`: a pass's own queue of event loop callbacks, and the list of its tasks."""

import asyncio
import sys
from asyncio.tasks import sleep
from collections import deque
from collections.abc import Callable, Coroutine, Iterable
from contextvars import Context, copy_context
from functools import partial
from time import monotonic
from typing import cast
from weakref import ref

from durable_core.engines.failures import may_be_bug
from durable_flow.runtime._engine.branches import Branch, branch, ticks
from durable_flow.runtime._engine.lane.completions import Completions
from durable_flow.runtime._engine.lane.groups import order_calling_group
from durable_flow.runtime._engine.lane.habits import Habits
from durable_flow.runtime._engine.lane.host import Arguments, Function, LoopHost, guest
from durable_flow.runtime._engine.lane.onlookers import Onlooker, mark_onlookers
from durable_flow.runtime._engine.lane.resting import Resting
from durable_flow.runtime._engine.lane.timers import Callback, Timer, Timers
from durable_flow.runtime._engine.lane.wait_tasks import create_wait_task, is_wait
from durable_flow.runtime._engine.lane.wrapped_tasks import (
    AnyCoroutine,
    layers_of,
    place_of,
    register_wrappers,
)
from durable_flow.runtime._functions.scope import scope
from durable_flow.runtime._introspection.futures import error_in, is_of_as_completed, is_onlooker
from durable_flow.runtime._introspection.owners import register_callers_as_wrappers
from durable_flow.runtime._introspection.tasks import Task, outermost_coroutine

# A task that runs so many rounds of callbacks in a row is busy-looping: see `Lane._has_round`.
_MOST_ROUNDS = 200
_SLICE = 0.002  # seconds that a lane may run before it yields to the event loop
_FEW_TASKS = 64  # finished tasks are only pruned once a lane has more tasks than this
_ROUNDING = 1e-6  # seconds added against rounding errors: see `Lane.fire`


def context_for_step() -> Context:
    """Returns a copy of the current context whose callbacks go to the loop, not to a lane."""
    context = copy_context()
    context.run(guest.set, None)
    return context


def _living_among(tasks: dict[ref[Task], Context]) -> list[tuple[Task, Context]]:
    """Returns the tasks that have not ended, and removes the others."""
    living: list[tuple[Task, Context]] = []
    for reference, context in list(tasks.items()):
        if (task := reference()) is None or task.done():
            del tasks[reference]
        else:
            living.append((task, context))
    return living


class Lane:
    """Runs the event loop callbacks of one pass, handling one cause at a time.

    A *cause* is a call that returns, a timer, or a wakeup from outside. The lane is *quiet* when it
    has run every callback that the last cause led to.

    Attributes:
        mark: The value of `scope` in the branches of the pass.
        host: The wrappers of the loop, from `start` until `close`.
        ahead: The seconds that branches add to the loop's clock: a replay fires timers early.
        causes: How many causes the lane has handled.
        is_timing_out: Whether the current cause is a timeout that a branch has set.
        has_met_bug: Whether a branch has had a `Branch.bug_at`. Most passes have none.
        when_quiet: Is called whenever the lane is quiet, and returns whether the callback has made
            a cause.
        when_due: Is called when a timer is due. Without this callback, timers fire by themselves.
        when_set: Is called when a branch has set a timer.
        when_shielding: Is called for each call of `asyncio.shield`.
        when_adopting: Is called for each branch that the lane learns of, with its context.
        around_creation: Creates each task of a branch, by calling the given function.
        resting: The branches that have not run since `rest`.
    """

    def __init__(self, mark: object) -> None:
        self._loop = asyncio.get_running_loop()
        self.mark = mark
        self.host: LoopHost | None = None
        self.timers: Timers = Timers()
        self.habits: Habits = Habits()
        self.completions: Completions = Completions()
        self.ahead: float = 0.0
        self.causes: int = 0
        self.is_timing_out: bool = False
        self.has_met_bug: bool = False
        self._around_loop = sys.exception()
        self.when_quiet: Callable[[], bool] | None = None
        self.when_due: Callable[[], None] | None = None
        self.when_set: Callable[[], None] | None = None
        self.when_shielding: Callable[[], None] | None = None
        self.when_adopting: Callable[[Task, Context], None] | None = None
        self.around_creation: Callable[[Callable[[], Task]], Task] | None = None
        self.resting: Resting | None = None
        self._ready: deque[Callback] = deque()
        # Callbacks that were scheduled from outside, while the lane was not running.
        self._arrived: deque[Callback] = deque()
        self._paused: list[Callback] = []
        self._pause_limit: asyncio.Handle | None = None
        self._sole: Task | None = None  # the only task that may run next: see `reserve_for`
        self._behind_sole: list[Callback] = []
        self._tasks: dict[ref[Task], Context] = {}
        self._prune_at = _FEW_TASKS
        self._unarmed: list[Timer] = []
        # How many eager tasks are running inside the `create_task` call that made them.
        self._starting = 0
        self._rounds = 0  # rounds of callbacks run since the last cause
        self._is_running = False
        self._is_scheduled = False
        # Whether a task factory or a monitoring tool has wrapped the first task's coroutine.
        self._is_wrapped = False
        self._is_eager = False  # whether the task factory started the first task eagerly

    def hand_over_timers(
        self, *, when_due: Callable[[], None], when_set: Callable[[], None]
    ) -> None:
        """Stops timers from firing by themselves, so that `Order` decides when they fire."""
        self.when_due = when_due
        self.when_set = when_set

    def call_when_quiet(self, act: Callable[[], bool]) -> None:
        """Sets the callback to run whenever the lane's queue is empty, and wakes the lane."""
        self.when_quiet = act
        self.wake()

    def stop_calling_when_quiet(self) -> None:
        """Removes the callback that `call_when_quiet` has set."""
        self.when_quiet = None

    def call_when_shielding(self, look: Callable[[], None]) -> None:
        """Sets a callback to run whenever the pass calls `asyncio.shield`."""
        self.when_shielding = look

    def call_when_adopting(self, look: Callable[[Task, Context], None]) -> None:
        """Sets a callback that gets each new task of the workflow, and the task's context."""
        self.when_adopting = look

    def create_tasks_through(self, create: Callable[[Callable[[], Task]], Task]) -> None:
        """Sets a wrapper through which the workflow's tasks are created."""
        self.around_creation = create

    def start[T](self, coroutine: Coroutine[object, object, T]) -> asyncio.Task[T]:
        """Creates the first task of the lane, which has to await `entered`. `close` must follow."""
        try:
            self.host = LoopHost.enter(self._loop)
            context = copy_context()
            context.run(guest.set, self)
            context.run(branch.set, Branch())
            # not every task factory takes a context
            task = context.run(asyncio.create_task, coroutine)
            self._is_wrapped = outermost_coroutine(task) is not coroutine
            mark_onlookers(task)
            return task
        except BaseException:
            coroutine.close()
            self.close()
            raise

    async def entered(self) -> None:
        """Returns once the lane runs the calling task.

            async with asyncio.timeout(5):  # the workflow's first line, under `eager_task_factory`
                await run.step("quote", quote)

        An eager task begins outside the lane, where the order would not record this timer.
        Test: `test_a_timer_that_an_eager_body_sets_first_is_repeated`.
        """
        if not self._is_running:
            self._is_eager = True
            await sleep(0)
        if self._is_wrapped:
            register_callers_as_wrappers(Lane._run_round)

    def close(self) -> None:
        """Shuts the lane down: from now on, new callbacks go straight to the event loop."""
        # `when_quiet` stays set, because parked calls may still need releasing.
        self.when_due = self.when_set = None
        self.around_creation = self.when_shielding = self.when_adopting = None
        self.timers.disconnect()
        self.completions.close()
        self._tasks.clear()
        self.resting = None
        self._end_reservation()
        self.resume()
        self.fire_due()
        host, self.host = self.host, None
        if host is not None:
            host.leave()

    @property
    def is_quiet(self) -> bool:
        """Whether nothing else of the pass will run once the calling task waits."""
        return not self._ready and not self._starting

    @property
    def is_busy(self) -> bool:
        """Whether callbacks are waiting, other than one that reschedules itself forever.

        anyio uses such a callback to cancel a scope.

            def spin():
                loop.call_soon(spin)

            spin()
            await run.awaiting("paid", bool)

        If `spin` counted, the pass would suspend only after a lease duration.
        Test: `test_a_callback_that_spins_does_not_keep_the_pass_from_suspending`.
        """
        has_ready = bool(self._ready) and self._rounds < _MOST_ROUNDS
        return has_ready or bool(self._arrived or self._behind_sole)

    def runs_branch(self) -> bool:
        """Returns whether the caller is workflow code, and not code inside a call of the run."""
        return self._is_running and scope.get() is self.mark

    def later(self, seconds: float, function: Function, *args: object) -> asyncio.Handle:
        """Schedules a callback of the engine, outside the lane."""
        if seconds <= 0:
            return self._loop.call_soon(function, *args, context=Context())
        return Context().run(self._loop.call_later, seconds, function, *args)

    # Callbacks

    async def until_quiet(self) -> None:
        """Waits until the callbacks that are now queued in the lane have run."""
        quiet = asyncio.Event()
        self.later(0, quiet.set)
        await quiet.wait()

    def call_soon(self, function: Function, args: Arguments, context: Context | None) -> Callback:
        """Implements `loop.call_soon`.

            async with asyncio.timeout(0):
                await run.step("quote", quote)

        asyncio schedules a timeout whose time is over with `call_soon`. The lane makes the callback
        a timer, which the order records and a replay fires again.
        Test: `test_a_timeout_that_fired_as_the_step_began_fires_again`.
        """
        if args and isinstance(args[0], asyncio.Task):
            self._check_for_bug(cast("Task", args[0]))  # the cast only fills in the result type
        if self.resting is not None:
            self.resting.wake_owner_of(function)
        owner = None if args else getattr(function, "__self__", None)
        if context is None:
            context = copy_context()
            # An `asyncio.timeout` that has already expired becomes a timer.
            if isinstance(owner, asyncio.Timeout) and self.runs_branch():
                return self.call_at(self._loop.time(), function, args, context)
        elif isinstance(owner, asyncio.Task):  # a new task is scheduled for the first time
            self.adopt(owner, context)  # pyright: ignore[reportUnknownArgumentType] - any result
        elif len(args) == 1 and is_onlooker(function):
            function = Onlooker(function)
        elif is_of_as_completed(function) and self.runs_branch():
            report = Callback(function, args, context)
            if self.completions.add_report(report, self._ready):
                self.wake()
                return report
        callback = Callback(function, args, context)
        if self._sole is not None and context is self._tasks.get(ref(self._sole)):
            self._end_reservation()
            self._ready.appendleft(callback)
        else:
            (self._ready if self._is_running else self._arrived).append(callback)
        if not self._is_scheduled:
            # Schedule the lane even while it is running, because `nest_asyncio` may run the event
            # loop inside one of its callbacks.
            # Test: `test_a_body_may_run_the_loop_inside_itself`.
            self.wake()
        return callback

    def handled_exception(self) -> BaseException | None:
        """Returns the exception that the branch is handling, ignoring one around the whole loop.

            try:
                import uvloop
            except ImportError:
                asyncio.run(main())

        Test: `test_twin_a_worker_may_run_inside_an_except_block`.
        """
        handled = sys.exception()
        return None if handled is self._around_loop else handled

    def _check_for_bug(self, task: Task) -> None:
        """Notes on a task's creator that the task has raised an exception that may be a bug.

            outcomes = await asyncio.gather(ship(run), return_exceptions=True)
            if isinstance(outcomes[0], Exception):
                await run.step("refund", refund)  # in no handler

        Test: `test_a_fix_does_not_ship_after_a_refund_for_a_gathered_bug`.
        """
        if not may_be_bug(error_in(task)):
            return
        context = task.get_context()
        if context.get(scope) is self.mark and (creator := context[branch].creator) is not None:
            creator.bug_at = next(ticks)
            self.has_met_bug = True

    def wake(self) -> None:
        """Schedules the lane on the event loop, to run its callbacks and `when_quiet`."""
        if not self._is_scheduled:
            self._is_scheduled = True
            # An empty context, so that this goes to the loop and not to the lane.
            self._loop.call_soon(self._run, context=Context())

    @property
    def is_paused(self) -> bool:
        """Whether `pause` is holding callbacks back."""
        return self._pause_limit is not None

    def pause(self, seconds: float) -> None:
        """Holds back the queued callbacks until `resume`, or for `seconds` at most."""
        self._paused += self._ready
        self._ready.clear()
        self._pause_limit = self.later(seconds, self.resume)

    def resume(self) -> None:
        """Puts the callbacks that `pause` held back at the front of the queue."""
        if self._pause_limit is not None:
            self._pause_limit.cancel()
            self._pause_limit = None
            self._ready.extendleft(reversed(self._paused))
            self._paused.clear()
            self.wake()

    def reserve_for(self, task: Task) -> None:
        """Runs no other callback until `task` runs again, as if the task had not waited.

        A `def` workflow needs this while its thread runs: `passes.read_ahead` shows an example.
        Test: `test_the_task_does_not_run_while_the_thread_does`.
        """
        self._sole = task
        self._behind_sole += self._ready
        self._ready.clear()

    def _end_reservation(self) -> None:
        if self._sole is not None:
            self._sole = None
            self._ready.extendleft(reversed(self._behind_sole))
            self._behind_sole.clear()
            self.wake()

    def _run(self) -> None:
        self._is_scheduled = False
        was_running, self._is_running = self._is_running, True
        ends = monotonic() + _SLICE
        try:
            while self._has_round():
                self._run_round()
                if self._rounds > _MOST_ROUNDS or monotonic() >= ends:
                    break
        finally:
            self._is_running = was_running
            if self._unarmed:
                self._arm()
            has_work = self._ready or self._arrived or self.when_quiet is not None
            if has_work and self._sole is None:
                self.wake()

    def _has_round(self) -> bool:
        """Returns whether there are callbacks to run, after queueing the next cause if due.

            quote = asyncio.create_task(run.step("quote", quote))
            while not quote.done():
                await asyncio.sleep(0)

        This branch *spins*: the lane is never quiet, so the step would never return. After
        `_MOST_ROUNDS` the lane therefore queues the next cause anyway.
        Test: `test_a_branch_that_spins_does_not_keep_a_step_from_returning`.
        """
        if self._sole is not None:
            if not self._sole.done():
                return False
            self._end_reservation()
        is_next_cause_due = not self._ready or self._rounds >= _MOST_ROUNDS
        if is_next_cause_due and self._let_in():
            self._rounds = 0
            self.causes += 1
            return True
        self._rounds = self._rounds + 1 if self._ready else 0
        return bool(self._ready)

    def _run_round(self) -> None:
        ready = self._ready
        for _ in range(len(ready)):
            if not ready or (callback := ready.popleft()).function is None:
                continue
            try:
                callback.context.run(callback.function, *callback.args)
            except SystemExit, KeyboardInterrupt:
                raise
            except BaseException as error:
                message = f"Exception in callback {callback.function!r}"
                self._loop.call_exception_handler({"message": message, "exception": error})
            finally:
                # Avoids a reference cycle of the callback's task, its exception and this frame.
                del callback

    def _let_in(self) -> bool:
        """Queues the next wakeup, call result or timer, and returns whether there was one."""
        self.is_timing_out = False
        arrived = self._arrived
        waiting = len(arrived)
        # Callbacks inside calls go first, so that finished calls report to `Order`. A branch that
        # was woken from outside only runs once `Order` has nothing left to release.
        while arrived and arrived[0].context.get(scope) is not self.mark:
            self._ready.append(arrived.popleft())
        if len(arrived) < waiting:
            return True
        if self.when_quiet is not None and self.when_quiet():
            return True
        if arrived:
            self._ready.append(arrived.popleft())
            return True
        is_spinning = self._rounds >= _MOST_ROUNDS
        return bool(self._ready) and not is_spinning

    # Tasks

    def create_branch(self, coroutine: AnyCoroutine, create: Callable[[], object]) -> object:
        """Implements `loop.create_task` for a branch.

            asyncio.create_task(notify())  # starts eagerly, and awaits a future of the application
            await run.awaiting("paid", bool)

        The lane learns of a task from the task's first callback, but an eager task begins without a
        callback. Unless the lane adopts the task here, the pass suspends without waiting for
        `notify`. Test: `test_an_eager_branch_that_waits_outside_the_run_is_waited_for`.
        """
        layers = layers_of(coroutine)
        self.completions.check_start(layers[-1])
        order_calling_group()
        place = place_of(layers, self.handled_exception())
        token = branch.set(place)
        self._starting += 1
        try:
            creates = cast("Callable[[], Task]", create)  # `create` calls `loop.create_task`
            if is_wait(layers[-1]):
                creates = partial(create_wait_task, self._loop, creates, self._is_eager)
            task = creates() if self.around_creation is None else self.around_creation(creates)
        finally:
            self._starting -= 1
            branch.reset(token)
        place.task = ref(task)
        self.completions.stamp_task(task, place.created_at)
        mark_onlookers(task)
        register_wrappers(task, layers)
        is_unknown = ref(task) not in self._tasks and not task.done()
        if is_unknown and (context := task.get_context()).get(guest) is self:
            self.adopt(task, context)
        return task

    def adopt(self, task: Task, context: Context) -> None:
        """Registers a task as belonging to this pass."""
        self._tasks[ref(task)] = context
        if self.resting is not None:
            self.resting.add_awake(task, context)
        if self.when_adopting is not None and context.get(scope) is self.mark:
            self.when_adopting(task, context)
        if len(self._tasks) > self._prune_at:
            self._prune_at = _FEW_TASKS + 2 * len(self._living())

    def set_aside(self, task: Task) -> Context | None:
        """Forgets a task, and returns the context with which to `adopt` the task again."""
        if self.resting is not None:
            self.resting.drop_awake(task)
        return self._tasks.pop(ref(task), None)

    def rest(self, branches: Iterable[Task]) -> None:
        """Marks branches as waiting, so that `awake_branches` skips them until they next run."""
        if self.resting is None:
            self.resting = Resting(self._tasks.copy())
        self.resting.add(branches)

    def end_rest(self) -> None:
        """Undoes `rest`, so that `awake_branches` returns every branch again."""
        self.resting = None

    def awake_branches(self) -> list[Task]:
        """Returns the `branches`, except those that `rest` has marked as waiting."""
        if self.resting is None:
            return self.branches()
        awake = _living_among(self.resting.others)
        return [task for task, context in awake if context.get(scope) is self.mark]

    def branches(self) -> list[Task]:
        """Returns the workflow's tasks that are not inside a call, in order of starting."""
        return [task for task, context in self._living() if context.get(scope) is self.mark]

    def paths(self) -> dict[Task, str]:
        """Returns each task's path in the task tree, such as `/watch#2`, even inside a call."""
        return {task: context[branch].path for task, context in self._living() if branch in context}

    def _living(self) -> list[tuple[Task, Context]]:
        return _living_among(self._tasks)

    # Timers

    def call_at(self, when: float, function: Function, args: Arguments, context: Context) -> Timer:
        """Implements `loop.call_at` for a branch."""
        timer = Timer(function, args, context, self.timers, when, when - self.ahead)
        self.timers.add(timer)
        # The loop's timer is only set when the lane stops running. In a replay, most timers are
        # cancelled before that.
        self._unarmed.append(timer)
        if self.when_set is not None:
            self.when_set()
        return timer

    def reset(self, timer: Timer, seconds: float) -> None:
        """Reschedules a pending timer to be due in `seconds`."""
        if timer.alarm is not None:
            timer.alarm.cancel()
        timer.time = self.true_time() + seconds
        timer.alarm = self.later(seconds, self._become_due, timer)
        self.timers.unmark_due(timer)
        if seconds <= 0:
            self.timers.mark_due(timer)

    def _arm(self) -> None:
        for timer in self._unarmed:
            if timer.is_pending and timer.alarm is None:
                timer.alarm = self.later(timer.time - self.true_time(), self._become_due, timer)
        self._unarmed.clear()

    def _become_due(self, timer: Timer) -> None:
        if self.when_due is None:
            self.fire(timer)
        else:
            self.timers.mark_due(timer)
            self.when_due()

    def fire(self, timer: Timer) -> None:
        """Fires a timer now, whether or not it is due.

            await asyncio.wait([slow], timeout=3600)  # a replay fires this timer without the wait
            loop.time()

        The branch has to see that the hour has passed, so the lane puts the clock of branches
        ahead. Test: `test_only_branches_see_the_clock_that_a_replay_has_put_ahead`.

        On a coarse clock, rounding may leave the time just short of the deadline, and anyio would
        then set the timer again. So the lane adds `_ROUNDING`.
        Test: `test_a_replay_puts_a_coarse_clock_past_the_deadline_of_a_timer`.
        """
        self.timers.remove(timer)
        self.timers.extend_streak(timer)
        self.ahead = max(self.ahead, timer.when() - self.true_time() + _ROUNDING)
        self.is_timing_out = timer.kind in ("timeout", "scope", "wait")
        self._ready.append(timer)
        self.wake()

    def fire_due(self) -> None:
        """Fires all timers that are due."""
        for timer in list(self.timers.due):
            self.fire(timer)

    def true_time(self) -> float:
        """Returns the loop's real time, without the offset that branches see in a replay."""
        return self._loop.time() if self.host is None else self.host.true_time()
