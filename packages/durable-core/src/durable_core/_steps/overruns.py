"""Reports where a step function hangs, and lets a worker find the threads that it leaves."""

import asyncio
from collections.abc import Callable
from contextvars import Context, ContextVar, copy_context
from datetime import timedelta
from typing import Protocol

from durable_core._failure_report import name_step
from durable_core._functions.step_contexts import bound_at
from durable_core._interpreter.pools import is_unawaited_here
from durable_core._interpreter.stacks import (
    Line,
    bare_traceback,
    context_of_task,
    lines_behind,
    lines_of_task,
    thread_of,
)
from durable_core._interpreter.tracebacks import without_library_frames
from durable_core._log import log
from durable_core._operations.carrying import attempting
from durable_core.hooks._policies import FlowPolicy

_STOPPING = 1.0  # seconds that an async function gets after its timeout, before that is logged


class RunningAttempt(Protocol):
    """An attempt of a step that is in flight. The times are by `time.monotonic`."""

    @property
    def policy(self) -> FlowPolicy: ...

    @property
    def timeout_at(self) -> float: ...

    @property
    def cancelled_at(self) -> float: ...

    @property
    def is_running(self) -> bool:
        """Whether the function has begun, and has not ended."""
        ...

    @property
    def is_to_stop(self) -> bool: ...

    @property
    def has_raised(self) -> bool: ...

    def cancel_function(self) -> None: ...


running_attempt: ContextVar[RunningAttempt | None] = ContextVar("durable_running", default=None)
"""The attempt of a step function, also for the threads that outlive it."""

find_threads: ContextVar[Callable[[], None]] = ContextVar("durable_find", default=lambda: None)
"""Has the worker note the threads of its steps, before a cancellation hides whose they are."""


def is_thread_abandoned() -> bool:
    """Returns whether the caller is a thread that a failed attempt no longer waits for.

    Not if it is shielded, or its step has succeeded without it. And a step that still runs may be
    waiting for the thread's last checkpoint.
    """
    attempt = running_attempt.get()
    if attempt is None or attempt.is_running:
        return False
    return (attempt.has_raised or attempt.is_to_stop) and is_unawaited_here()


class Overrun:
    """A step function whose timeout is over. It is made just before the function is cancelled."""

    def __init__(
        self, workflow: str, key: str, label: str, timeout: timedelta | None, *, blocks: bool
    ) -> None:
        self._workflow = workflow
        self._key = key
        self._label = label
        self._timeout = timeout
        self._blocks = blocks
        self._context = copy_context()
        self._in_thread: list[Line] = []  # where its thread was last seen
        self._look_at_thread()

    def report_soon(self, task: asyncio.Task[object]) -> asyncio.TimerHandle:
        """Logs the step, unless the timer is cancelled first. [RUN-WORK-THREADS]"""
        patience = 0 if self._blocks else _STOPPING
        return task.get_loop().call_later(patience, self._report, task)

    def _report(self, task: asyncio.Task[object]) -> None:
        bound = self._look_at_thread() or (context_of_task(task) or self._context).copy()
        bound.run(
            log.warning,
            "%s: %s has exceeded its timeout of %s and cannot be stopped from outside: it runs "
            "until it returns, calls raise_if_cancelled(), or its process ends. Give a blocking "
            "call a timeout of its own",
            self._workflow,
            name_step(self._key, self._label),
            self._timeout,
            exc_info=self._error(lines_of_task(task)),
        )

    def error_for(self, cancellation: BaseException) -> TimeoutError:
        """Returns the error of a function that has stopped. [RUN-STEP-HUNG]"""
        bound = bound_at(cancellation)
        of_thread = self._look_at_thread()  # it still runs if the process is about to be killed
        error = self._error(lines_behind(cancellation))
        if (attempt := attempting.get()) is not None:
            attempt.raised = error, of_thread if self._blocks and of_thread else bound
        return error

    def _look_at_thread(self) -> Context | None:
        stack, bound = thread_of(self._context, attempting)
        self._in_thread = stack or self._in_thread
        return bound

    def _error(self, awaiting: list[Line]) -> TimeoutError:
        stack = self._in_thread if self._blocks and self._in_thread else awaiting + self._in_thread
        step = f"step {self._key!r} of workflow {self._workflow!r}"
        error = TimeoutError(f"{step} took longer than {self._timeout}")
        error.__suppress_context__ = True  # the frames of the cancellation have variables
        return error.with_traceback(without_library_frames(bare_traceback(stack)))
