"""Which code has called the engine, as the running frames show."""

import sys
from dataclasses import dataclass
from inspect import CO_ASYNC_GENERATOR, CO_COROUTINE, CO_GENERATOR, currentframe
from types import FrameType

from durable_flow.runtime._introspection.owners import Owner, is_of_asyncio, is_of_engine, owner_of

_CAN_AWAIT = CO_COROUTINE | CO_ASYNC_GENERATOR | CO_GENERATOR


current_frame = currentframe
"""Returns the frame of the caller, or `None` on a Python without frames."""


def frame_above(calls: int) -> FrameType | None:
    """Returns the frame that is `calls` levels above the caller's, or `None` if there is none.

    A Python may lack frames. And an event loop in C may call a function with no Python code above.
    """
    try:
        return sys._getframe(calls + 1)  # pyright: ignore[reportPrivateUsage]
    except AttributeError, ValueError:
        return None


def is_called_by_shield() -> bool:
    """Returns whether `asyncio.shield` has called this function's caller; `True` if unknown."""
    caller = frame_above(2)
    return caller is None or (caller.f_code.co_name == "shield" and is_of_asyncio(caller))


def owner_of_caller() -> Owner:
    """Returns whose code has called this function's caller; the application's if unknown."""
    caller = frame_above(2)
    return Owner.APPLICATION if caller is None else owner_of(caller)


def is_called_for_awaiter() -> bool:
    """Returns whether this function's caller was called on behalf of a task that awaits a future.

    That holds for calls from asyncio, as by `gather`, `wait` and task groups, and for the wakeup of
    a task, which the engine runs. On a Python without frames the result is `True`.
    """
    caller = frame_above(2)
    return caller is None or is_of_asyncio(caller) or is_of_engine(caller)


@dataclass(slots=True)
class Setters:
    """The names of the functions on the stack when a timer is set, from which it gets its name.

    Attributes:
        inner: The innermost function of asyncio, such as `sleep`.
        outer: The innermost function of the application.
        former_outer: As `outer`, but it may be a tool's wrapper of the task. Stored histories have
            timers that are named after it.
    """

    inner: str
    outer: str
    former_outer: str


def setters_of_timer() -> Setters:
    """Returns which functions are setting a timer.

        asyncio.create_task(asyncio.sleep(1))  # "sleep in a task", also under a tool's wrapper

    A worker with a monitoring tool has to replay the history of a worker without the tool.
    Test: `test_timers_have_the_same_names`.

    The event loop receives only the callback, so this reads the stack. A name that is not found is
    empty. Timers are then told apart by number alone, and a replay waits for the timers that old
    histories do not name.
    """
    frame = frame_above(1)
    while frame is not None and is_of_engine(frame):
        frame = frame.f_back
    inner = frame.f_code.co_name if frame is not None and is_of_asyncio(frame) else ""
    former_outer, is_awaited = "", False
    while frame is not None and (owner := owner_of(frame)) is not Owner.ENGINE:
        code = frame.f_code
        is_plumbing = is_of_asyncio(frame) or frame.f_globals.get("__name__") == "contextlib"
        if not is_plumbing:
            former_outer = former_outer or code.co_name
            # A plain function that has called a coroutine is a task factory that starts it eagerly.
            is_factory = is_awaited and not code.co_flags & _CAN_AWAIT
            if owner is not Owner.TOOL and not is_factory:
                return Setters(inner, code.co_name, former_outer)
        is_awaited = is_awaited or bool(code.co_flags & CO_COROUTINE)
        frame = frame.f_back
    return Setters(inner, "", former_outer)
