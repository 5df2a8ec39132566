"""Whether a suspension would pass through a task without running any code of the application.

    async with lock:  # a suspension releases it, and a pass that is kept in the cache would not
        await run.awaiting("approved", bool)

Test: `test_a_body_whose_code_a_suspension_would_run_is_replayed`.

A waiting pass may stay in the worker's cache only if it makes no difference when `Suspended` is
raised, or whether it is at all. This module follows the exception table of each frame as the
interpreter would. Every unknown instruction counts as code of the application, so on another Python
the module may refuse too much, never too little.
"""

import asyncio
import dis
import traceback
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from functools import lru_cache
from itertools import takewhile
from types import CodeType, FrameType, ModuleType
from typing import cast

from durable_core.errors import Suspended
from durable_flow.runtime._introspection.exception_table import ExceptionTable
from durable_flow.runtime._introspection.lazy_imports import member_of, resolved
from durable_flow.runtime._introspection.tasks import Task, format_line, suspended_frames

# The exceptions that a branch may get when a pass suspends. A `TaskGroup` cancels its tasks and
# wraps their errors.
_RAISED = (Suspended, asyncio.CancelledError, BaseExceptionGroup, GeneratorExit)
_RERAISING = frozenset({"RERAISE", "CLEANUP_THROW", "END_ASYNC_FOR"})
_JUMP_IF_UNMATCHED = "POP_JUMP_IF_FALSE"
# These instructions change only the stack, and the locals of a frame that is about to end.
_HARMLESS = frozenset(
    {"PUSH_EXC_INFO", "POP_EXCEPT", "COPY", "SWAP", "POP_TOP", "NOP", "EXTENDED_ARG", "BUILD_TUPLE"}
    | {"LOAD_CONST", "LOAD_COMMON_CONSTANT", "STORE_FAST", "STORE_FAST_STORE_FAST", "DELETE_FAST"}
)
_VARIABLES = frozenset({"LOAD_FAST", "LOAD_FAST_BORROW", "LOAD_FAST_CHECK", "LOAD_DEREF"})
# These instructions build the arguments of a call without calling any function.
_ARGUMENTS = _VARIABLES | frozenset(
    {"LOAD_FAST_LOAD_FAST", "LOAD_FAST_BORROW_LOAD_FAST_BORROW", "LOAD_GLOBAL", "LOAD_ATTR"}
    | {"LOAD_CONST", "LOAD_COMMON_CONSTANT", "LOAD_SMALL_INT", "EXTENDED_ARG"}
    | {"BUILD_TUPLE", "BUILD_LIST", "BUILD_STRING", "FORMAT_SIMPLE"}
)

_unnoticed: set[tuple[object, str]] = set()  # the module and name of each `@unnoticed` function


@dataclass(slots=True)
class _Handlers:
    """The `except`, `finally` and `with` blocks around one instruction.

    Attributes:
        caught: The dotted names of the classes in the `except` clauses.
        blocks: The number of `with` blocks.
        handled: The names in `caught` whose block does not always raise.
        steppers: The variable `run` of each cleanup that begins with `await run.step(...)`. That
            call is assumed to raise, so the rest of the cleanup is not followed.
    """

    caught: list[list[str]]
    blocks: int = 0
    handled: list[list[str]] = field(default_factory=list[list[str]])
    steppers: list[str] = field(default_factory=list[str])


def unnoticed[F: Callable[..., object]](function: F) -> F:
    """Marks a function of flow whose cleanup blocks need not keep a pass out of the worker's cache.

    This declares that the application cannot notice whether a suspension runs those blocks.
    """
    _unnoticed.add((function.__module__, function.__qualname__))
    return function


def _never(_: object) -> bool:
    return False


def obstacle_in(
    task: Task, passed_on_by: str = "", *, is_passive: Callable[[object], bool] = _never
) -> str | None:
    """Returns the line at which a suspension would run the application's code, if any.

    The blocks of the module `passed_on_by` do not count. Nor does an `async with` of an object for
    which `is_passive` is true, or a cleanup that begins by awaiting the `step` of such an object.
    """
    frames = suspended_frames(task, is_passive)
    if frames is None:
        return task.get_name()
    own = (pair for pair in frames if _module_of(pair[0]) != passed_on_by)
    return _obstacle_among(own, is_passive)


def obstacle_in_thread(innermost: FrameType | None, begun_by: str) -> str | None:
    """Like `obstacle_in`, but for the frames of a thread that the module `begun_by` has called."""
    stack = (frame for frame, _ in traceback.walk_stack(innermost))
    own = takewhile(lambda frame: _module_of(frame) != begun_by, stack)
    return _obstacle_among(((frame, 0) for frame in own), _never)


def _module_of(frame: FrameType) -> object:
    return frame.f_globals.get("__name__")


def _obstacle_among(
    frames: Iterable[tuple[FrameType, int]], is_passive: Callable[[object], bool]
) -> str | None:
    """Like `obstacle_in`, but for frames, each with the number of its harmless `with` blocks."""
    for frame, passive_blocks in frames:
        if (_module_of(frame), frame.f_code.co_qualname) in _unnoticed:
            continue
        handlers = _handlers_around(frame.f_code, frame.f_lasti)
        may_run = (
            handlers is None
            or handlers.blocks > passive_blocks
            or not all(is_passive(frame.f_locals.get(name)) for name in handlers.steppers)
            or any(_may_catch_suspension(frame, name) for name in handlers.caught)
        )
        if may_run:
            return format_line(frame.f_code, frame.f_lineno)
    return None


def may_run_code(frame: FrameType, error: BaseException) -> bool:
    """Returns whether an error from a frame's instruction may enter a block of its function."""
    handlers = _handlers_around(frame.f_code, frame.f_lasti)
    if handlers is None or handlers.blocks or handlers.steppers:
        return True
    classes = [one for name in handlers.caught for one in classes_named(frame, name)]
    return any(not isinstance(one, type) or isinstance(error, one) for one in classes)


def may_catch(frame: FrameType) -> bool:
    """Returns whether a block around a frame's instruction may swallow some exception."""
    handlers = _handlers_around(frame.f_code, frame.f_lasti)
    return handlers is None or bool(handlers.blocks or handlers.handled or handlers.steppers)


def classes_handled(frame: FrameType) -> list[type]:
    """Returns the classes that the `except` blocks around a frame's line may swallow."""
    names = _names_handled(frame.f_code, frame.f_lasti)
    return [one for name in names for one in classes_named(frame, name) if isinstance(one, type)]


def used_later(frame: FrameType) -> Iterator[int]:
    """Yields the ids of the values of the variables that a frame's remaining code uses.

    For a list, a set or a tuple, it yields the ids of the items instead.
    """
    variables = frame.f_locals
    for name in _variables_behind(frame.f_code, frame.f_lasti):
        value: object = variables.get(name)
        is_container = type(value) in (list, set, tuple)
        yield from map(id, cast("Iterable[object]", value) if is_container else [value])


@lru_cache(maxsize=1_000)
def _variables_behind(code: CodeType, offset: int) -> frozenset[str]:
    names: set[str] = set()
    for instruction in dis.get_instructions(code):
        is_variable = "FAST" in instruction.opname or "DEREF" in instruction.opname
        if is_variable and instruction.offset > offset:
            named: str | tuple[str, str] = instruction.argval
            names.update([named] if isinstance(named, str) else named)
    return frozenset(names)


def classes_named(frame: FrameType, name: list[str]) -> tuple[object, ...]:
    """Returns the classes behind a dotted name in an `except`, or `(None,)` if it is not found."""
    found = resolved(frame.f_globals.get(name[0], frame.f_builtins.get(name[0])))
    for attribute in name[1:]:
        found = member_of(found, attribute) if isinstance(found, (ModuleType, type)) else None
    return cast("tuple[object, ...]", found) if isinstance(found, tuple) else (found,)


def _may_catch_suspension(frame: FrameType, name: list[str]) -> bool:
    return any(
        not isinstance(one, type)
        or issubclass(one, Suspended)
        or any(issubclass(raised, one) for raised in _RAISED)
        for one in classes_named(frame, name)
    )


@lru_cache(maxsize=1_000)
def _handlers_around(code: CodeType, offset: int) -> _Handlers | None:
    """Follows an exception from an instruction out of its frame; `None` if other code runs."""
    table = ExceptionTable(code)
    if not table.is_known:
        return None
    instructions = list(dis.get_instructions(code))
    indexes = {instruction.offset: index for index, instruction in enumerate(instructions)}
    handlers = _Handlers([])
    for _ in range(len(table) + 1):  # an exception enters each handler at most once
        target = table.handler_at(offset)
        if target is None:
            return handlers
        raising = _follow_handler(instructions, indexes, indexes[target], handlers)
        if raising is None:
            return None
        offset = raising
    return None


@lru_cache(maxsize=1_000)
def _names_handled(code: CodeType, offset: int) -> list[list[str]]:
    """Returns the names in the `except` clauses around an instruction that may not re-raise.

    Unlike `_handlers_around`, it does not stop at a handler in which other code runs.
    """
    table = ExceptionTable(code)
    instructions = list(dis.get_instructions(code))
    indexes = {instruction.offset: index for index, instruction in enumerate(instructions)}
    names: list[list[str]] = []
    for _ in range(len(table)):
        target = table.handler_at(offset)
        if target is None:
            break
        handlers = _Handlers([])
        _follow_handler(instructions, indexes, indexes[target], handlers)
        names += handlers.handled
        offset = target
    return names


def _follow_handler(
    instructions: list[dis.Instruction], indexes: dict[int, int], index: int, handlers: _Handlers
) -> int | None:
    """Follows a handler for an exception that no clause matches, and adds its finds to `handlers`.

    Returns the offset at which the exception is raised again, or `None` if other code runs first.
    """
    first_name = len(handlers.caught)  # where the names of the current clause begin
    # This loop ends, because the last instruction of a function is never one that it skips.
    while True:
        instruction = instructions[index]
        operation = instruction.opname
        index += 1
        if operation in _RERAISING or instruction.argrepr == "INTRINSIC_STOPITERATION_ERROR":
            return instruction.offset
        if operation == "WITH_EXCEPT_START":
            handlers.blocks += 1
            return instruction.offset
        if operation == "LOAD_GLOBAL":
            handlers.caught.append([instruction.argval])
        elif operation == "LOAD_ATTR" and instructions[index - 2].opname.startswith("LOAD_"):
            if not handlers.caught:
                return None
            handlers.caught[-1].append(instruction.argval)
        elif operation == "CHECK_EXC_MATCH":
            jump = next(one for one in instructions[index:] if one.opname != "EXTENDED_ARG")
            if jump.opname != _JUMP_IF_UNMATCHED:
                return None
            block = instructions[index : indexes[jump.argval]]
            if any(one.opname == "POP_EXCEPT" for one in block):
                # `POP_EXCEPT` shows that the `except` block can end without raising.
                handlers.handled += handlers.caught[first_name:]
            first_name = len(handlers.caught)
            index = indexes[jump.argval]
        elif operation in _VARIABLES and (awaiting := _awaited_step(instructions[index:])):
            handlers.steppers.append(instruction.argval)
            return awaiting.offset
        elif operation not in _HARMLESS:
            return None


def _awaited_step(instructions: list[dis.Instruction]) -> dis.Instruction | None:
    """Returns the `await` of `await run.step(...)`, if that follows the load of a variable.

        finally:
            await run.step("release", release, order.id)

    Once the pass is suspended, this raises the suspension again. An argument such as `pool.pop()`
    would run first. Test: `test_a_body_whose_code_a_suspension_would_run_is_replayed`.
    """
    loads = list(takewhile(lambda one: one.opname in _ARGUMENTS, instructions))
    if not loads or loads[0].opname != "LOAD_ATTR" or loads[0].argval != "step":
        return None
    call, awaiting = instructions[len(loads) : len(loads) + 2]
    if call.opname not in ("CALL", "CALL_KW") or awaiting.opname != "GET_AWAITABLE":
        return None
    is_in_arguments = sum(dis.stack_effect(one.opcode, one.arg) for one in (*loads, call)) > 0
    return None if is_in_arguments else awaiting


def awaits_only_once(frame: FrameType) -> bool:
    """Returns whether the function of a waiting frame has one `await`, and that is in no loop.

        async def approve():
            return await run.child("approval", ...)

    On a Python with other instructions the result is `False`, and a shield around the function
    lasts longer. Test: `test_a_cancellation_waits_no_longer_than_the_timeout`.
    """
    instructions = list(dis.get_instructions(frame.f_code))
    awaits = [one for one in instructions if one.opname in ("GET_AWAITABLE", "GET_ANEXT")]
    loops = (one for one in instructions if one.opname == "JUMP_BACKWARD")
    return len(awaits) == 1 and not any(one.argval < frame.f_lasti < one.offset for one in loops)
