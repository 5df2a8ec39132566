"""Finds where a step function hangs, and makes a traceback of that, which has no variables.

A real frame would show its variables to an error tracker, and change while its thread runs.

[RUN-STEP-HUNG] The `TimeoutError` of a step has the stack of the step function as its traceback,
    without the values of variables, and is logged with the context variables of the attempt.

Tests: `test_hung_steps.py`.
"""

import sys
import traceback
from collections.abc import Generator, Iterable, Sequence
from contextvars import Context
from types import FrameType, FunctionType, TracebackType
from typing import NamedTuple

from durable_core._operations.carrying import attempting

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


def lines_of(entries: Iterable[tuple[FrameType, int]]) -> list[Line]:
    """Returns the stack of frames and their line numbers, such as those of `walk_tb`."""
    return [
        Line(frame.f_code.co_filename, number or 0, frame.f_code.co_name, _module_of(frame))
        for frame, number in entries
    ]


def _module_of(frame: FrameType) -> str:
    return str(frame.f_globals.get("__name__"))


def thread_of(step: Context) -> tuple[list[Line], Context | None]:
    """Returns the stack and the context variables of a thread that runs for an attempt, if any.

    The threads are searched, so that a step that ends in time pays nothing.
    """
    for innermost in sys._current_frames().values():  # pyright: ignore[reportPrivateUsage]
        entries = list(traceback.walk_stack(innermost))
        for depth, (frame, _) in enumerate(entries):
            is_caller = (_module_of(frame), frame.f_code.co_name) in _CALLERS
            context: Context | None = frame.f_locals.get("context") if is_caller else None
            if context is not None and context.get(attempting) is step.get(attempting):
                return lines_of(reversed(entries[:depth])), context.copy()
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
        error.__traceback__ = bare_traceback(lines_of(entries))
