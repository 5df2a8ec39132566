"""`WaitTask`: the task of a single wait, which shows whether the workflow has looked at its end.

    stop = asyncio.create_task(run.awaiting("stop", bool))

A plain task does not show a look, so `Again` could not tell whether the task's signal is still
unread. Test: `test_a_stop_during_the_last_step_reaches_the_next_iteration`.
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
    """What has been done with a task.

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
    """A task that notes in `looks` who asks for its end. The engine does not count."""

    looks: Looks

    def done(self) -> bool:
        """As in `asyncio.Task`."""
        self._mark_touched(owner_of_caller(), is_reading=True)
        return super().done()

    def result(self) -> object:
        """As in `asyncio.Task`."""
        self._mark_touched(owner_of_caller(), is_reading=True)
        self.looks.is_touched |= super().done()  # whoever asks
        return super().result()

    def exception(self) -> BaseException | None:
        """As in `asyncio.Task`."""
        self._mark_touched(owner_of_caller(), is_reading=False)
        return super().exception()

    def cancelled(self) -> bool:
        """As in `asyncio.Task`."""
        self._mark_touched(owner_of_caller(), is_reading=False)
        return super().cancelled()

    def cancel(self, msg: object = None) -> bool:
        """As in `asyncio.Task`."""
        self.looks.is_cancelled = True
        return super().cancel(msg)

    def add_done_callback(
        self, fn: Callable[[Self], object], /, *, context: Context | None = None
    ) -> None:
        """As in `asyncio.Task`. The callbacks of asyncio ask for the end when run."""
        self.looks.is_touched |= owner_of_caller() not in (*_LIBRARIES, Owner.ENGINE)
        if context is None:  # asyncio's C code does not take it for the default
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
    """Has `create` make a `WaitTask`. `is_eager` is how the loop's own factory would start it."""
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
        initialize = cast("Function", WaitTask.__init__)  # it gets the options of any caller
        initialize(task, coroutine, loop=loop, **options)
        return task

    install = cast("Function", loop.set_task_factory)  # it wants a generic one
    install(factory)
    try:
        return create()
    finally:
        loop.set_task_factory(own_factory)
