"""Finds the `asyncio.as_completed` that has called the loop, or in which a task waits.

Tests: `test_as_completed.py`.
"""

import inspect
from collections.abc import Collection
from dataclasses import dataclass
from typing import cast

from durable_flow.runtime._introspection.owners import is_of_user
from durable_flow.runtime._introspection.tasks import Task, format_line, frames_of

_TAKER = "_AsCompletedIterator.__init__"  # the function that takes the awaitables, as `aws`
_WAITER = "_AsCompletedIterator._wait_for_one"
_EMPTY: dict[object, object] = {}
_ORDERED: tuple[type, ...] = (list, tuple, dict, type(_EMPTY.keys()), type(_EMPTY.values()))
_MOST_FRAMES = 10  # between that function and the lane: asyncio's, the engine's, and a tool's


@dataclass(frozen=True, slots=True)
class Completion:
    """An `as_completed` that is taking its awaitables.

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
    """Returns the futures that such an iterator has yet to get; none if it does not say."""
    return getattr(completion, "_todo", ())


def _if_ordered(given: object) -> Collection[object]:
    is_ordered = isinstance(given, _ORDERED)
    return cast("Collection[object]", given) if is_ordered else ()  # each of them is one
