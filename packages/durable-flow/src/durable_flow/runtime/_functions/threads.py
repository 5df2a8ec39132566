"""Runs blocking step functions in a thread, and waits for the threads.

[RUN-STEP-PLAIN] A step function that is not async runs in a thread, with the step's context
    variables. If the function returns an awaitable, the engine awaits it, and the awaited value is
    the result.
[RUN-STEP-EXECUTOR] Inside `step_executor`, every step function that is not async runs in the given
    executor.
"""

import asyncio
import contextvars
import functools
import inspect
import threading
import time
import weakref
from collections.abc import Awaitable, Callable, Coroutine, Generator
from concurrent.futures import Executor, ThreadPoolExecutor
from typing import cast

from durable_core.engines.values import function_of, is_async
from durable_core.errors import Misconfigured
from durable_core.frozen import contextmanager
from durable_flow.runtime._functions.idle_threads import has_idle_thread, submit_to_new_thread
from durable_flow.runtime._functions.pacing import pacer
from durable_flow.runtime._functions.step_contexts import await_in_contexts, call_in_contexts
from durable_flow.runtime._functions.step_threads import StepThreads
from durable_flow.runtime._functions.wrapped import call_in_loop
from durable_flow.runtime._introspection.decorators import starts_event_loop
from durable_flow.runtime._introspection.uncancellable import until_done

USES_THREAD = "_durable_uses_thread"  # marks the engine's step functions that need a thread

executor: contextvars.ContextVar[Executor | None] = contextvars.ContextVar(
    "durable_executor", default=None
)
# A semaphore with one slot for each thread of the executor. A blocking step takes a slot before it
# begins, so that it need not queue in the executor afterwards.
slots: contextvars.ContextVar[asyncio.Semaphore | None] = contextvars.ContextVar(
    "durable_slots", default=None
)
# Once this event is set, a cancelled step does not wait for its thread. [RUN-WORK-ABANDON]
abandoning: contextvars.ContextVar[threading.Event | None] = contextvars.ContextVar(
    "durable_abandoning", default=None
)
_supplied: contextvars.ContextVar[Executor | None] = contextvars.ContextVar(
    "durable_supplied_executor", default=None
)


class ReturnedLate(asyncio.CancelledError):
    """The step function was cancelled and could not be stopped; this holds the returned value."""

    def __init__(self, function: object, value: object) -> None:
        super().__init__()
        self.function = function
        self.value = value


@contextmanager
def step_executor(supplied: Executor, /) -> Generator[None]:
    """Makes the blocking steps of the workers and passes that begin in the block use an executor.

    With an executor an application can prepare and clean up the thread around each step, or choose
    the thread. Give the executor as many threads as the worker's `limit`. The executor is not shut
    down afterwards.

    Args:
        supplied: An executor that runs functions in this process.

    Raises:
        Misconfigured: The argument is not an executor.

    Example:
        ```python
        with ThreadPoolExecutor(50, initializer=connect) as pool, step_executor(pool):
            await Worker(store).run({"order": order})
        ```
    """
    if not hasattr(supplied, "submit"):
        raise Misconfigured(
            f"step_executor() takes a concurrent.futures.Executor, not {type(supplied).__name__}"
        )
    token = _supplied.set(supplied)
    try:
        yield
    finally:
        _supplied.reset(token)


def as_async[**P](function: Callable[P, object]) -> Callable[P, Awaitable[object]]:
    """Returns an async step function unchanged, and wraps a plain function by `in_thread`."""
    if not is_async(function, starts_event_loop):
        return _threaded(function)
    inner = function_of(function)
    has_plain_decorator = hasattr(inner, "__wrapped__") and not inspect.iscoroutinefunction(inner)
    if has_plain_decorator and not is_blocking(inner):
        function = functools.partial(call_in_loop, function)
    return cast("Callable[P, Awaitable[object]]", function)  # `is_async` has checked this


def is_blocking(function: object) -> bool:
    """Returns whether a step function was made by `in_thread`, or is marked as awaiting one."""
    is_marked = getattr(function, USES_THREAD, False) is True
    return is_marked or getattr(function, "__code__", None) is _THREADED_CODE


def in_thread[**P, R](function: Callable[P, R], /) -> Callable[P, Awaitable[R]]:
    """Wraps a blocking function in an async one. `run.step` already does this for a plain `def`.

    The function runs in one of the worker's threads, so that the event loop stays free for other
    workflows and the worker's heartbeats. A thread cannot be stopped: if the step is cancelled or
    times out after the function has begun, the step waits for the function, and records its return
    value.

    Args:
        function: A plain function that may block.

    Returns:
        An async function with the same parameters and result.

    Raises:
        Misconfigured: The function is async.

    Example:
        ```python
        await run.step("resized", in_thread(resize), path)
        ```
    """
    # Clauses: [RUN-STEP-KEPT] [RUN-CLOSED] [RUN-WORK-THREADS]
    if inspect.iscoroutinefunction(function):
        raise Misconfigured(
            f"{function.__qualname__} is async: pass it to the step directly, without in_thread"
        )
    threaded = _threaded(function)
    functools.update_wrapper(threaded, function)
    return threaded


def _threaded[**P, R](function: Callable[P, R]) -> Callable[P, Awaitable[R]]:
    """Like `in_thread`, but it neither checks the function nor copies its name and annotations.

        await run.step("charge", charge)  # a plain function; the pass is cancelled while it runs

    A thread cannot be stopped, and without a record the next pass would charge again. So the step
    waits for the thread, and `ReturnedLate` carries the result to the record.
    Test: `test_thread_is_waited_for_when_the_pass_is_cancelled`.

    A function that still waits for a thread at that moment never begins.
    Test: `test_a_function_without_a_thread_is_left_to_the_next_worker`.
    """

    async def threaded(*args: P.args, **kwargs: P.kwargs) -> R:
        context = contextvars.copy_context()
        # Whichever comes first takes this lock: the start of the function, or a cancellation.
        decided = threading.Lock()
        timed_out: list[TimeoutError] = []

        def call() -> R:
            if not decided.acquire(blocking=False):
                raise asyncio.CancelledError
            cpu_before = time.thread_time()
            try:
                return context.run(call_in_contexts, functools.partial(function, *args, **kwargs))
            except StopIteration as stop:
                # A future cannot hold a `StopIteration`, as from `next(iter([]))`, so the step
                # would never end. Test: `test_thread_raises_what_the_function_raises`.
                raise RuntimeError(f"{function!r} raised StopIteration") from stop
            except TimeoutError as error:
                timed_out.append(error)
                raise
            finally:
                if (pace := context.get(pacer)) is not None:
                    pace.note_cpu_time(time.thread_time() - cpu_before)

        future = _submit(call)
        try:
            await until_done(future, functools.partial(_withdraw, future, decided, context))
        except asyncio.CancelledError as cancelled:
            if future.cancelled():
                raise
            if future.exception() is not None:
                # The function's error is raised below, with `cancelled` as its `__context__`.
                cancelled.__traceback__ = None  # avoids a reference cycle through `until_done`
            _raise_if_returned(itself(), _result_of(future, timed_out))
            raise
        else:
            value = _result_of(future, timed_out)  # may be an awaitable, despite the annotation
        finally:
            del future  # avoids a reference cycle: the traceback of its error has this frame
        if inspect.isawaitable(value):
            value = await await_in_contexts(functools.partial(_resolve, value))
        return cast("R", value)

    # A weak reference avoids a cycle. It stays valid, because whoever calls `threaded` holds that.
    itself = weakref.ref(threaded)
    return threaded


def _withdraw[R](
    future: asyncio.Future[R], decided: threading.Lock, context: contextvars.Context
) -> None:
    """Cancels a call that has not begun, or that the worker abandons."""
    is_abandoned = (event := context.get(abandoning)) is not None and event.is_set()
    if decided.acquire(blocking=False) or is_abandoned:
        future.cancel()


def _raise_if_returned(function: object, late: object) -> None:
    """Raises `ReturnedLate` with the value of a cancelled function, so that the value is recorded.

    An awaitable is dropped instead, because its work has not begun.
    """
    if not inspect.isawaitable(late):
        raise ReturnedLate(function, late) from None
    if isinstance(late, Coroutine):
        late.close()


def _result_of[R](future: asyncio.Future[R], timed_out: list[TimeoutError]) -> object:
    """Returns the result of a thread's future, or raises its exception.

    For a `TimeoutError` it raises the original, because asyncio makes a copy without a traceback.
    Test: `test_the_timeout_error_of_a_thread_has_its_traceback`.
    """
    try:
        if timed_out and isinstance(future.exception(), TimeoutError):
            raise timed_out.pop()
        return future.result()
    finally:
        del future  # avoids a reference cycle, as in `threaded`


def _submit[R](call: Callable[[], R]) -> asyncio.Future[R]:
    """Hands a call to the executor of steps, and does not wait for a thread to start."""
    pool = _supplied.get() or executor.get()
    if isinstance(pool, StepThreads):
        return pool.call(call)
    loop = asyncio.get_running_loop()
    if not isinstance(pool, ThreadPoolExecutor) or has_idle_thread(pool):
        return loop.run_in_executor(pool, call)
    submitted = submit_to_new_thread(pool, call, asyncio.current_task())
    return asyncio.wrap_future(submitted, loop=loop)


async def _resolve(value: object) -> object:
    while inspect.isawaitable(value):
        value = await value
    return value


# Every function that `in_thread` returns has this code object, and a decorator around one does not.
_THREADED_CODE = _threaded(print).__code__
