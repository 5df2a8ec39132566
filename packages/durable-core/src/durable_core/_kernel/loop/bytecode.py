"""Finds the `except` and `finally` blocks of a function. No other module reads bytecode.

CPython compiles each handler under one entry of the exception table, whose target restores the
previous exception. It compiles a `finally` twice, for an exception and for none, and gives both
copies the same positions in the source.
"""

import dis
from collections.abc import Iterator, Mapping, Sequence
from enum import IntEnum
from functools import lru_cache
from types import CodeType
from typing import NamedTuple, Protocol, cast

from durable_core.errors import Misconfigured

_RESTORES = ["COPY", "POP_EXCEPT", "RERAISE"]
_MATCHES = ("CHECK_EXC_MATCH", "CHECK_EG_MATCH")
_OF_CLAUSE = (
    "LOAD_GLOBAL",
    "LOAD_ATTR",
    "BUILD_TUPLE",
    "EXTENDED_ARG",
    "CHECK_EXC_MATCH",
    "POP_JUMP_IF_FALSE",
    "POP_JUMP_FORWARD_IF_FALSE",
)
_CATCHING_ALL = ("BaseException", "BaseExceptionGroup", "CancelledError")
_UNIT = 2  # bytes of a code unit


class Block(IntEnum):
    """A kind of handler, by how well it protects a call."""

    WITH = 0
    EXCEPT = 1
    FINALLY = 2


class Handler(NamedTuple):
    """A handler. `offset` tells it from the others of its function."""

    offset: int
    block: Block


class _Entry(Protocol):
    start: int
    end: int
    target: int


class _Table(Protocol):
    exception_entries: Sequence[_Entry]


class Blocks:
    """The handlers of one function, by the offset of an instruction."""

    def __init__(self, code: CodeType) -> None:
        self._code = code
        self._guards: dict[int, tuple[Block, ...]] = {}
        self._running = list(_running_handlers(code))
        best: dict[object, Block] = {}
        for position, handlers in zip(code.co_positions(), self._running, strict=True):
            blocks = [handler.block for handler in handlers]
            best[position] = max([best.get(position, Block.WITH), *blocks])
        self._written = [best[position] for position in code.co_positions()]

    def written_in(self, offset: int) -> Block:
        """Returns the best block around an instruction in the source, or else `WITH`."""
        return self._written[offset // _UNIT]

    def running_at(self, offset: int) -> tuple[Handler, ...]:
        """Returns the handlers that an exception has entered there, innermost first."""
        return self._running[offset // _UNIT]

    def guards_at(self, offset: int) -> tuple[Block, ...]:
        """Returns the handlers that a `CancelledError` from an instruction may enter."""
        if offset not in self._guards:
            self._guards[offset] = tuple(_guards_at(self._code, offset))
        return self._guards[offset]


@lru_cache(maxsize=4096)
def blocks_of(code: CodeType) -> Blocks:
    """Returns the handlers of a function."""
    return Blocks(code)


def _targets_in(bytecode: dis.Bytecode) -> dict[int, int]:
    """Returns where an exception leads, by the offset from which it is raised."""
    entries = cast("_Table", bytecode).exception_entries  # which the stubs leave out
    return {at: one.target for one in entries for at in range(one.start, one.end, _UNIT)}


def _guards_at(code: CodeType, offset: int) -> Iterator[Block]:
    bytecode = dis.Bytecode(code)
    instructions = list(bytecode)
    names = {instruction.offset: instruction.opname for instruction in instructions}
    targets = _targets_in(bytecode)
    blocks = _blocks_by_target(names, targets)
    at = offset
    while at in targets:
        at = targets[at]
        if names[at] == "PUSH_EXC_INFO":
            block = blocks[targets[at]]
            if block is not Block.EXCEPT or _may_catch_all(instructions, at):
                yield block


def _may_catch_all(instructions: Sequence[dis.Instruction], handler: int) -> bool:
    """Reads the clauses of an `except`. Only one that names other classes surely does not."""
    following = (one for one in instructions if one.offset > handler)
    for instruction in following:
        if instruction.opname == "RERAISE":
            return False
        if instruction.opname not in _OF_CLAUSE or instruction.argval in _CATCHING_ALL:
            return True
        if instruction.opname.startswith("POP_JUMP"):  # to the next clause
            return _may_catch_all(instructions, instruction.argval - _UNIT)
    return True


def is_at_yield(code: CodeType, offset: int) -> bool:
    """Returns whether an instruction is of a `yield`. An `await` has the same one, after `SEND`."""
    names = [one.opname for one in dis.get_instructions(code) if one.offset <= offset]
    if names[-1] == "RESUME" and len(names) > 2:  # where Python 3.13 and later raise
        names.pop()
    return names[-1] == "YIELD_VALUE" and names[-2] != "SEND"


def _running_handlers(code: CodeType) -> Iterator[tuple[Handler, ...]]:
    """Yields the handlers around each code unit."""
    bytecode = dis.Bytecode(code)
    names = {instruction.offset: instruction.opname for instruction in bytecode}
    targets = _targets_in(bytecode)
    blocks = _blocks_by_target(names, targets)
    for offset in range(0, len(code.co_code), _UNIT):
        handlers: list[Handler] = []
        at = offset
        while at in targets:
            at = targets[at]
            if names[at] == "PUSH_EXC_INFO":  # in the body of a `try`, and not in its handler
                at = targets[at]
            elif at in blocks:
                handlers.append(Handler(at, blocks[at]))
        yield tuple(handlers)


def _blocks_by_target(names: Mapping[int, str], targets: Mapping[int, int]) -> dict[int, Block]:
    """Returns the kind of each handler, by the offset that restores the previous exception."""
    offsets = list(names)
    opnames = list(names.values())
    indexes = {offset: index for index, offset in enumerate(offsets)}
    by_first_instruction = {"WITH_EXCEPT_START": Block.WITH, "POP_TOP": Block.EXCEPT}
    blocks: dict[int, Block] = {}
    for index, offset in enumerate(offsets):
        if opnames[index] == "PUSH_EXC_INFO":
            restoring = indexes[targets[offset]]
            if opnames[restoring : restoring + len(_RESTORES)] != _RESTORES:
                raise Misconfigured("this version of Python compiles `finally` in an unknown way")
            blocks[targets[offset]] = by_first_instruction.get(opnames[index + 1], Block.FINALLY)
    for offset in offsets:
        if names[offset] in _MATCHES:
            blocks[targets[offset]] = Block.EXCEPT
    return blocks
