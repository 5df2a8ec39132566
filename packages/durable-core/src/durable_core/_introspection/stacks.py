"""Finds where a step function hangs, and makes a traceback of that, which has no variables.

A real frame would show its variables to an error tracker, and change while its thread runs.

[RUN-STEP-HUNG] The `TimeoutError` of a step has the stack of the step function as its traceback,
    without the values of variables, and is logged with the context variables of the attempt.

Tests: `test_hung_steps.py`.
"""

import sys
import threading
import traceback
from collections.abc import Generator, Iterable, Sequence
from contextvars import Context, ContextVar
from types import FrameType, FunctionType, TracebackType
from typing import NamedTuple, TypeVar

T = TypeVar("T")

# These call a function in a thread for a step, whose context variables they have as `context`.
_CALLERS = {
    ("durable_core._engine.functions.threads", "call"),
    ("durable_core.worker._left_threads", "_run"),
}
_BARE = "__durable_bare__"  # among the globals of a frame without variables


class Line(NamedTuple):
    """One entry of a stack."""

    file: str
    number: int
    function: str
    module: str


def _lines_of(entries: Iterable[tuple[FrameType, int]]) -> list[Line]:
    """Returns the stack of frames and their line numbers, such as those of `walk_tb`."""
    return [
        Line(frame.f_code.co_filename, number or 0, frame.f_code.co_name, _module_of(frame))
        for frame, number in entries
    ]


def lines_behind(error: BaseException) -> list[Line]:
    """Returns the stack through which an error has propagated."""
    return _lines_of(traceback.walk_tb(error.__traceback__))


def lines_awaiting(frames: Iterable[FrameType]) -> list[Line]:
    """Returns the lines at which some frames stand."""
    return _lines_of((frame, frame.f_lineno) for frame in frames)


def _module_of(frame: FrameType) -> str:
    return str(frame.f_globals.get("__name__"))


def thread_of(step: Context, attempt: ContextVar[T]) -> tuple[list[Line], Context | None]:
    """Returns the stack and the context variables of a thread that runs for an attempt, if any.

    The threads are searched, so that a step that ends in time pays nothing.
    """
    threads = sys._current_frames()  # pyright: ignore[reportPrivateUsage]
    del threads[threading.get_ident()]  # avoids a reference cycle through this frame
    for innermost in threads.values():
        entries = list(traceback.walk_stack(innermost))
        for depth, (frame, _) in enumerate(entries):
            is_caller = (_module_of(frame), frame.f_code.co_name) in _CALLERS
            context: Context | None = frame.f_locals.get("context") if is_caller else None
            if context is not None and context.get(attempt) is step.get(attempt):
                return _lines_of(reversed(entries[:depth])), context.copy()
    return [], None


def bare_traceback(stack: Sequence[tuple[str, int, str, str]]) -> TracebackType | None:
    """Returns a traceback of frames without variables. The innermost line is the last."""
    trace = None
    for file, number, function, module in reversed(stack):
        code = _nothing.__code__.replace(co_filename=file, co_name=function, co_qualname=function)
        # The frame of a generator that has not begun refers to no caller.
        frame = FunctionType(code, {"__name__": module, _BARE: True})().gi_frame
        trace = TracebackType(trace, frame, -1, number)
    return trace


def _nothing() -> Generator[None]:
    yield


def keep_bare(error: BaseException) -> None:
    """Takes the variables from the frames through which the error of a timeout has propagated."""
    entries = list(traceback.walk_tb(error.__traceback__))
    if entries and _BARE in entries[-1][0].f_globals:
        error.__traceback__ = bare_traceback(_lines_of(entries))
