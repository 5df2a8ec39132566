"""`until_done`: an awaitable that asyncio treats as a future, but cannot cancel."""

import asyncio
import functools
from collections.abc import Callable, Generator
from contextvars import Context


class until_done:
    """Waits until a task has ended; the outcome is then read from the task.

    `_functions/threads.py` shows a workflow that needs this.
    Test: `test_until_done_outlasts_a_cancellation_and_raises_it_afterwards`.

    When the waiting task is cancelled meanwhile, `when_cancelled` is called, and the wait
    continues. The cancellation is raised after the wait, with the original message, by which anyio
    recognizes its own timeouts.

    To asyncio this is a future that cannot be cancelled. Why not a plain future that the task sets
    on ending: every step would take one more round of the event loop. No fallback is needed:
    `asyncio.isfuture` documents the attribute by which asyncio knows a future.
    """

    def __init__[T](self, task: asyncio.Future[T], when_cancelled: Callable[[], object]) -> None:
        # By this attribute asyncio recognizes a future, and that a task is waiting for it.
        self._asyncio_future_blocking: bool = True
        self.get_loop: Callable[[], asyncio.AbstractEventLoop] = task.get_loop
        self.done: Callable[[], bool] = task.done
        self._call_when_done, self._when_cancelled = task.add_done_callback, when_cancelled

    def __await__(self) -> Generator[until_done]:
        if not self.done():
            yield self

    def add_done_callback(self, wake: Callable[[until_done], object], *, context: Context) -> None:
        # Calls `wake(self)` without a Python frame: a traceback would keep that frame alive, and
        # with it the main task.
        self._call_when_done(functools.partial(next, map(wake, [self])), context=context)

    def result(self) -> None:
        """Never raises: the waiting task reads the result from the task itself."""

    def cancel(self, msg: object = None) -> bool:
        """Returns `False`, so the wait continues, and asyncio raises the cancellation later."""
        # The callback is deferred, because the awaited task itself may be the one that cancels, and
        # may finish in this iteration of the event loop.
        self.get_loop().call_soon(self._when_cancelled)
        return False
