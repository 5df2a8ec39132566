"""Starts threads for an event loop, which must not wait for a start.

`Thread.start` waits until the new thread has run. Both threads then queue for the GIL, behind every
thread that uses the CPU. `ThreadPoolExecutor.submit` starts threads too, under a lock that all
executors share.
"""

import _thread
import os
import threading
from collections import deque
from collections.abc import Callable
from concurrent.futures import Future, InvalidStateError
from contextlib import suppress
from contextvars import copy_context
from functools import partial

__all__ = ["call_in_background", "submit_in_background"]

# Seconds after which the idle starter thread ends. The process cannot exit before that.
_IDLE = 0.1


class _Starter:
    """Makes queued calls in order, in a thread that exists only while there are calls."""

    def __init__(self) -> None:
        self.reset()

    def reset(self) -> None:
        # `SimpleQueue` may miss a timeout, and `Queue` deadlocks if a finalizer puts during `get`.
        self._calls: deque[Callable[[], None]] = deque()
        self._wakeup = threading.Lock()  # released by `put`
        self._lock = threading.Lock()
        self._is_running = False

    def put(self, call: Callable[[], None]) -> None:
        with self._lock:
            if not self._is_running:
                # Not a daemon thread, because the threads that it starts would inherit that.
                thread = threading.Thread(target=self._run, name="thread starter", daemon=False)
                # Unlike `Thread.start`, this does not wait for the new thread.
                _thread.start_new_thread(self._start, (thread,))
                self._is_running = True
            self._calls.append(call)
            if self._wakeup.locked():
                self._wakeup.release()

    def _start(self, thread: threading.Thread) -> None:
        try:
            thread.start()
        # No thread can be started. Make the calls here, so that each reports its own error.
        except RuntimeError:
            self._run()

    def _run(self) -> None:
        while True:
            if self._calls:
                self._calls.popleft()()
            elif not self._wakeup.acquire(timeout=_IDLE):
                with self._lock:
                    if not self._calls:
                        self._is_running = False
                        return


_starter = _Starter()
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_starter.reset)


def call_in_background(
    function: Callable[[], object], on_error: Callable[[BaseException], object]
) -> None:
    """Makes a brief call, such as `thread.start`, in another thread. Calls keep their order."""
    context = copy_context()

    def call() -> None:
        try:
            context.run(function)
        except BaseException as error:
            on_error(error)

    _starter.put(call)


def submit_in_background[T](submit: Callable[[], Future[T]]) -> Future[T]:
    """Makes a call of an executor's `submit` in another thread, and returns a future for it."""
    outer: Future[T] = Future()

    def hand_over() -> None:
        if not outer.cancelled():
            inner = submit()
            outer.add_done_callback(partial(_pass_on_cancellation, [inner]))
            inner.add_done_callback(partial(_copy_outcome, outer))

    call_in_background(hand_over, partial(_fail, outer))
    return outer


def _pass_on_cancellation[T](inner: list[Future[T]], outer: Future[T]) -> None:
    future = inner.pop()  # a future keeps its callbacks, so the two would be a reference cycle
    if outer.cancelled():
        future.cancel()


def _copy_outcome[T](outer: Future[T], inner: Future[T]) -> None:
    if inner.cancelled():
        outer.cancel()
    elif (error := inner.exception()) is not None:
        _fail(outer, error)
    else:
        with suppress(InvalidStateError):  # `outer` was cancelled meanwhile
            outer.set_result(inner.result())


def _fail[T](future: Future[T], error: BaseException) -> None:
    with suppress(InvalidStateError):  # the future was cancelled meanwhile
        future.set_exception(error)
