"""Finds where a step function hangs, and makes a traceback of that, which has no variables.

A real frame would show its variables to an error tracker, and change while its thread runs.

[RUN-STEP-HUNG] The `TimeoutError` of a step has the stack of the step function as its traceback,
    without the values of variables, and is logged with the context variables of the attempt.
[RUN-STEP-HUNG-SAFE] Looking for the stack never changes what a timeout does: if the interpreter
    refuses, as an audit hook may, the error only lacks that stack. The traceback is valid wherever
    a real traceback is.

Tests: `test_hung_steps.py`.
"""

import sys
import traceback
from collections.abc import Generator, Iterable, Sequence
from contextlib import suppress
from contextvars import Context, ContextVar
from types import FrameType, FunctionType, TracebackType
from typing import NamedTuple

# The functions that run a step's code in a thread. Their variable `context` has its `Context`.
_CALLERS = {
    ("durable_flow.runtime._functions.threads", "call"),
    ("durable_flow.runtime.worker._shutdown.left_threads", "_run"),
}
# The modules that call a step function directly.
_STEP_CALLERS = (
    "durable_flow.runtime._functions.step_contexts",
    "durable_flow.runtime._engine.steps.attempt",
)
_BARE = "__durable_bare__"  # a global that marks the frames that `bare_traceback` makes


class Line(NamedTuple):
    """One entry of a stack."""

    file: str
    number: int
    function: str
    module: str


def _lines_of(entries: Iterable[tuple[FrameType, int]]) -> list[Line]:
    """Returns the stack of frames and their line numbers, such as those of `walk_tb`."""
    with suppress(Exception):
        return [
            Line(frame.f_code.co_filename, number or 0, frame.f_code.co_name, _module_of(frame))
            for frame, number in entries
        ]
    return []


def lines_behind(error: BaseException) -> list[Line]:
    """Returns the stack through which an error has propagated."""
    return _lines_of(traceback.walk_tb(error.__traceback__))


def lines_awaiting(frames: Iterable[FrameType]) -> list[Line]:
    """Returns the current line of each frame."""
    return _lines_of((frame, frame.f_lineno) for frame in frames)


def _module_of(frame: FrameType) -> str:
    return str(frame.f_globals.get("__name__"))


def thread_of[T](step: Context, attempt: ContextVar[T]) -> tuple[list[Line], Context | None]:
    """Returns the stack and the context variables of a thread that runs for an attempt, if any.

    The threads are searched, so that a step that ends in time pays nothing.
    """
    with suppress(Exception):
        for innermost in _other_threads():
            entries = list(traceback.walk_stack(innermost))
            for depth, (frame, _) in enumerate(entries):
                is_caller = (_module_of(frame), frame.f_code.co_name) in _CALLERS
                context: Context | None = frame.f_locals.get("context") if is_caller else None
                if context is not None and context.get(attempt) is step.get(attempt):
                    return _lines_of(reversed(entries[:depth])), context.copy()
    return [], None


def _other_threads() -> list[FrameType]:
    """Returns the innermost frame of each other thread. This one's would make a reference cycle.

    Under gevent `threading.get_ident` names a greenlet, so this thread is known by its frame.
    """
    return [
        frame
        for frame in sys._current_frames().values()  # pyright: ignore[reportPrivateUsage]
        if frame.f_code is not _other_threads.__code__
    ]


def calls_steps(file: str) -> bool:
    """Returns whether a file calls step functions, so the next frames may be a step's."""
    return file.removesuffix(".py").replace("/", ".").endswith(_STEP_CALLERS)


def bare_traceback(stack: Sequence[tuple[str, int, str, str]]) -> TracebackType | None:
    """Returns a traceback of frames without variables. The innermost line is the last."""
    trace = None
    with suppress(Exception):
        for line in reversed(stack):
            trace = _bare_entry(Line(*line), trace)
    return trace


def _bare_entry(line: Line, inner: TracebackType | None) -> TracebackType:
    """Returns a traceback entry for a line, with a dummy function that begins at that line.

    Tools read the line number from the entry, the frame or the instruction, so all three must
    agree.
    """
    number = max(line.number, 1)  # some instructions have no line
    code = _nothing.__code__.replace(
        co_filename=line.file,
        co_name=line.function,
        co_qualname=line.function,
        co_firstlineno=number,
    )
    namespace = {"__name__": line.module, "__file__": line.file, _BARE: True}
    # The frame of a generator that has not begun refers to no caller.
    frame = FunctionType(code, namespace)().gi_frame
    return TracebackType(inner, frame, 0, number)


# Keep this on one line, because the frame of a discarded generator reports its first statement.
def _nothing() -> Generator[None]: yield  # fmt: skip


def keep_bare(error: BaseException) -> None:
    """Replaces a timeout's traceback by one without variables, after it has passed real frames."""
    entries = list(traceback.walk_tb(error.__traceback__))
    if entries and _BARE in entries[-1][0].f_globals:
        error.with_traceback(bare_traceback(_lines_of(entries)))
