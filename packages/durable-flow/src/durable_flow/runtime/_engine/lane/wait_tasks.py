"""`WaitTask`: a task for one `run.awaiting` or `run.receive`, which tracks who reads it.

    stop = asyncio.create_task(run.awaiting("stop", bool))

A plain task does not show whether its result was read, so `Again` could not tell whether the task's
signal is still unread. Test: `test_a_stop_during_the_last_step_reaches_the_next_iteration`.
"""

import asyncio
from collections.abc import Callable, Generator
from contextvars import Context
from dataclasses import dataclass
from typing import Self, cast

from durable_flow.runtime._engine.lane.host import Function, guest
from durable_flow.runtime._engine.lane.wrapped_tasks import AnyCoroutine
from durable_flow.runtime._introspection.callers import owner_of_caller
from durable_flow.runtime._introspection.cleanup_blocks import first_line_of, running_frames
from durable_flow.runtime._introspection.owners import Owner
from durable_flow.runtime._introspection.tasks import Task

_LIBRARIES = (Owner.ASYNCIO, Owner.ANYIO)
_WAITS = ("Run.awaiting", "Run.receive")


@dataclass(slots=True)
class Looks:
    """How the workflow has used a `WaitTask`.

    Attributes:
        line: Where the task was created.
        is_read: Whether the workflow has awaited the task, or found the task done.
        is_touched: Whether anything may have learned of the task's end, such as a task group.
        is_cancelled: Whether `cancel` was called. Awaiting the task afterwards may be mere cleanup.
    """

    line: str
    is_read: bool = False
    is_touched: bool = False
    is_cancelled: bool = False


class WaitTask(asyncio.Task[object]):
    """A task that notes in `looks` when code outside the engine asks for its outcome."""

    looks: Looks

    def done(self) -> bool:
        """As in `asyncio.Task`, but counts as reading a finished task."""
        self._mark_touched(owner_of_caller(), is_reading=True)
        return super().done()

    def result(self) -> object:
        """As in `asyncio.Task`, but counts as reading a finished task."""
        self._mark_touched(owner_of_caller(), is_reading=True)
        self.looks.is_touched |= super().done()  # even if the caller is the engine
        return super().result()

    def exception(self) -> BaseException | None:
        """As in `asyncio.Task`, but notes that the caller may have seen the task end."""
        self._mark_touched(owner_of_caller(), is_reading=False)
        return super().exception()

    def cancelled(self) -> bool:
        """As in `asyncio.Task`, but notes that the caller may have seen the task end."""
        self._mark_touched(owner_of_caller(), is_reading=False)
        return super().cancelled()

    def cancel(self, msg: object = None) -> bool:
        """As in `asyncio.Task`, but notes the cancellation in `looks`."""
        self.looks.is_cancelled = True
        return super().cancel(msg)

    def add_done_callback(
        self, fn: Callable[[Self], object], /, *, context: Context | None = None
    ) -> None:
        """As in `asyncio.Task`, but notes that the application may see the task end.

        A callback of asyncio or anyio only counts later, when it asks for the outcome.
        """
        self.looks.is_touched |= owner_of_caller() not in (*_LIBRARIES, Owner.ENGINE)
        if context is None:  # asyncio's C code does not treat `context=None` as the default
            super().add_done_callback(fn)
        else:
            super().add_done_callback(fn, context=context)

    def __await__(self) -> Generator[object, None, object]:
        self.looks.is_touched = True
        self.looks.is_read |= not self.looks.is_cancelled
        return super().__await__()

    __iter__ = __await__

    def _mark_touched(self, caller: Owner, *, is_reading: bool) -> None:
        if caller is Owner.ENGINE or not super().done():
            return
        self.looks.is_touched = True
        is_cleanup = self.looks.is_cancelled and caller in _LIBRARIES
        self.looks.is_read |= is_reading and not is_cleanup and guest.get() is not None


def is_wait(coroutine: object) -> bool:
    """Returns whether a coroutine is a call of the run that takes a signal or a message."""
    return getattr(coroutine, "__qualname__", "") in _WAITS


def create_wait_task(
    loop: asyncio.AbstractEventLoop, create: Callable[[], Task], is_eager: bool
) -> Task:
    """Calls `create` under a temporary task factory, so that it makes a `WaitTask`.

    `is_eager` is whether the loop's own factory starts tasks eagerly.
    """
    own_factory = loop.get_task_factory()
    looks = Looks(first_line_of(running_frames(asyncio.current_task())))

    def factory(
        loop: asyncio.AbstractEventLoop, coroutine: AnyCoroutine, /, **options: object
    ) -> Task:
        loop.set_task_factory(own_factory)  # a task that starts eagerly may create others
        if is_eager:
            options.setdefault("eager_start", True)
        task = WaitTask.__new__(WaitTask)
        task.looks = looks
        # The cast lets any keyword arguments through.
        initialize = cast("Function", WaitTask.__init__)
        initialize(task, coroutine, loop=loop, **options)
        return task

    # The stub wants a factory that is generic in the result type.
    install = cast("Function", loop.set_task_factory)
    install(factory)
    try:
        return create()
    finally:
        loop.set_task_factory(own_factory)
