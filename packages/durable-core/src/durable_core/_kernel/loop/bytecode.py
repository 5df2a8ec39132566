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
from typing import NamedTuple

from durable_core.errors import Misconfigured

_START = "PUSH_EXC_INFO"  # of a handler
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


class Blocks:
    """The handlers of one function, by the offset of an instruction."""

    def __init__(self, code: CodeType) -> None:
        bytecode = dis.Bytecode(code)
        instructions = list(bytecode)
        entries = vars(bytecode)["exception_entries"]  # which the stubs leave out
        self._names = {one.offset: one.opname for one in instructions}
        # where an exception leads, by the offset from which it is raised
        self._targets = {at: one.target for one in entries for at in range(one.start, one.end)}
        self._blocks = _blocks_by_target(self._names, self._targets)
        starts = (at for at, name in self._names.items() if name == _START)
        self._selective = {at for at in starts if not _may_catch_all(instructions, at)}
        best: dict[object, Block] = {}
        for unit, position in enumerate(code.co_positions()):
            blocks = [handler.block for handler in self.running_at(unit * _UNIT)]
            best[position] = max([best.get(position, Block.WITH), *blocks])
        self._written = [best[position] for position in code.co_positions()]

    def written_in(self, offset: int) -> Block:
        """Returns the best block around an instruction in the source, or else `WITH`."""
        return self._written[offset // _UNIT]

    def running_at(self, offset: int) -> list[Handler]:
        """Returns the handlers that an exception has entered there, innermost first."""
        return [handler for handler, start in self._way_out(offset) if start is None]

    def guards_at(self, offset: int) -> Iterator[Block]:
        """Yields the handlers that a `CancelledError` from an instruction may enter."""
        for (_, block), start in self._way_out(offset):
            if start is not None and not (block is Block.EXCEPT and start in self._selective):
                yield block

    def _way_out(self, at: int) -> Iterator[tuple[Handler, int | None]]:
        """Yields the handlers that an exception leaves, and where it enters each, if it has to."""
        while at in self._targets:
            at = self._targets[at]
            start = at if self._names[at] == _START else None
            if start is not None:
                at = self._targets[start]
            if at in self._blocks:
                yield Handler(at, self._blocks[at]), start

    def is_at_yield(self, offset: int) -> bool:
        """Returns whether an instruction is of a `yield`. An `await` has it too, after `SEND`."""
        names = [name for at, name in self._names.items() if at <= offset]
        if names[-1] == "RESUME" and len(names) > 2:  # where Python 3.13 and later raise
            names.pop()
        return names[-1] == "YIELD_VALUE" and names[-2] != "SEND"


@lru_cache(maxsize=4096)
def blocks_of(code: CodeType) -> Blocks:
    return Blocks(code)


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


def _blocks_by_target(names: Mapping[int, str], targets: Mapping[int, int]) -> dict[int, Block]:
    """Returns the kind of each handler, by the offset that restores the previous exception."""
    offsets = list(names)
    opnames = list(names.values())
    by_first_instruction = {"WITH_EXCEPT_START": Block.WITH, "POP_TOP": Block.EXCEPT}
    blocks: dict[int, Block] = {}
    for index, offset in enumerate(offsets):
        if opnames[index] == _START:
            restoring = offsets.index(targets[offset])
            if opnames[restoring : restoring + len(_RESTORES)] != _RESTORES:
                raise Misconfigured("this version of Python compiles `finally` in an unknown way")
            blocks[targets[offset]] = by_first_instruction.get(opnames[index + 1], Block.FINALLY)
    for offset in offsets:
        if names[offset] in _MATCHES:
            blocks[targets[offset]] = Block.EXCEPT
    return blocks
