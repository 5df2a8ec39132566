"""Blocking functions as effects: in a thread, and waited for."""

import asyncio
import contextvars
import functools
import inspect
import threading
from collections.abc import Awaitable, Callable
from concurrent.futures import Executor
from typing import ParamSpec, TypeVar

from durable_core._engine.introspection import until_done
from durable_core.errors import Misconfigured

P = ParamSpec("P")
R = TypeVar("R")

executor: contextvars.ContextVar[Executor | None] = contextvars.ContextVar(
    "durable_executor", default=None
)
# One for each thread of the executor. A blocking step takes one before it begins, so that it then
# need not queue.
slots: contextvars.ContextVar[asyncio.Semaphore | None] = contextvars.ContextVar(
    "durable_slots", default=None
)


class ReturnedLate(asyncio.CancelledError):
    """The effect was cancelled and could not be stopped; this is what it gave."""

    def __init__(self, effect: object, value: object) -> None:
        super().__init__()
        self.effect = effect
        self.value = value


def is_blocking(function: object) -> bool:
    """Says whether a step function was made by `in_thread`."""
    return getattr(function, "__code__", None) is _EFFECT_CODE


def in_thread(function: Callable[P, R], /) -> Callable[P, Awaitable[R]]:
    """Makes a step function of a blocking function.

    It runs in one of the worker's threads, so that the event loop can renew the lease. A thread
    cannot be stopped: when the step is cancelled or times out, a function that has begun is waited
    for, and what it returns is recorded. [RUN-STEP-KEPT] [RUN-CLOSED] [RUN-WORK-THREADS]

    Args:
        function: A plain function that may block.

    Raises:
        Misconfigured: The function is async.

    Example:
        await run.step("resized", in_thread(resize), path)
    """
    if inspect.iscoroutinefunction(function):
        raise Misconfigured(
            f"{function.__qualname__} is async: give it to the step as it is, without in_thread"
        )

    @functools.wraps(function)
    async def effect(*args: P.args, **kwargs: P.kwargs) -> R:
        context = contextvars.copy_context()
        # taken by what comes first: the start of the function, or a cancellation
        decided = threading.Lock()

        def call() -> R:
            if not decided.acquire(blocking=False):
                raise asyncio.CancelledError
            try:
                return context.run(function, *args, **kwargs)
            except StopIteration as stop:  # which no future can hold
                raise RuntimeError(f"{function!r} raised StopIteration") from stop

        def withdraw() -> None:
            if decided.acquire(blocking=False):
                future.cancel()

        future = asyncio.get_running_loop().run_in_executor(executor.get(), call)
        try:
            await until_done(future, withdraw)
        except asyncio.CancelledError:
            if future.cancelled():
                raise
            raise ReturnedLate(effect, future.result()) from None
        return future.result()

    return effect


# all that `in_thread` returns share it, and decorators around them do not
_EFFECT_CODE = in_thread(print).__code__
