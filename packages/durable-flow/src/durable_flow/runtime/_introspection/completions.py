"""Finds the `asyncio.as_completed` that has called the loop, or in which a task waits.

Tests: `test_as_completed.py`.
"""

import inspect
from collections.abc import Collection
from dataclasses import dataclass
from typing import cast

from durable_flow.runtime._introspection.owners import is_of_user
from durable_flow.runtime._introspection.tasks import Task, format_line, frames_of

_TAKER = "_AsCompletedIterator.__init__"  # takes the awaitables, as its variable `aws`
_WAITER = "_AsCompletedIterator._wait_for_one"
_EMPTY: dict[object, object] = {}
_ORDERED: tuple[type, ...] = (list, tuple, dict, type(_EMPTY.keys()), type(_EMPTY.values()))
# How many frames to search for `as_completed`. Those between are of asyncio, the engine and tools.
_MOST_FRAMES = 10


@dataclass(frozen=True, slots=True)
class Completion:
    """A call of `as_completed` that is just turning its awaitables into tasks.

    Attributes:
        given: The awaitables, if they came in a collection with an order of its own.
        line: Where the application uses it, or `None` if a framework does.
    """

    given: Collection[object]
    line: str | None


def calling_completion() -> Completion | None:
    """Returns the `as_completed` on whose behalf the caller runs, if there is one."""
    frame = inspect.currentframe()
    for _ in range(_MOST_FRAMES):
        if frame is None or (frame := frame.f_back) is None:
            return None
        if (
            frame.f_code.co_qualname == _TAKER
            and frame.f_globals.get("__name__") == "asyncio.tasks"
        ):
            given = _if_ordered(frame.f_locals.get("aws"))
            while frame.f_back is not None and frame.f_globals.get("__name__") == "asyncio.tasks":
                frame = frame.f_back
            line = format_line(frame.f_code, frame.f_lineno) if is_of_user(frame) else None
            return Completion(given, line)
    return None


def awaited_completion(task: Task) -> object | None:
    """Returns the iterator of the `as_completed` in which a task waits, if any."""
    waiting = (frame for frame in frames_of(task) if frame.f_code.co_qualname == _WAITER)
    return next((frame.f_locals.get("self") for frame in waiting), None)


def pending_tasks_of(completion: object) -> Collection[object]:
    """Returns the futures that an `as_completed` iterator still waits for; none if not visible."""
    return getattr(completion, "_todo", ())


def _if_ordered(given: object) -> Collection[object]:
    is_ordered = isinstance(given, _ORDERED)
    return cast("Collection[object]", given) if is_ordered else ()  # all `_ORDERED` types fit
