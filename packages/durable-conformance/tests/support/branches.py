"""Finds the branches of some source files that a block of code does not take.

It reads the jumps of the bytecode. So unlike coverage.py, it also sees the operands of `and` and
`or`, conditional expressions and the filters of comprehensions. An operand that only becomes the
value of its expression, as `b` in `return a and b`, has no jump.
"""

import ast
import dis
import sys
from collections.abc import Generator, Iterator
from contextlib import contextmanager
from fnmatch import fnmatchcase
from functools import cache
from pathlib import Path
from types import CodeType
from typing import NamedTuple

EXEMPTION = "# No case:"
"""Begins a comment that exempts the next statement, and gives the reason."""

_TOOL = 3  # an id of `sys.monitoring` that no standard tool has
_EVENTS = sys.monitoring.events
_PREPARES_A_JUMP = ("COPY", "TO_BOOL", "EXTENDED_ARG")
_AWAIT_OF_AN_EXIT = 12  # instructions, at most
_UNCHECKED = ("__annotate__", "__repr__")
_OUTCOMES = {  # without the jump, and with it
    "POP_JUMP_IF_TRUE": ("is never false", "is never true"),
    "POP_JUMP_IF_FALSE": ("is never true", "is never false"),
    "POP_JUMP_IF_NONE": ("is always None", "is never None"),
    "POP_JUMP_IF_NOT_NONE": ("is never None", "is always None"),
    "FOR_ITER": ("is always empty", "is never exhausted"),
}


class Branch(NamedTuple):
    """A line, or one outcome of a condition. `miss` says what it means that it is not taken."""

    path: Path
    line: int
    column: int
    miss: str

    def __str__(self):
        return f"{self.path.name}:{self.line}: {self.miss}"


@contextmanager
def watching(paths) -> Generator[set[Branch]]:
    """Yields a set that gets the branches which are taken. Each costs time only once."""
    files, taken = {str(path) for path in paths}, set()

    def note_line(code, line):
        if code.co_filename in files:
            taken.add(_line(Path(code.co_filename), line))
        return sys.monitoring.DISABLE

    def note_jump(side):
        def note(code, offset, _):
            is_watched = code.co_filename in files and code.co_name not in _UNCHECKED
            if is_watched and (outcomes := _jumps(code).get(offset)):
                taken.add(outcomes[side])
            return sys.monitoring.DISABLE

        return note

    sys.monitoring.use_tool_id(_TOOL, __name__)
    try:
        sys.monitoring.register_callback(_TOOL, _EVENTS.LINE, note_line)
        sys.monitoring.register_callback(_TOOL, _EVENTS.BRANCH_LEFT, note_jump(0))
        sys.monitoring.register_callback(_TOOL, _EVENTS.BRANCH_RIGHT, note_jump(1))
        sys.monitoring.set_events(_TOOL, _EVENTS.LINE | _EVENTS.BRANCH_LEFT | _EVENTS.BRANCH_RIGHT)
        sys.monitoring.restart_events()
        yield taken
    finally:
        sys.monitoring.free_tool_id(_TOOL)


def branches_of(path: Path, names=("*",)) -> set[Branch]:
    """Returns the branches in the functions whose names match. An `assert` has none."""
    statements = _statements(path)
    functions = [
        one
        for one in statements
        if isinstance(one, ast.FunctionDef | ast.AsyncFunctionDef)
        and any(fnmatchcase(one.name, name) for name in names)
    ]
    bodies = {line for one in functions for part in one.body for line in _lines_of(part)}
    asserts = {line for one in statements if isinstance(one, ast.Assert) for line in _lines_of(one)}
    beginnings = {one.lineno for one in statements}
    found = set()
    for code in _codes_in(compile(_source(path), str(path), "exec")):
        found.update(_line(path, line) for *_, line in code.co_lines() if line in beginnings)
        found.update(*_jumps(code).values())
    return {one for one in found if one.line in bodies and one.line not in asserts}


def exemptions_of(path: Path) -> dict[int, range]:
    """Returns the lines that each comment exempts, by the line of the comment."""
    found = {}
    for number, text in enumerate(_source(path).splitlines(), 1):
        if text.strip().startswith(EXEMPTION):
            later = (one for one in _statements(path) if one.lineno > number)
            found[number] = _lines_of(min(later, key=lambda one: one.lineno))
    return found


def _line(path, line):
    return Branch(path, line, 0, "the line never runs")


@cache
def _jumps(code: CodeType) -> dict[int, tuple[Branch, Branch]]:
    """Returns both outcomes of each conditional jump, by its offset.

    They are named by their source, because the compiler copies some code, as that of `finally`.
    """
    path, found, earlier = Path(code.co_filename), {}, []
    for instruction in dis.get_instructions(code):
        if instruction.opname in _OUTCOMES and not _is_the_compilers(earlier):
            place = _condition_of(instruction, earlier[-1])
            condition = " ".join(ast.get_source_segment(_source(path), place).split())
            found[instruction.offset] = tuple(
                Branch(path, place.lineno, place.col_offset, f"`{condition}` {outcome}")
                for outcome in _OUTCOMES[instruction.opname]
            )
        if instruction.opname not in _PREPARES_A_JUMP:
            earlier.append(instruction)
    return found


def _condition_of(jump, operand) -> dis.Positions:
    """Returns where a jump's condition is. In `x = a or b or c`, each jump spans all three."""
    is_fused = operand.opname.count("FAST") == 2  # with an earlier one, whose position it has
    return jump.positions if is_fused or jump.opname == "FOR_ITER" else operand.positions


def _is_the_compilers(earlier):
    """Returns whether the jump after some instructions has no condition in the source.

    The compiler asks whether a `with` or an `except` ends an exception, and whether a name such as
    `any` is still the builtin.
    """
    names = [one.opname for one in earlier[-_AWAIT_OF_AN_EXIT:]]
    if names[-1] == "END_SEND":
        return "WITH_EXCEPT_START" in names
    if names[-1] == "IS_OP":
        return callable(earlier[-2].argval)
    return names[-1] in ("WITH_EXCEPT_START", "CHECK_EXC_MATCH")


def _codes_in(code) -> Iterator[CodeType]:
    if code.co_name in _UNCHECKED:
        return
    yield code
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from _codes_in(constant)


@cache
def _source(path):
    return path.read_text(encoding="utf-8")


@cache
def _statements(path):
    return [one for one in ast.walk(ast.parse(_source(path))) if isinstance(one, ast.stmt)]


def _lines_of(statement):
    return range(statement.lineno, statement.end_lineno + 1)
