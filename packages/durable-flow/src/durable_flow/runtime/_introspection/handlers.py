"""Finds each `except asyncio.CancelledError` that cleans up, and whether it may be for a timeout.

Also finds the `except Cancelled` around an instruction. Only a warning and a refusal depend on this
module, and no replay does. On a Python with other instructions no handler is found.
Tests: `test_habits.py`.
"""

import asyncio
import dis
from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass, field
from functools import lru_cache
from itertools import takewhile
from types import CodeType, FrameType, FunctionType
from typing import cast

from durable_core.engines.failures import entries_of
from durable_core.errors import Cancelled
from durable_flow.runtime._introspection.blocks import BlockKind, blocks_at
from durable_flow.runtime._introspection.exception_table import ExceptionTable
from durable_flow.runtime._introspection.owners import is_of_user
from durable_flow.runtime._introspection.tasks import format_line
from durable_flow.runtime._introspection.unwinding import classes_named
from durable_flow.runtime._introspection.work import may_begin_work

_MATCHES = ("CHECK_EXC_MATCH", "CHECK_EG_MATCH")
_TIMEOUTS = frozenset({"timeout", "timeout_at", "fail_after", "move_on_after"})


@dataclass(frozen=True, slots=True)
class _Clause:
    """One `except` or `except*`, with the dotted names of its classes."""

    names: list[list[str]] = field(compare=False)
    line: int | None = None
    is_cleanup: bool = False
    has_star: bool = False
    lines: range = range(0)
    loaded: frozenset[str] = frozenset()  # the variables and attributes that its block reads


@dataclass(frozen=True, slots=True)
class Handler:
    """An `except` block that awaits something, in one call of its function."""

    frame: FrameType
    clause: _Clause

    @property
    def line(self) -> str:
        """Where the block begins."""
        return format_line(self.frame.f_code, self.clause.lines.start)

    @property
    def is_running(self) -> bool:
        """Whether the frame is executing this block, or has ended in it."""
        return self.frame.f_lineno in self.clause.lines[1:]

    @property
    def may_begin_work(self) -> bool:
        """Whether the block may call a step or a child, also through helpers."""
        return may_begin_work(self.frame, self.clause.loaded)


def skipped_cleanup(frame: FrameType, offset: int, raised: type) -> Handler | None:
    """Returns the `except asyncio.CancelledError` around an instruction, if `Cancelled` skips it.

    `raised` is `Cancelled`, or the class of the exception group that holds it.
    """
    skipped = None
    for clause in _clauses_around(frame.f_code, offset):
        if clause is not None:
            catches = _catches(frame, clause, Cancelled if clause.has_star else raised)
            if catches or _is_unknown(frame, clause):
                return None
            if clause.is_cleanup and _catches(frame, clause, asyncio.CancelledError):
                skipped = skipped or Handler(frame, clause)
        elif _TIMEOUTS.intersection(frame.f_code.co_names):
            # This `with` may be a timeout, which would explain the handlers that were found inside
            # it.
            skipped = None
    return skipped


def cleanups_around(frames: Iterable[FrameType]) -> set[Handler]:
    """Returns the application's handlers of `Cancelled` around the places where frames wait."""
    return _cleanups_at((frame, frame.f_lasti) for frame in frames)


def cleanups_met_by(errors: Iterable[BaseException]) -> set[Handler]:
    """Returns the application's handlers of `Cancelled` around the errors' traceback lines."""
    entries = (entry for error in errors for entry in entries_of(error.__traceback__))
    return _cleanups_at((entry.tb_frame, entry.tb_lasti) for entry in entries)


def _cleanups_at(places: Iterable[tuple[FrameType, int]]) -> set[Handler]:
    return {
        Handler(frame, clause)
        for frame, offset in places
        if is_of_user(frame)
        for clause in filter(None, _clauses_around(frame.f_code, offset))
        if clause.is_cleanup and _catches(frame, clause, Cancelled)
    }


def handler_around(frames: Iterable[FrameType]) -> str | None:
    """Returns the line of the application's first `except Cancelled` around some frames."""
    return _first_handler(((frame, frame.f_lasti) for frame in frames), [BaseException])


def handler_passed_by(error: BaseException, classes: Collection[type]) -> str | None:
    """Returns the line of the first `except Cancelled` around a line of an error's traceback.

    A handler that also catches one of `classes` does not count.
    """
    entries = entries_of(error.__traceback__)
    return _first_handler(((entry.tb_frame, entry.tb_lasti) for entry in entries), classes)


def _first_handler(places: Iterable[tuple[FrameType, int]], raised: Collection[type]) -> str | None:
    for frame, offset in places:
        clauses = _clauses_around(frame.f_code, offset) if is_of_user(frame) else []
        for clause in filter(None, clauses):
            is_entered = any(_catches(frame, clause, kind) for kind in raised)
            if clause.line and not is_entered and _catches(frame, clause, Cancelled):
                return format_line(frame.f_code, clause.line)
    return None


def is_in_timeout(frame: FrameType) -> bool:
    """Returns whether a frame is `wait_for`, or names a timeout and waits inside a `with`."""
    code = frame.f_code
    if _TIMEOUTS.intersection(code.co_names) and None in _clauses_around(code, frame.f_lasti):
        return True
    return code.co_qualname == "wait_for"


@lru_cache(maxsize=1_000)
def awaits_variable(code: CodeType, offset: int) -> bool:
    """Returns whether an instruction belongs to an `await task`, and not to an `await call()`."""
    instructions = _instructions_of(code)
    # An exception may arrive at an instruction far from its `await`, but with the same source
    # position.
    position = next((one.positions for one in reversed(instructions) if one.offset <= offset), None)
    return any(
        one.positions == position and _is_await_of_variable(instructions, index)
        for index, one in enumerate(instructions)
    )


def may_cancel_task(frame: FrameType) -> bool:
    """Returns whether a frame's function, a function that it names, or its class uses `.cancel`."""
    code = frame.f_code
    near: list[object] = [frame.f_globals.get(name) for name in code.co_names]
    owner = frame.f_globals.get(code.co_qualname.partition(".")[0])
    if issubclass(type(owner), type):  # `isinstance` would evaluate a lazy proxy
        near += vars(owner).values()
    functions = [one for one in near if type(one) is FunctionType]
    return _cancels(code) or any(_cancels(one.__code__) for one in functions)


@lru_cache(maxsize=1_000)
def _cancels(code: CodeType) -> bool:
    """Returns whether a function, or one nested in it, uses `.cancel`.

    A `.cancel` in an `except` block does not count if it may only pass a `CancelledError` on.
    """
    for one in _instructions_of(code):
        if _is_cancel(one):
            is_in_handler = BlockKind.EXCEPT in blocks_at(code, one.offset)
            if not (is_in_handler and "CancelledError" in code.co_names):
                return True
    return any(_cancels(inner) for inner in code.co_consts if isinstance(inner, CodeType))


def _is_unknown(frame: FrameType, clause: _Clause) -> bool:
    """Returns whether a clause has an expression or a local variable, which may be any class."""
    others = (name for name in clause.names if name[-1] != "CancelledError")
    return not clause.names or any(
        not isinstance(found, type) for name in others for found in classes_named(frame, name)
    )


def _catches(frame: FrameType, clause: _Clause, error: type) -> bool:
    """Returns whether an `except` clause catches a class of exception.

    A class that the function imports locally cannot be looked up, so it is compared by name.
    """
    bases = list[object](error.__mro__)
    return any(
        name[-1] == error.__name__ if found is None else found in bases
        for name in clause.names
        for found in classes_named(frame, name)
    )


@lru_cache(maxsize=1_000)
def _clauses_around(code: CodeType, offset: int) -> list[_Clause | None]:
    """Returns the clauses around an instruction, the innermost first, and `None` for a `with`."""
    table = ExceptionTable(code)
    instructions = _instructions_of(code)
    clauses: list[_Clause | None] = []
    for _ in range(len(table)):  # an exception enters each handler at most once
        if (target := table.handler_at(offset)) is None:
            break
        offset = target
        match [one.opname for one in instructions if one.offset >= target]:
            case ["PUSH_EXC_INFO", "WITH_EXCEPT_START", *_]:
                clauses.append(None)
            case ["PUSH_EXC_INFO", *_]:
                # All `except` clauses of one `try` are covered by the same handler: see the module
                # `blocks`.
                end = table.handler_at(target)
                for index, one in enumerate(instructions):
                    if one.opname in _MATCHES and table.handler_at(one.offset) == end:
                        clauses += _clauses_at(instructions, index)
            case _:
                pass
    return clauses


def _clauses_at(instructions: list[dis.Instruction], index: int) -> Iterator[_Clause]:
    """Yields the clause whose classes are matched at an index, and a bare `except` after it."""
    names: list[list[str]] = []
    before = reversed(instructions[:index])
    loads = takewhile(lambda one: one.opname.startswith(("LOAD_", "BUILD_TUPLE")), before)
    for load in reversed(list(loads)):
        if load.opname == "LOAD_ATTR" and names:
            names[-1].append(load.argval)
        else:  # one instruction may load two variables
            names += [[name] for name in load.argrepr.split(", ") if name]
    check, *after = instructions[index:]
    unmatched = next((one.argval for one in after if one.opname.startswith("POP_JUMP")), 0)
    block = [one for one in after if one.offset < unmatched]
    line, last_line, *_ = check.positions or dis.Positions()
    # Filter by line, because a `return` copies each enclosing `finally` and `with` into the block.
    lines = range(line or 0, (last_line or 0) + 1)
    own = [one for one in block if one.positions and one.positions.lineno in lines]
    has_star = check.opname == "CHECK_EG_MATCH"
    reads = (one for one in own if "LOAD_" in one.opname and one.opname != "LOAD_CONST")
    loaded = frozenset(name for one in reads for name in _names_of(one))
    yield _Clause(names, line, _is_cleanup(own), has_star, lines, loaded)
    if not has_star and after[len(block)].opname == "POP_TOP":
        yield _Clause([["BaseException"]])


def _names_of(load: dis.Instruction) -> list[str]:
    """Returns the names that an instruction loads, which may be two."""
    loaded: object = load.argval
    values = cast("tuple[object, ...]", loaded) if isinstance(loaded, tuple) else (loaded,)
    return [name for name in values if isinstance(name, str)]


def _is_cleanup(block: list[dis.Instruction]) -> bool:
    """Returns whether a block awaits something else than the tasks that it cancels."""
    awaits = sum(one.opname == "GET_AWAITABLE" for one in block)
    if any(map(_is_cancel, block)):
        awaits -= sum(one.argval in ("gather", "wait") for one in block)
        awaits -= sum(_is_await_of_variable(block, index) for index in range(len(block)))
    return awaits > 0


def _is_cancel(instruction: dis.Instruction) -> bool:
    return instruction.opname == "LOAD_ATTR" and instruction.argval == "cancel"


def _is_await_of_variable(instructions: list[dis.Instruction], index: int) -> bool:
    is_await = instructions[index].opname == "GET_AWAITABLE"
    return is_await and "LOAD_" in instructions[index - 1].opname


def _instructions_of(code: CodeType) -> list[dis.Instruction]:
    return [one for one in dis.get_instructions(code) if one.opname != "EXTENDED_ARG"]
