"""Whether code runs in an `except` block, or cleans up while an exception passes through.

    try:
        await run.step("ship", ship)  # fails once
    except OutOfStock:
        await run.step("refund", refund)  # acts on the exception, so that is recorded first
    finally:
        await run.step("unlock", unlock)  # for another exception, it waits for the retry

Tests: `test_caught.py`.

Both look the same to `sys.exception()`, so this module reads the exception table, as `unwinding`
does. CPython compiles every block that runs for an exception alike: the block begins with
`PUSH_EXC_INFO`, and the whole block is protected by one *exit*, which restores the previous
exception. On a Python that compiles differently no block is found, and a failure is recorded:
recording is safe, and only costs a retry.
"""

import dis
import gc
import inspect
from collections.abc import Iterable, Iterator, Mapping
from enum import Enum, auto
from functools import lru_cache
from types import CodeType, CoroutineType, FrameType

from durable_flow.runtime._introspection.exception_table import ExceptionTable
from durable_flow.runtime._introspection.owners import is_of_application
from durable_flow.runtime._introspection.tasks import Task, coroutines_of, frame_of, frames_of
from durable_flow.runtime._introspection.unwinding import may_run_code

_MATCHES = frozenset({"CHECK_EXC_MATCH", "CHECK_EG_MATCH"})


class BlockKind(Enum):
    """A block that runs because of an exception."""

    EXCEPT = auto()
    CLEANUP = auto()  # a `finally` block, or the exit of a `with`


def blocks_around_caller(task: Task | None) -> list[BlockKind]:
    """Returns the exception-handling blocks that the caller runs in, the innermost first.

    `task` is the running task, or `None` in a thread.
    """
    return list(_blocks_in(_stack_of(task)))


def blocks_around(task: Task) -> list[BlockKind]:
    """Returns the exception-handling blocks in which a task waits, the innermost first."""
    outermost = next(coroutines_of(task), None)
    if isinstance(outermost, CoroutineType) and outermost.cr_running:
        # A task that runs while another one asks is in the middle of starting that one eagerly.
        return blocks_around_caller(task)
    return list(_blocks_in(reversed(list(frames_of(task)))))


def errors_passing_through(task: Task) -> Iterator[BaseException]:
    """Returns the exceptions that are propagating through a task's `finally` or `with` blocks.

    It also returns any exception that a variable of such a function holds, and nothing if the
    task's frames are hidden.
    """
    for running in coroutines_of(task):
        frame = frame_of(running)
        if frame is not None and BlockKind.CLEANUP in _blocks_in([frame]):
            referents: list[object] = gc.get_referents(running)
            yield from (one for one in referents if isinstance(one, BaseException))


def is_caller_in_try(task: Task, error: BaseException) -> bool:
    """Returns whether an error raised here would enter an `except`, `finally` or `with` exit."""
    frames = filter(is_of_application, _stack_of(task))
    return any(may_run_code(frame, error) for frame in frames)


def _stack_of(task: Task | None) -> Iterator[FrameType]:
    """Returns the frames of the running task, or else of the thread: the innermost first."""
    awaiting = [] if task is None else list(frames_of(task))
    frame = inspect.currentframe()
    while frame is not None and frame not in awaiting:
        yield frame
        frame = frame.f_back
    yield from reversed(awaiting)


def _blocks_in(frames: Iterable[FrameType]) -> Iterator[BlockKind]:
    for frame in filter(is_of_application, frames):
        yield from blocks_at(frame.f_code, frame.f_lasti)


def blocks_at(code: CodeType, offset: int) -> Iterable[BlockKind]:
    """Returns the exception-handling blocks that contain an instruction, the innermost first."""
    return exits_at(code, offset).values()


@lru_cache(maxsize=1_000)
def exits_at(code: CodeType, offset: int) -> Mapping[int, BlockKind]:
    """Returns the exception-handling blocks that contain an instruction, by their exits' offsets.

    It follows the path that an exception from the instruction would take through the exception
    table.
    """
    table = ExceptionTable(code)
    instructions = list(dis.get_instructions(code))
    exits: dict[int | None, BlockKind] = {}
    beginnings: set[int] = set()
    for index, instruction in enumerate(instructions):
        if instruction.opname == "PUSH_EXC_INFO":
            beginnings.add(instruction.offset)
            is_bare_except = instructions[index + 1].opname == "POP_TOP"
            exits[table.handler_at(instruction.offset)] = (
                BlockKind.EXCEPT if is_bare_except else BlockKind.CLEANUP
            )
    for instruction in instructions:
        if instruction.opname in _MATCHES:
            exits[table.handler_at(instruction.offset)] = BlockKind.EXCEPT

    blocks: dict[int, BlockKind] = {}
    for _ in range(len(table)):  # an exception enters each handler at most once
        handler = table.handler_at(offset)
        if handler in beginnings:
            # The instruction is only in the `try` part of this handler, so skip the handler's
            # block.
            offset = table.handler_at(handler) or offset
        elif handler is None:
            break
        else:
            offset = handler
            if handler in exits:
                blocks[handler] = exits[handler]
    return blocks
