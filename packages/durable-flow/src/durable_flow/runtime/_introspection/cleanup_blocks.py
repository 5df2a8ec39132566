"""Whether code runs in `except`, `finally` or `__exit__`, with or without an exception.

    try:
        await run.step("ship", ship)  # returns, and then the workflow is cancelled
    finally:
        await run.step("unlock", unlock)  # has to run, although no exception is on its way

Tests: `test_cancel_cleanup.py`.

`blocks` finds the code that runs for an exception. CPython compiles a `finally`, and the end of a
`with`, a second time for the path without an exception, and that copy is not in the exception
table. But the copy's instructions have the same positions in the source as their *twins* in the
copy that is. On a Python that compiles differently the second copy is not found: a cancellation may
then land there. `test_cleanup_blocks.py` fails in that case.

Two kinds of code only look like a cleanup: the code after the bare `yield` of a `@contextmanager`,
and the blocks of a framework. Clauses: [RUN-CANCEL-YIELD] [RUN-CANCEL-FRAMEWORK]

Protection has two limits. A step is not protected if a cleanup passes the step through a queue to a
task that was created outside the cleanup. And two cleanup steps in different branches must not wait
for each other, because the second branch gets `Cancelled` only when the first step has ended.
"""

import asyncio
import dis
import inspect
import sys
from bisect import bisect_right
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import lru_cache
from itertools import pairwise
from types import CodeType, FrameType, TracebackType

from durable_core.engines.failures import entries_of
from durable_flow.runtime._introspection.blocks import BlockKind, blocks_at, exits_at
from durable_flow.runtime._introspection.owners import ENGINE, Owner, is_of_framework, owner_of
from durable_flow.runtime._introspection.tasks import Task, format_line, frames_of, tasks_awaited_by
from durable_flow.runtime._marks import fallbacks_of

_EXIT_METHODS = ("__exit__", "__aexit__")
_RESUMERS = ("_GeneratorContextManager.__exit__", "_AsyncGeneratorContextManager.__aexit__")
_STACKS = ("ExitStack.__exit__", "AsyncExitStack.__aexit__")
# These functions run a task. The frames that called them only belong to the event loop.
_RUNNERS = ("Lane._run_round", "Handle._run")
# The blocks in these modules count as cleanups, but their lines would not help in a log.
_PLUMBING = ("contextlib", "durable_flow.workflows", "threading")
_UNLOGGED = (*_PLUMBING, "durable_flow.graph")  # the modules whose lines no log names
# The instructions of an `await` that follow its `GET_AWAITABLE`.
_AWAITING = frozenset(
    {"SEND", "YIELD_VALUE", "RESUME", "PUSH_NULL", "LOAD_CONST", "LOAD_COMMON_CONSTANT"}
)

# A position in code: the function and a bytecode offset. A frame would keep its variables alive.
type Site = tuple[CodeType, int]
type _Blocks = Mapping[tuple[CodeType, int], BlockKind]


@dataclass(frozen=True, slots=True)
class Cleanup:
    """The position of a call inside an `except`, a `finally` or an `__exit__`.

    Attributes:
        lines: The source lines from the outermost block to the call, as text for the log.
        blocks: All blocks around the call. Each is a function, and a number within the function.
        handlers: The blocks that are `except` blocks.
        is_in_except: Whether the innermost block is an `except` block.
        line: The line in the innermost block.
    """

    lines: str
    blocks: frozenset[tuple[CodeType, int]]
    handlers: frozenset[tuple[CodeType, int]]
    is_in_except: bool
    line: str


def running_frames(task: Task | None) -> list[FrameType]:
    """Returns the application's frames in the running task, the innermost first."""
    frames = frames_from(inspect.currentframe())
    # While an exception is thrown into a task, `f_back` of an async generator does not lead to the
    # frames that await it. Those frames are then found as if the task were waiting.
    unlinked = [] if task is None else waiting_frames(task)
    is_linked = all(frame in frames for frame in unlinked)
    return frames if is_linked else [one for one in frames if one not in unlinked] + unlinked


def frames_from(innermost: FrameType | None) -> list[FrameType]:
    """Returns the application's frames from one outwards, up to the start of its task or thread."""
    return _of_application(_outwards_from(innermost))


def _outwards_from(frame: FrameType | None) -> Iterator[FrameType]:
    while frame is not None and frame.f_code.co_qualname not in _RUNNERS:
        yield frame
        frame = frame.f_back


def waiting_frames(task: Task) -> list[FrameType]:
    """Returns the application's frames in a task that waits, the innermost first."""
    return _of_application(reversed(list(frames_of(task))))


def _of_application(frames: Iterable[FrameType]) -> list[FrameType]:
    return [frame for frame in frames if owner_of(frame) is Owner.APPLICATION]


def cleanup_in(frames: Sequence[FrameType]) -> Cleanup | None:
    """Returns the `except`, `finally` or `__exit__` that a stack (innermost first) is in."""
    found = _blocks_in([(frame, frame.f_lasti) for frame in frames])
    if not any(found):
        return None
    outermost = max(index for index, blocks in enumerate(found) if blocks)
    lines = " > ".join(_lines_of(reversed(frames[: outermost + 1]))) or first_line_of(frames)
    kinds = {block: kind for blocks in found for block, kind in blocks.items()}
    handlers = frozenset(block for block, kind in kinds.items() if kind is BlockKind.EXCEPT)
    innermost = next(frame for frame, blocks in zip(frames, found, strict=True) if blocks)
    line = format_line(innermost.f_code, innermost.f_lineno)
    is_in_except = next(iter(kinds)) in handlers
    return Cleanup(lines, frozenset(kinds), handlers, is_in_except, line)


def line_after_yield(frames: Sequence[FrameType]) -> str | None:
    """Returns the current line, if the stack is in a `@contextmanager` after its `yield`."""
    for generator, caller in pairwise(frames):
        if caller.f_code.co_qualname in _RESUMERS and not is_of_framework(generator):
            return format_line(generator.f_code, generator.f_lineno)
    return None


def is_unwinding(frames: Sequence[FrameType]) -> bool:
    """Returns whether an exception passes through a `finally` or `with` of the application."""
    own = (frame for frame in frames if not is_of_framework(frame))
    return any(BlockKind.CLEANUP in blocks_at(frame.f_code, frame.f_lasti) for frame in own)


def tasks_in_cleanups(tasks: Iterable[Task], *, only_unwinding: bool) -> set[Task]:
    """Returns the tasks in `finally`, `except` or `__exit__`, and all that these await.

    With `only_unwinding`, an exception has to be passing through the cleanup.
    """
    is_in_cleanup = is_unwinding if only_unwinding else cleanup_in
    found: set[Task] = set()
    for task in tasks:
        frames = running_frames(task) if task is asyncio.current_task() else waiting_frames(task)
        if is_in_cleanup(frames):
            found |= tasks_awaited_by(task)
    return found


def is_only_framework(frames: Sequence[FrameType]) -> bool:
    """Returns whether the frames run only a registered framework, and none of the user's code."""
    written = [frame for frame in frames if not _is_plumbing(frame)]
    return bool(written) and all(map(is_of_framework, written))


def first_line_of(frames: Sequence[FrameType]) -> str:
    """Returns the first line among some frames that a user has written, or else `""`."""
    return next(_lines_of(frames), "")


def first_line_outside(package: str, frames: Sequence[FrameType]) -> str:
    """Like `first_line_of`, but skips the modules of a package."""
    inside = f"{package}."
    others = [one for one in frames if not one.f_globals.get("__name__", "").startswith(inside)]
    return next(_lines_of(others), "")


def site_that_called_engine() -> Site | None:
    """Returns where a user's code has called the engine, also through asyncio.

    This runs for each task of a workflow, so it makes few calls.
    """
    has_left_engine = False
    frame = inspect.currentframe()
    while frame is not None and frame.f_code.co_qualname not in _RUNNERS:
        if not str(frame.f_globals.get("__name__")).startswith(ENGINE):
            has_left_engine = True
            if owner_of(frame) is Owner.APPLICATION and _is_logged(frame):
                return frame.f_code, frame.f_lasti
        elif has_left_engine:
            break
        frame = frame.f_back
    return None


def site_of_caller() -> Site:
    """Returns the position from which this function's caller was called."""
    frame = sys._getframe(2)  # pyright: ignore[reportPrivateUsage]
    return frame.f_code, frame.f_lasti


def line_at(site: Site) -> str:
    """Returns the function, the file and the line of a `Site`, as text for the log."""
    code, offset = site
    return format_line(code, next(line or 0 for _, end, line in code.co_lines() if offset < end))


def _lines_of(frames: Iterable[FrameType]) -> Iterator[str]:
    return (format_line(frame.f_code, frame.f_lineno) for frame in filter(_is_logged, frames))


def _is_logged(frame: FrameType) -> bool:
    module = str(frame.f_globals.get("__name__"))
    return not module.startswith(_UNLOGGED) and not is_of_framework(frame)


def _is_plumbing(frame: FrameType) -> bool:
    return str(frame.f_globals.get("__name__")).startswith(_PLUMBING)


def has_left_cleanup(error: BaseException) -> bool:
    """Returns whether an error was raised in a cleanup block, or in what that has called."""
    return bool(_entries_in_cleanup(error))


def cleanup_that_awaited(error: BaseException, first_frame: int | None) -> str | None:
    """Returns the line of a cleanup that got the exception of a task by awaiting it, if any.

    `first_frame` is the id of the task's outermost frame.
    """
    entries = list(entries_of(error.__traceback__))
    frames = [id(entry.tb_frame) for entry in entries]
    beyond_task = entries[: frames.index(first_frame)] if first_frame in frames else []
    in_cleanup = _entries_in_cleanup(error)
    for entry in reversed(beyond_task):
        code = entry.tb_frame.f_code
        is_raised_again = dis.opname[code.co_code[entry.tb_lasti]] == "RAISE_VARARGS"
        if is_raised_again and owner_of(entry.tb_frame) is Owner.APPLICATION:
            break
        if entry in in_cleanup:
            return format_line(code, entry.tb_lineno)
    return None


def _entries_in_cleanup(error: BaseException) -> list[TracebackType]:
    entries = [
        one
        for one in entries_of(error.__traceback__)
        if owner_of(one.tb_frame) is Owner.APPLICATION
    ]
    entries.reverse()
    found = _blocks_in([(entry.tb_frame, entry.tb_lasti) for entry in entries])
    fallbacks = fallbacks_of(error)
    return [
        entry for entry, blocks in zip(entries, found, strict=True) if blocks.keys() - fallbacks
    ]


def _blocks_in(places: Sequence[tuple[FrameType, int]]) -> list[_Blocks]:
    """Returns the cleanup blocks around the offset of each frame, the innermost frame first."""
    frames = [frame for frame, _ in places]
    found: list[_Blocks] = []
    # True while the `with` exit that the next frame is in does not count as a cleanup, because it
    # runs the code after a `@contextmanager`'s `yield`, or a framework's `__exit__`.
    may_commit = False
    for (frame, offset), is_framework in zip(places, _run_for_framework(frames), strict=True):
        name = frame.f_code.co_qualname
        is_passing_on = name in _RESUMERS or (name in _STACKS and may_commit)
        if is_framework or is_passing_on:
            found.append({})
        else:
            found.append(_blocks_at(frame.f_code, offset, may_commit))
        may_commit = is_passing_on or (is_framework and frame.f_code.co_name in _EXIT_METHODS)
    return found


def _run_for_framework(frames: Sequence[FrameType]) -> list[bool]:
    """Returns whether each frame is a framework's. One of `contextlib` counts as its caller's."""
    verdicts: list[bool] = []
    is_framework = False
    for frame in reversed(frames):
        if frame.f_globals.get("__name__") != "contextlib":
            is_framework = is_of_framework(frame)
        verdicts.append(is_framework)
    return verdicts[::-1]


@lru_cache(maxsize=1_000)
def _blocks_at(code: CodeType, offset: int, may_commit: bool) -> _Blocks:
    """Returns the cleanup blocks around an instruction, the innermost first.

    With `may_commit`, a `with` that exits here without an exception does not count as one.
    """
    kinds = {**_blocks_without_exception(code, offset, may_commit), **exits_at(code, offset)}
    if code.co_name in _EXIT_METHODS:
        kinds[-1] = BlockKind.CLEANUP
    return {(code, number): kind for number, kind in kinds.items()}


def _blocks_without_exception(
    code: CodeType, offset: int, may_commit: bool
) -> dict[int, BlockKind]:
    instructions = [one for one in dis.get_instructions(code) if one.opname != "EXTENDED_ARG"]
    # the offset may be that of an instruction's inline cache
    index = bisect_right(instructions, offset, key=lambda one: one.offset) - 1
    if _calls_exit(instructions, index) and not may_commit:
        return {offset: BlockKind.CLEANUP}
    own = _start_of_await(instructions, index)
    if may_commit:
        # Leave out the copy of this instruction that runs when the `with` exits with an exception.
        pairs = pairwise(instructions)
        instructions = [one for before, one in pairs if before.opname != "WITH_EXCEPT_START"]
    around_twins = [exits_at(code, one.offset) for one in instructions if _are_twins(own, one)]
    # The most deeply nested copy goes first, because only it has the innermost block.
    around_twins.sort(key=len, reverse=True)
    return {number: kind for blocks in around_twins for number, kind in blocks.items()}


def _start_of_await(instructions: Sequence[dis.Instruction], index: int) -> dis.Instruction:
    """Returns the `GET_AWAITABLE` of the `await` at `index`, or else the instruction at `index`."""
    start = index
    while start > 0 and instructions[start].opname in _AWAITING:
        start -= 1
    return instructions[start if instructions[start].opname == "GET_AWAITABLE" else index]


def _are_twins(one: dis.Instruction, other: dis.Instruction) -> bool:
    if (one.opname, one.positions) != (other.opname, other.positions):
        return False
    # Only the argument of `GET_AWAITABLE` tells the await of `__aenter__` from that of `__aexit__`.
    return one.opname != "GET_AWAITABLE" or one.arg == other.arg


def _calls_exit(instructions: Sequence[dis.Instruction], index: int) -> bool:
    """Returns whether an instruction is the `__exit__(None, None, None)` at the end of a `with`.

    This instruction has no copy in the exception handler, where `WITH_EXCEPT_START` makes the call.
    """
    call = instructions[index]
    if call.opname != "CALL":
        return False
    before = instructions[max(index - 3, 0) : index]
    # In a handwritten `f(None, None, None)`, each argument has a source position of its own.
    are_implicit = all(one.positions == call.positions for one in before)
    return are_implicit and [one.argrepr for one in before] == ["None"] * 3
