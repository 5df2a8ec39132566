"""The calls that thread pools are running for an event loop, as the frames of their threads show.

asyncio tells nobody of a `to_thread`. If `ThreadPoolExecutor` renames its parts, none is found.
"""

import asyncio
import sys
import traceback
import weakref
from collections.abc import Iterator
from concurrent.futures import Future
from contextlib import suppress
from contextvars import Context
from types import FrameType
from typing import NamedTuple


class PoolCall(NamedTuple):
    """A call that a thread of a pool is running.

    Attributes:
        awaited: The future that `run_in_executor` has returned.
        context: The context variables of the caller, if they are still known.
        pool: The executor.
    """

    future: Future[object]
    awaited: asyncio.Future[object]
    context: Context | None
    pool: object


def calls_in_pools() -> list[PoolCall]:
    """Returns the calls of all threads, or none if an audit hook refuses the frames."""
    with suppress(Exception):
        innermost = sys._current_frames().values()  # pyright: ignore[reportPrivateUsage]
        return [call for frame in innermost for call in _calls_below(frame)]
    return []


def is_unawaited_here() -> bool:
    """Returns whether this thread runs a call whose future was cancelled; `False` if unknown."""
    with suppress(Exception):
        here = sys._getframe()  # pyright: ignore[reportPrivateUsage]
        return any(call.awaited.cancelled() for call in _calls_below(here))
    return False


def _calls_below(innermost: FrameType) -> Iterator[PoolCall]:
    for frame, _ in traceback.walk_stack(innermost):
        if (call := call_in(frame)) is not None:
            yield call


def call_in(frame: FrameType) -> PoolCall | None:
    """Returns the call, if a frame is the one in which a pool runs it."""
    if frame.f_code.co_qualname != "_WorkItem.run" or frame.f_back is None:
        return None
    with suppress(AttributeError, KeyError, StopIteration, ValueError):
        item = frame.f_locals["self"]
        pool: weakref.ref[object] = frame.f_back.f_locals["executor_reference"]
        awaited = next(_awaited_for(item.future))
        function = item.task[0] if hasattr(item, "task") else item.fn  # the first since 3.14
        return PoolCall(item.future, awaited, _context_of(function, awaited), pool())
    return None


def _awaited_for(future: Future[object]) -> Iterator[asyncio.Future[object]]:
    for callback in vars(future)["_done_callbacks"]:
        names = getattr(getattr(callback, "__code__", None), "co_freevars", ())
        if "destination" in names:
            yield callback.__closure__[names.index("destination")].cell_contents


def _context_of(function: object, awaited: asyncio.Future[object]) -> Context | None:
    """`to_thread` passes it on. Else only the callbacks of the future have it, until that ends."""
    passed_on = getattr(getattr(function, "func", function), "__self__", None)
    if isinstance(passed_on, Context):
        return passed_on
    return next((context for _, context in getattr(awaited, "_callbacks", None) or ()), None)
