"""Finds out who has received the exception of a task.

`cancellation/readers.py` shows a workflow that needs this. Tests: `test_cancel_seen.py`.

asyncio has one flag for a retrieved exception. `cancel`, `shield` and `gather` change it too,
although no code of the application has seen the exception. So this module looks at who calls the
task's `result` or `exception`, and at the traceback. On a Python that names asyncio's callbacks
differently, each read by a callback counts as received, as it does for that flag.
"""

import asyncio
import inspect
from dataclasses import dataclass
from enum import Enum, auto
from traceback import walk_tb
from types import FrameType

from durable_flow.runtime._introspection.callers import frame_above
from durable_flow.runtime._introspection.futures import PASS_OUTWARDS
from durable_flow.runtime._introspection.owners import is_of_asyncio, is_of_engine
from durable_flow.runtime._introspection.tasks import Task, coroutines_of

_CAN_AWAIT = inspect.CO_COROUTINE | inspect.CO_ASYNC_GENERATOR


class Receiver(Enum):
    """Who gets an exception when `result` or `exception` is called."""

    BRANCH = auto()  # the workflow, also through `gather` or a `wait` for the first exception
    GROUP = auto()  # a task group, which raises it
    CALLBACK = auto()  # a done callback of the application
    NOBODY = auto()  # asyncio or the engine only inspects the exception, or passes it on


@dataclass(frozen=True, slots=True)
class Read:
    """One call of a task's `result` or `exception`.

    `passed_to` is the future of a `gather` or a `shield` that gets the error.
    """

    receiver: Receiver
    passed_to: asyncio.Future[object] | None = None


def read_by_caller() -> Read:
    """Returns who receives the exception, judged by the code that has called this one's caller."""
    frame = frame_above(2)
    if frame is None:
        return Read(Receiver.BRANCH)
    if is_of_asyncio(frame):
        return _read_by_library(frame)
    if is_of_engine(frame):
        # The engine also reads a result to wake a task that awaits it, but the traceback shows that
        # case.
        return Read(Receiver.NOBODY)
    return Read(Receiver.BRANCH)


def _read_by_library(frame: FrameType) -> Read:
    function = frame.f_code.co_qualname
    if function.startswith("TaskGroup."):
        return Read(Receiver.GROUP)
    outer = frame.f_locals.get("outer") if function in PASS_OUTWARDS else None
    if not asyncio.isfuture(outer):
        return Read(Receiver.BRANCH)
    if outer.done():
        return Read(Receiver.NOBODY)
    if frame.f_locals.get("return_exceptions"):
        return Read(Receiver.BRANCH)
    return Read(Receiver.NOBODY, outer)


def first_frame_id(task: Task) -> int | None:
    """Returns the id of the outermost frame of a task that has not ended."""
    frame = getattr(next(coroutines_of(task), None), "cr_frame", None)
    return None if frame is None else id(frame)


def has_reached_awaiter(error: BaseException, first_frame: int | None) -> bool:
    """Returns whether the exception of a task was raised in another task; `True` if unknown.

    The traceback begins with the frame reached last. `first_frame` is the task's own.
    """
    for frame, _ in walk_tb(error.__traceback__):
        if id(frame) == first_frame:
            return False
        if frame.f_code.co_flags & _CAN_AWAIT:
            break
    return True
