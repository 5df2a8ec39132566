"""Where an exception was raised, without the frames of this library."""

import os
import sys
import traceback
from collections.abc import Iterable, Iterator
from inspect import CO_COROUTINE
from types import FrameType, TracebackType
from typing import cast

from durable_core._log import LIBRARY_PACKAGES

_BUILDING_VALUES = frozenset({*LIBRARY_PACKAGES, *sys.stdlib_module_names, "pydantic", "msgspec"})


def entries_of(trace: TracebackType | None) -> Iterator[TracebackType]:
    """Yields the entries of a traceback, the outermost first."""
    while trace is not None:
        yield trace
        trace = trace.tb_next


def without_library_frames(trace: TracebackType | None) -> TracebackType | None:
    """Unlinks the entries of this library from a traceback, and returns the first that is left."""
    kept = None
    for entry in reversed(list(entries_of(trace))):
        if package_of(entry.tb_frame) not in LIBRARY_PACKAGES:
            entry.tb_next = kept
            kept = entry
    return kept


def free_variables(errors: Iterable[BaseException]) -> None:
    """Clears the frames that these exceptions have left, and those of their causes and members.

    An exception is nearly always in a reference cycle, as with a variable or a task that holds it.
    The frames' variables would stay until the garbage collector runs, however large they are.
    """
    pending: list[BaseException | None] = list(errors)
    seen: set[int] = set()
    while pending:
        error = pending.pop()
        if error is None or id(error) in seen:
            continue
        seen.add(id(error))
        traceback.clear_frames(error.__traceback__)  # this skips frames that are still running
        pending += (error.__cause__, error.__context__)
        if isinstance(error, BaseExceptionGroup):
            # The cast only supplies the group's type argument.
            pending += cast("BaseExceptionGroup[BaseException]", error).exceptions


def has_loop_crashed() -> bool:
    """Returns whether the event loop has ended by itself, and now only cancels its tasks.

    A step may be the cause, as with `loop.stop()`, or `sys.exit()` in a task. Ctrl+C and an error
    of the program's main coroutine are no crashes.

    `asyncio.run` cancels the tasks while it handles the exception that has ended the loop, so each
    sees that in `sys.exception()`. Call this outside of any `except` block.
    """
    error = sys.exception()
    if not isinstance(error, Exception):
        return isinstance(error, SystemExit)
    codes = [frame.f_code for frame, _ in traceback.walk_tb(error.__traceback__)]
    # `endswith`, because uvloop's frame has the class name in front of `run_until_complete`.
    has_left_loop = any(code.co_name.endswith("run_until_complete") for code in codes)
    has_left_coroutine = any(code.co_flags & CO_COROUTINE for code in codes)
    return has_left_loop and not has_left_coroutine


def package_of(frame: FrameType) -> str:
    """Returns the top-level package whose code a frame runs."""
    return str(frame.f_globals.get("__name__")).partition(".")[0]


def innermost_file(error: BaseException) -> str:
    """Returns the file in which an exception was raised, or `""` without a traceback."""
    files = [frame.f_code.co_filename for frame, _ in traceback.walk_tb(error.__traceback__)]
    return files[-1] if files else ""


def entry_into_application(error: BaseException) -> str:
    """Returns the application's outermost function in an error's traceback, or else `""`.

    Frames of this library, the standard library, pydantic and msgspec do not count. What is left is
    a constructor or a validator, as in `Order.__post_init__, shop.py:8`.
    """
    for frame, line in traceback.walk_tb(error.__traceback__):
        code = frame.f_code
        # `dataclasses` gives this prefix to the methods that it generates.
        is_generated = code.co_qualname.startswith("__create_fn__.")
        if not is_generated and package_of(frame) not in _BUILDING_VALUES:
            name = code.co_qualname.rpartition("<locals>.")[2]
            return f"{name}, {os.path.basename(code.co_filename)}:{line}"
    return ""
