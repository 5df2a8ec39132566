"""`StepThreads`: the threads in which a worker runs its plain steps.

For each call, `run_in_executor` makes a second future with a condition, takes ten locks, and wakes
the event loop through a socket. Here a thread that has ended a call lingers for the next call, and
one wakeup serves all calls that have ended. `ThreadPoolExecutor` still starts the threads, keeps
idle threads, and joins the threads at exit.

Tests: `test_step_threads.py`.
"""

import asyncio
import concurrent.futures
import threading
import time
from collections import deque
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from contextvars import Context
from functools import partial
from typing import cast

from durable_flow.runtime._functions.idle_threads import has_idle_thread, submit_to_new_thread

_LINGER = 0.1  # seconds that a thread waits for the next call
# Seconds after which a thread returns to the executor in any case. Only there does it learn that
# the process is exiting.
_LONGEST_STAY = 1.0
# `run_in_executor` converts these exceptions in the same way.
_CONVERTED: dict[type[BaseException], type[BaseException]] = {
    concurrent.futures.CancelledError: asyncio.CancelledError,
    concurrent.futures.InvalidStateError: asyncio.InvalidStateError,
}


class _ThreadCall:
    """A function for a thread, and the future that gets its outcome."""

    def __init__(self, function: Callable[[], object]) -> None:
        self.loop = asyncio.get_running_loop()
        self.future: asyncio.Future[object] = self.loop.create_future()
        self.function = function
        self.value: object = None
        self.error: BaseException | None = None

    def run(self) -> None:
        try:
            self.value = self.function()
        except BaseException as error:
            self.error = error
            del self  # avoids a reference cycle: the traceback has this frame

    def settle(self) -> None:
        if self.future.cancelled():
            return
        if (error := self.error) is None:
            self.future.set_result(self.value)
        elif (converted := _CONVERTED.get(type(error))) is not None:
            self.future.set_exception(converted(*error.args).with_traceback(error.__traceback__))
        else:
            self.future.set_exception(error)


class StepThreads(ThreadPoolExecutor):
    """An executor with a cheaper way to call a function from an event loop."""

    def __init__(self, limit: int, name: str) -> None:
        super().__init__(limit, name)
        self._limit = limit
        self._loop = asyncio.get_running_loop()
        self._counting = threading.Lock()
        self._serving = 0  # calls of `_serve` that are submitted, and have not ended
        self._lingering = 0  # how many of those wait for another call from `_calls`
        # A deque and a lock, because Ctrl-C can leave a `queue.Queue` locked.
        self._calls: deque[_ThreadCall] = deque()
        self._wakeup = threading.Lock()  # released by `_wake_a_thread`
        self._ended: deque[_ThreadCall] = deque()
        self._is_loop_woken = False

    def call[R](self, function: Callable[[], R]) -> asyncio.Future[R]:
        """Calls a function in a thread. Cancelling the future does not prevent the call."""
        call = _ThreadCall(function)
        with self._counting:
            if has_lingering_thread := self._lingering > len(self._calls):
                self._calls.append(call)
                self._wake_a_thread()
            else:
                self._serving += 1
        if not has_lingering_thread:
            self._submit_first(call)
        return cast("asyncio.Future[R]", call.future)  # `settle` sets the function's result

    def _submit_first(self, call: _ThreadCall) -> None:
        # A list that `_serve` empties, because the executor keeps the arguments and must not keep
        # the call.
        first = [call]
        serve = partial(self._serve, first)
        if has_idle_thread(self):
            self.submit(serve)
        else:
            submitted = submit_to_new_thread(self, serve, asyncio.current_task())
            submitted.add_done_callback(partial(self._fail_if_refused, first))

    def _fail_if_refused(self, first: list[_ThreadCall], submitted: Future[None]) -> None:
        """Fails a call for which no thread could be started, unless another thread has taken it."""
        if (error := submitted.exception()) is not None and (call := _take(first)) is not None:
            call.error = error
            self._end(call)

    def _serve(self, first: list[_ThreadCall]) -> None:
        until = time.monotonic() + _LONGEST_STAY
        if (call := _take(first)) is None:
            # `_fail_if_refused` has failed the call, although the executor had already queued it.
            with self._counting:
                self._serving -= 1
        while call is not None:
            call.run()
            # Count this thread as free before the step ends, so that the next step can get it.
            with self._counting:
                is_needed_by_executor = self._serving > self._limit
                stays = not is_needed_by_executor and time.monotonic() < until
                if stays:
                    self._lingering += 1
                else:
                    self._serving -= 1
            self._end(call)
            del call
            call = self._wait_for_call() if stays else None

    def _wait_for_call(self) -> _ThreadCall | None:
        while not self._calls and self._wakeup.acquire(timeout=_LINGER):
            pass
        with self._counting:
            self._lingering -= 1
            if not self._calls:
                self._serving -= 1
                return None
            call = self._calls.popleft()
            self._wake_a_thread()
            return call

    def _wake_a_thread(self) -> None:
        """Wakes a lingering thread if a call waits. The caller holds `_counting`."""
        if self._calls and self._wakeup.locked():
            self._wakeup.release()

    def _end(self, call: _ThreadCall) -> None:
        with suppress(RuntimeError):  # the event loop is closed
            if call.loop is not self._loop:
                # The call comes from another event loop, as when a step runs a pass with `resume`.
                call.loop.call_soon_threadsafe(call.settle)
                return
            self._ended.append(call)
            if not self._is_loop_woken:
                self._is_loop_woken = True
                self._loop.call_soon_threadsafe(self._settle_all, context=Context())

    def _settle_all(self) -> None:
        self._is_loop_woken = False  # cleared first, so that a call that ends now wakes the loop
        while self._ended:
            self._ended.popleft().settle()


def _take(first: list[_ThreadCall]) -> _ThreadCall | None:
    """Removes the call from its list. If several threads ask, all but one get `None`."""
    try:
        return first.pop()
    except IndexError:
        return None
