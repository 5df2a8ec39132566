"""The threads that async steps leave behind.

    async def download(url):  # a step with `timeout=`
        await asyncio.to_thread(requests.get, url)  # hangs

The timeout ends the step, and not the call. asyncio's pool has few threads, so after some such
steps every later step would time out while waiting for a thread. So the pool gets another thread in
place of the occupied thread. Past the step's timeout or cancellation the call is *hung*: a hung
call is logged, and counts towards a stall and `--kill-after`.

A pool whose size the application has chosen does not grow, also as the loop's default executor: the
pool may guard something that only so many threads can use, and a thread that was added never ends.

Tests: `test_left_threads.py`, `test_abandoned_threads.py`.
"""

import asyncio
import concurrent.futures
import threading
import time
import weakref
from collections.abc import Callable
from concurrent.futures import Executor, ThreadPoolExecutor
from contextlib import suppress
from contextvars import Context, copy_context
from dataclasses import dataclass
from functools import partial

from durable_core.backend.threads import call_in_background
from durable_flow.runtime._engine.steps.attempt import StepAttempt
from durable_flow.runtime._engine.steps.step_of_pass import StepOfPass
from durable_flow.runtime._failure_report import name_step
from durable_flow.runtime._functions.scope import scope
from durable_flow.runtime._functions.sentry import scope_of_turn
from durable_flow.runtime._functions.threads import executor as step_threads
from durable_flow.runtime._steps.calling import calling_step
from durable_flow.runtime.events import log
from durable_flow.runtime.run._progress import this_thread
from durable_flow.runtime.worker._shutdown.drain import Grace
from durable_flow.runtime.worker._shutdown.running import RunningStep

_STOPPING = 1.0  # seconds that a hung call gets to end, before it is logged
_resizing = threading.Lock()
_grown: weakref.WeakSet[ThreadPoolExecutor] = weakref.WeakSet()


@dataclass(slots=True, eq=False)
class _ExecutorCall:
    """A call that a step has handed to an executor."""

    workflow: str
    key: str
    attempt: StepAttempt
    is_in_default_pool: bool
    is_unawaited: bool = False
    is_reported: bool = False
    pool: ThreadPoolExecutor | None = None  # the pool that it runs in, if the loop's default
    is_made_up_for: bool = False

    @property
    def is_left(self) -> bool:
        return not self.attempt.is_running and (self.is_unawaited or self.attempt.is_to_stop)

    @property
    def hung_at(self) -> float:
        return min(self.attempt.timeout_at, self.attempt.cancelled_at)

    def is_abandoned(self) -> bool:
        """Returns whether the call has to stop at `checkpoint` or `raise_if_cancelled`.

        It need not stop if it is shielded, or if its step has succeeded without it. Nor does it
        while the step still runs, since that may be waiting for the call's last checkpoint.
        """
        attempt = self.attempt
        has_failed = attempt.has_raised or attempt.is_to_stop
        return self.is_unawaited and has_failed and not attempt.is_running

    def make_up_for(self) -> None:
        """Lets the pool start another thread, until this call ends."""
        with _resizing:
            pool = self.pool
            if pool is None or self.is_made_up_for or not _may_grow(pool):
                return
            _grown.add(pool)
            self.is_made_up_for = True
            pool._max_workers += 1
        # Reset the pool's count of idle threads. It may be too high, and then the pool would start
        # no new thread.
        idle: threading.Semaphore | None = getattr(pool, "_idle_semaphore", None)
        while idle is not None and idle.acquire(blocking=False):
            pass
        # Submit a dummy call, because only `submit` starts a thread and calls may be queued
        # already.
        call_in_background(partial(pool.submit, int), partial(log.debug, "no other thread: %r"))

    def leave_pool(self) -> None:
        with _resizing:
            if self.pool is not None and self.is_made_up_for:
                self.pool._max_workers -= 1
            self.pool = None


class LeftThreads:
    """Follows the calls of `loop.run_in_executor` by the steps of one run of a worker.

    Attributes:
        advice: What the log advises against a hung thread. A supervisor may replace it.
    """

    def __init__(self, grace: Grace) -> None:
        self.grace = grace
        self.advice = "Give each blocking call a timeout, or use --kill-after"
        self._running: dict[_ExecutorCall, None] = {}  # an ordered set, which the threads change

    def submit(
        self,
        run_in_executor: Callable[..., asyncio.Future[object]],
        executor: Executor | None,
        function: Callable[..., object],
        *args: object,
    ) -> asyncio.Future[object]:
        """Wraps `loop.run_in_executor`, and tracks the call if a step makes it."""
        call = _call_of_step(executor)
        if call is None:
            return run_in_executor(executor, function, *args)
        future = run_in_executor(
            executor, partial(self._run, call, copy_context(), function), *args
        )
        future.add_done_callback(partial(_note_if_cancelled, call))
        return future

    def _run(
        self,
        call: _ExecutorCall,
        context: Context,
        function: Callable[..., object],
        /,
        *args: object,
    ) -> object:
        """Runs the function in the executor's thread.

        `context` looks unused, but `thread_of` reads it from this frame to recognize the thread.
        """
        if call.is_in_default_pool:
            call.pool = _pool_of_this_thread()
        self._running[call] = None
        this_thread.is_abandoned = call.is_abandoned
        try:
            return function(*args)
        finally:
            this_thread.is_abandoned = None
            del self._running[call]
            call.leave_pool()

    @property
    def steps(self) -> list[RunningStep]:
        """The attempts that have ended, and have left a thread."""
        by_attempt = {call.attempt: call for call in self._running.copy() if call.is_left}
        return [
            RunningStep(
                call.workflow,
                call.key,
                0,
                0,
                one.timeout_at,
                one.cancelled_at,
                False,
                one.policy.label,
            )
            for one, call in by_attempt.items()
        ]

    def check(self) -> None:
        """Replaces the threads left behind, and logs each attempt with a hung one once."""
        left = [call for call in self._running.copy() if call.is_left]
        reported = {call.attempt for call in left if call.is_reported}
        for call in left:
            call.make_up_for()
            call.is_reported = call.hung_at + _STOPPING <= time.monotonic()
            if call.is_reported and call.attempt not in reported:
                reported.add(call.attempt)
                with scope_of_turn(call.workflow):
                    log.warning(
                        "%s: %s has left a thread behind that still runs after its %s, "
                        "and cannot be stopped. %s",
                        call.workflow,
                        name_step(call.key, call.attempt.policy.label),
                        "timeout" if call.hung_at == call.attempt.timeout_at else "cancellation",
                        self.advice,
                    )


def _call_of_step(executor: Executor | None) -> _ExecutorCall | None:
    """Returns an object to track a call to an executor, if a running step function makes it."""
    if executor is not None and (executor is step_threads.get() or not _has_threads(executor)):
        return None
    step = calling_step("run_in_executor") if isinstance(scope.get(), str) else None
    if not isinstance(step, StepOfPass):
        return None
    attempt = step.attempt
    if attempt is None or not attempt.is_running:
        return None
    workflow = step.notes.workflow
    return _ExecutorCall(workflow, step.key, attempt, is_in_default_pool=executor is None)


def _has_threads(executor: Executor) -> bool:
    """Returns whether an executor runs its calls in threads. Other executors pickle them."""
    interpreters = getattr(concurrent.futures, "InterpreterPoolExecutor", None) or ()
    return isinstance(executor, ThreadPoolExecutor) and not isinstance(executor, interpreters)


def _may_grow(pool: ThreadPoolExecutor) -> bool:
    return pool in _grown or pool._max_workers == _default_size()


def _default_size() -> int:
    return ThreadPoolExecutor()._max_workers


def _note_if_cancelled(call: _ExecutorCall, future: asyncio.Future[object]) -> None:
    if future.cancelled():
        call.is_unawaited = True
        call.make_up_for()


def _pool_of_this_thread() -> ThreadPoolExecutor | None:
    """Returns the `ThreadPoolExecutor` that the current thread belongs to, if any.

    It reads the thread's first argument, because uvloop does not expose its default executor.
    """
    with suppress(AttributeError, LookupError):
        first: object = vars(threading.current_thread())["_args"][0]
        pool: object = first() if isinstance(first, weakref.ref) else None  # pyright: ignore[reportUnknownVariableType]
        if isinstance(pool, ThreadPoolExecutor) and hasattr(pool, "_max_workers"):
            return pool
    return None
