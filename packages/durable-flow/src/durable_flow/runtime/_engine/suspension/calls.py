"""`Calls`: keeps the open calls of a pass, and makes them wait, suspend or end."""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Mapping
from datetime import datetime, timedelta
from itertools import repeat
from threading import get_ident

from durable_core.contract import Pass, Wait
from durable_core.errors import Cancelled, Fenced, Interruption, Misconfigured, suspension
from durable_flow.runtime._engine.lane.lane import Lane
from durable_flow.runtime._engine.suspension.call import (
    Call,
    CancellationGate,
    Each,
    Idling,
    Listener,
    Ordering,
    SagaHooks,
    is_at_gate,
)
from durable_flow.runtime._engine.suspension.dormant import Dormant
from durable_flow.runtime._engine.suspension.outside import Outside
from durable_flow.runtime._engine.suspension.state import PassState
from durable_flow.runtime._engine.suspension.unawaited import silence_suspension
from durable_flow.runtime._functions.scope import scope
from durable_flow.runtime._introspection.futures import retrieve_error
from durable_flow.runtime._introspection.tasks import Task
from durable_flow.runtime.hooks._relay import Ended

UNWINDING = 0.01  # seconds that most workflows need to let a suspension propagate
_SHARED = "a shared lock or queue"  # shown to operators as what the workflow waits for


class Calls:
    """The open calls of one pass. `IdleCheck` decides when they suspend. [RUN-CLOSED]

    The branches of a workflow are its *main task*, which runs the workflow function, and all tasks
    that were made in the main task.

    Attributes:
        state: Whether the pass still runs. `abort`, `lose`, `cancel` and `close` change the state
            from
            outside.
        mark: The value of `scope` in workflow code. Inside a call, `scope` is the call's key.
        patience: The seconds that the pass waits for a branch outside the run.
        awake: The open calls, except the dormant ones.
        at_work: How many of those neither wait nor are parked.
        dormant: The waiting calls that were set aside when the pass was cached.
        activity: A number that grows whenever the workflow does something in the run.
        may_be_kept: Whether the cache may keep the pass.
        each_of: The `each` of a step, by the step's name, also before the step is made.
        retrieve_at_close: Tasks whose exceptions the workflow may retrieve until `close`.
        cancellation: Set once the pass has noticed that the workflow is cancelled.
        sagas: Set by the workflow's first saga.
    """

    def __init__(self, holder: Pass, clock: Callable[[], datetime], patience: float) -> None:
        self._loop = asyncio.get_running_loop()
        self._thread = get_ident()
        self._workflow = holder.workflow
        self.now = clock
        self.patience = patience
        self.state: PassState = PassState(holder.workflow)

        # The branches and their calls
        self.mark: object = object()
        self.lane: Lane = Lane(self.mark)
        self.main_task: Task | None = None
        self.awake: dict[Call, None] = {}
        self.at_work: int = 0
        self.dormant: Dormant = Dormant(self.awake, clock, self.lane)
        self.each_of: dict[str, Each] = {}
        self._failures: dict[str, BaseException] = {}
        self.retrieve_at_close: list[Task] = []

        self.activity: int = 0
        self.may_be_kept: bool = True
        # Resolved when the pass has nothing left to wait for: see `expect_end`.
        self._over: asyncio.Future[None] | None = None

        # The other parts of the pass. They are set by `connect`, and cleared by `close`.
        self.order: Ordering | None = None
        self.listener: Listener | None = None
        self.cancellation: CancellationGate | None = None
        self._before_suspension: dict[Callable[[Mapping[Call, Wait]], None], None] = {}
        # These are needed until `disconnect`, because a call may ignore its cancellation.
        self._idle: Idling | None = None
        self.sagas: SagaHooks | None = None

    def connect(self, order: Ordering, listener: Listener, idle: Idling) -> None:
        """Sets the parts that are built from this object, and so cannot go to `__init__`."""
        self.order = order
        self.listener = listener
        self._idle = idle

    def connect_cancellation(self, cancellation: CancellationGate) -> None:
        """Sets the part that raises `Cancelled` in the calls of a cancelled workflow."""
        self.cancellation = cancellation

    def connect_sagas(self, sagas: SagaHooks) -> None:
        """Sets the hooks that stop the calls of a saga that is being undone."""
        self.sagas = sagas

    def start_main_task[T](self, function: Coroutine[object, object, T]) -> asyncio.Task[T]:
        """Starts the task that runs the workflow function."""
        task = self.main_task = self.lane.start(function)
        return task

    # Queries about the open calls

    @property
    def has_calls(self) -> bool:
        """Whether any call is open, perhaps a dormant one."""
        return bool(self.awake or self.dormant.calls)

    @property
    def executing_keys(self) -> tuple[str, ...]:
        """The keys of the steps whose functions are running."""
        return tuple(call.key for call in self.awake if call.effect)

    @property
    def executing(self) -> list[Call]:
        """The calls of the branches whose step functions are running."""
        return [call for call in self.awake if call.effect and call.made_in is self.mark]

    @property
    def callers(self) -> list[Task]:
        """The branches that are in a call, except dormant calls."""
        return [call.task for call in self.awake if call.made_in is self.mark]

    @property
    def is_steady(self) -> bool:
        """Whether the pass continues, and the workflow is not still reacting to a result."""
        return not self.state.is_over and self.order is not None and not self.order.is_moving

    @property
    def questions(self) -> tuple[Wait, ...]:
        """The waits for a signal or another outside value that are open right now."""
        awake = (wait for wait in self.awake_waits().values() if wait.kind == "value")
        return (*self.dormant.questions.values(), *awake)

    @property
    def has_waited_for_shared(self) -> bool:
        """Whether the pass suspended while a branch waited at a lock that workflows share."""
        return any(wait.key == _SHARED for wait in self.state.suspended)

    def all_waits(self) -> dict[Call, Wait]:
        """Returns the calls that wait, also the dormant calls."""
        return {**self.dormant.calls, **self.awake_waits()}

    def awake_waits(self) -> dict[Call, Wait]:
        """Returns the calls that wait, except the dormant calls."""
        return {call: call.wait for call in self.awake if call.wait is not None}

    def all_tasks(self) -> dict[Task, None]:
        """Returns all tasks of the workflow, also the tasks in a call."""
        in_order = () if self.order is None else self.order.callers()
        return dict.fromkeys([*self.lane.branches(), *in_order, *self.callers])

    def is_under_way(self, key: str) -> bool:
        """Returns whether a call of this name has not ended."""
        return any(call.key == key for call in (*self.awake, *self.dormant.calls))

    def is_next_at_gate(self, key: str) -> bool:
        """Returns whether `key`, a call or an `each`, is the next to get `Cancelled` when idle."""
        if self.cancellation is None:
            return False
        return key in map(self.ordered_as, self.cancellation.next_released(self.at_gate()))

    def at_gate(self) -> list[Call]:
        """Returns the calls of a cancelled workflow that wait for `Cancelled`."""
        return list(filter(is_at_gate, self.awake))

    def ordered_as(self, key: str) -> str:
        """Returns a call's name in the recorded order: that of its `each`, or else its own."""
        each = self.each_of.get(key)
        return key if each is None else each.ordered_as

    def current_task(self) -> Task:
        """Returns the task that calls this."""
        task: Task | None = asyncio.current_task(self._loop)
        assert task is not None  # coroutines run in tasks, and only there
        return task

    # What the workflow does

    def check_caller(self) -> None:
        """Counts a new call. Raises if it comes from another pass or thread, or too late."""
        if type(caller := scope.get()) is object and caller is not self.mark:
            raise Misconfigured(
                "the workflow function of another pass called the run of workflow "
                f"{self._workflow!r}: use the run that is passed to each workflow function, and "
                "do not keep it in a shared object"
            )
        if self.state.is_closed:
            raise Ended(f"the pass of workflow {self._workflow!r} is over")
        # Comparing threads is enough: no other event loop can be running in this one.
        if get_ident() != self._thread:
            raise Misconfigured(
                f"the run of workflow {self._workflow!r} belongs to another event loop: use it in "
                "the loop of the workflow function"
            )
        if self.state.is_kept:
            self.unwind()
        self.activity += 1

    def add_each(self, each: Each, steps: Iterable[str]) -> None:
        """Declares the names of the steps of an `each`, before any of them is made."""
        self.each_of.update(zip(steps, repeat(each)))

    def begin(self, key: str) -> Call:
        """Registers a new call of the current task as in flight."""
        # `current_task` is inlined here, to save a function call for each step.
        task = asyncio.current_task(self._loop)
        assert task is not None
        call = Call(key, task, scope.get())
        self.awake[call] = None
        self.at_work += 1
        scope.set(key)  # a task that a store or a step function makes is no branch of the workflow
        return call

    def end(self, call: Call, error: BaseException | None = None) -> None:
        """Ends a call.

            asyncio.create_task(run.step("mail", mail))  # raises
            return "done"

        A call that fails after the workflow function has returned fails the workflow.
        Test: `test_closed_the_failure_of_a_call_that_outlived_its_body_is_the_body_s`.
        """
        if self._failures:
            self._failures.pop(call.key, None)
        self._remove(call, error)

    def _remove(self, call: Call, error: BaseException | None) -> None:
        del self.awake[call]
        self.at_work -= 1
        self.activity += 1
        # The garbage collector may close an abandoned coroutine in any task's context, whose
        # `scope` must not change.
        if not isinstance(error, GeneratorExit):
            scope.set(call.made_in)
        if error is not None:
            self._handle_error(call, error)
        if not self.state.is_closed:
            has_calls = self.awake or self.dormant.calls
            may_end = self.state.has_returned or self.state.is_over or self.cancellation
            # With no open call and no end in sight, the workflow just continues.
            if has_calls or may_end:
                self._check_soon()
        elif not self.awake and self._over is not None:
            self._over.set_result(None)

    def _handle_error(self, call: Call, error: BaseException) -> None:
        is_of_pass = isinstance(error, (Interruption, Cancelled))
        if isinstance(error, Cancelled) and not self.state.is_closed:
            self.retrieve_at_close.append(call.task)
        elif is_of_pass or self.state.has_returned:
            call.task.add_done_callback(retrieve_error)
            if not is_of_pass and not isinstance(error, asyncio.CancelledError):
                self._failures[call.key] = error
        del call.task  # breaks a reference cycle: task, exception, frames, call
        if isinstance(error, Fenced):
            self.lose(error)

    async def wait_for(self, call: Call, wait: Wait) -> None:
        """Waits until the deadline of a call's wait. Raises when the pass suspends."""
        call.is_woken_early = False
        if wait.due is not None and wait.due <= self.now():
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
            seconds = (wait.due - self.now()).total_seconds()
            call.timer = self._loop.call_later(min(seconds, call.poll or seconds), call.go_on)
        self.at_work -= 1
        if self.order is not None:
            self.order.begin_wait(call.key)
        self._check_soon()
        try:
            await call.answer
        except asyncio.CancelledError:
            if self.order is not None:
                self.order.interrupt(call.key)
            raise
        finally:
            self.at_work += 1  # the call is in flight again until `end`
            # If the pass is cached, something outside the run has ended this wait, so unwind it.
            self.unwind()
            self.dormant.restore(call)
            if call.timer is not None:
                call.timer.cancel()
            call.wait = call.answer = None  # the answer may be an exception, which holds this frame

    async def park(
        self, key: str, released: asyncio.Future[None], waiting: Awaitable[None] | None = None
    ) -> None:
        """Waits until `Order` releases a deferred or parked call.

        Meanwhile the call is neither in flight nor a reason to suspend.

        If `waiting` is given, it is awaited instead of `released`.
        """
        call = self.begin(key)
        call.answer = released
        self.at_work -= 1
        try:
            await (released if waiting is None else waiting)
        except BaseException as error:
            self.at_work += 1
            self._remove(call, error)
            raise
        self.at_work += 1
        self._remove(call, None)

    def check_after_order(self) -> None:
        """Checks whether the workflow is idle, now that `Order` has nothing to release."""
        if self._idle is not None and not self.state.is_closed:
            self._idle.check_after_order()

    def _check_soon(self) -> None:
        if self._idle is not None:
            self._idle.check_soon()

    # How a pass suspends

    def suspend(self, waits: Mapping[Call, Wait], outside: Outside) -> None:
        """Suspends the pass: stores what it waits for, and raises `Suspended` in each wait."""
        final = tuple(waits.values())
        # Nothing wakes the workflow when a shared lock is freed, so retry later.
        # [RUN-SUSPEND-SHARED]
        if outside.at_shared:
            retry_at = self.now() + timedelta(seconds=self.patience)
            final += (Wait("time", _SHARED, retry_at),)
        self.state.mark_suspended(final)
        for look in self._before_suspension:
            look(waits)
        outside.log_suspension(self._workflow, self.patience)
        silence_suspension((*self.lane.branches(), *(call.task for call in self.awake)))
        if self.order is not None:
            self.order.require_open_calls()
        for call, wait in waits.items():
            call.go_on(suspension(self._workflow, wait))
        self._check_soon()

    def call_before_suspension(self, look: Callable[[Mapping[Call, Wait]], None]) -> None:
        """Registers a callback, once, that gets the final waits before `Suspended` is raised."""
        self._before_suspension[look] = None

    # A pass in the worker's cache [RUN-CACHE]

    def never_keep(self) -> None:
        """Keeps the pass out of the worker's cache, so that the next turn replays the workflow."""
        self.may_be_kept = False

    async def hold(self, call: Call, wait: Wait) -> None:
        """Blocks a call that may not begin yet, and keeps the pass out of the worker's cache.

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
        """Resumes a cached pass, now that the worker has claimed the workflow again."""
        self.state.mark_resumed()
        self.activity += 1

    def unwind(self) -> None:
        """If the pass is cached, ends it by raising `Suspended` in its waits."""
        if self.state.is_kept:
            self.restore_dormant()
            self.activity += 1
            self.suspend(self.awake_waits(), Outside())

    def restore_dormant(self) -> None:
        """Reactivates the calls and branches that were set aside when the pass was cached."""
        self.state.mark_not_kept()
        if self.dormant.calls:
            self.dormant.restore_all()
        if self.lane.resting is not None:
            self.lane.end_rest()

    # How a pass is interrupted

    def abort(self, error: Exception) -> None:
        """Cancels the main task, because the replay has diverged from the records.

        The pass fails with the error, which the workflow cannot catch.
        """
        self.state.mark_aborted(error)
        self.cancel_tasks()

    def spares(self, call: Call) -> bool:
        """Returns whether an `at_most_once` step may finish although its task is cancelled.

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
        self.state.mark_cancelled()
        self.cancel_tasks()
        if not self.state.is_closed:
            self.activity += 1
            self._check_soon()

    def lose(self, lost: Fenced) -> None:
        """Cancels the main task, because another pass may have the workflow."""
        if self.state.lost is None:
            self.state.mark_lost(lost)
            # If the main task is the caller, `Fenced` is already being raised in it.
            if self.main_task is not asyncio.current_task():
                self.cancel_tasks()

    def cancel_tasks(self) -> None:
        """Cancels the main task or, after the task's end, the tasks left behind."""
        self.lane.resume()
        self.restore_dormant()
        if self.main_task is not None and not self.main_task.done():
            self._cancel_unreached_steps_soon()
            self.main_task.cancel()
        if self.order is not None and self.state.is_over:
            self.order.release_cancelled()
        for call in list(self.awake):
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
        running = [call for call in self.awake if call.effect]
        beginning = [one for one in self.awake if one.wait is None and one.made_in is self.mark]
        requests = {call: call.task.cancelling() for call in (*running, *beginning)}

        def cancel() -> None:
            for call, before in requests.items():
                # a second cancellation would interrupt the step function's own cleanup
                if call in self.awake and call.task.cancelling() == before:
                    call.task.cancel()

        if requests:
            self.lane.later(UNWINDING, cancel)

    # How a pass ends

    def expect_end(self) -> asyncio.Future[None]:
        """Returns a future that `announce_end` resolves."""
        self._over = self._loop.create_future()
        return self._over

    def announce_end(self) -> None:
        """Wakes whoever waits for the branches of a workflow function that has returned."""
        if self._over is not None and not self._over.done():
            self._over.set_result(None)

    def close(self) -> asyncio.Future[None]:
        """Cancels what is left, and returns a future that is done when the last call has ended."""
        self.state.mark_closed()
        self._over = self._loop.create_future()
        if self.listener is not None:
            self.listener.stop()
        # Break the reference cycles with the other parts of the pass.
        self.main_task = self.order = self.listener = self.cancellation = None
        self._before_suspension = {}
        self.dormant.stop_timer()
        if self._idle is not None:
            self._idle.forget()
        self.lane.close()
        while self.retrieve_at_close:
            task = self.retrieve_at_close.pop()
            if task.done():
                retrieve_error(task)
            else:
                task.add_done_callback(retrieve_error)
        self.cancel_tasks()
        if not self.awake:
            self._over.set_result(None)
        return self._over

    def disconnect(self) -> None:
        """Breaks the last reference cycles with other parts, once no call is left."""
        self._idle = self.sagas = None

    def failure(self) -> BaseException | None:
        """Returns the exceptions that calls raised after the workflow function had returned."""
        failures = list(self._failures.values())
        if len(failures) > 1:
            return BaseExceptionGroup(
                "several calls failed after the workflow function had returned", failures
            )
        return next(iter(failures), None)
