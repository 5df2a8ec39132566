"""Reads in the source which lines may do I/O."""

import ast
import io
import linecache
import re
import tokenize
from collections.abc import Iterator
from functools import lru_cache

from durable_flow.testing._io.origins import Line

_COMMENT = re.compile(r"#\s*durable:\s*ignore\b\s*(?:\[([^\]]*))?")


def is_excused(line: Line) -> bool:
    """Returns whether a line has the comment of `durable check`, or `is_repeat` guards it."""
    return line.number in _excused_lines("".join(linecache.getlines(line.path)))


@lru_cache(maxsize=32)
def _excused_lines(source: str) -> frozenset[int]:
    excused: set[int] = set()
    try:
        if _COMMENT.search(source):
            excused.update(_marked_lines(source))
        if "is_repeat" in source:
            for statement in _guarded_statements(ast.parse(source)):
                excused.update(range(statement.lineno, (statement.end_lineno or 0) + 1))
    except SyntaxError, tokenize.TokenError:  # the code is part of another text, as in a doctest
        pass
    return frozenset(excused)


def _marked_lines(source: str) -> Iterator[int]:
    """As in `durable check`, a comment covers the logical line that it is on or above."""
    first_line, is_marked = 1, False
    for token in tokenize.generate_tokens(io.StringIO(source).readline):
        if token.type == tokenize.COMMENT and (comment := _COMMENT.search(token.string)):
            is_marked |= comment[1] is None or "DUR102" in comment[1].upper()
        elif token.type == tokenize.NEWLINE:
            next_line = token.start[0] + 1
            if is_marked:
                yield from range(first_line, next_line)
            first_line, is_marked = next_line, False


def _guarded_statements(tree: ast.AST) -> Iterator[ast.stmt]:
    """Yields what a worker skips on a replay. In a crash test, `is_repeat` stays false."""
    for block in _blocks(tree):
        for position, statement in enumerate(block, 1):
            if not isinstance(statement, ast.If):
                continue
            if _is_on_repeat(statement.test, value=False):
                yield from statement.body
            elif _is_on_repeat(statement.test, value=True):
                yield from statement.orelse
                if isinstance(statement.body[-1], ast.Return | ast.Continue | ast.Raise):
                    yield from block[position:]


def _blocks(tree: ast.AST) -> Iterator[list[ast.stmt]]:
    for node in ast.walk(tree):
        if not isinstance(node, ast.expr):
            yield from (getattr(node, name, []) for name in ("body", "orelse", "finalbody"))


def _is_on_repeat(test: ast.expr, *, value: bool) -> bool:
    """Returns whether a condition surely has that value when `is_repeat` is true."""
    match test:
        case ast.Call(func=ast.Name(id="is_repeat") | ast.Attribute(attr="is_repeat")):
            return value
        case ast.UnaryOp(op=ast.Not()):
            return _is_on_repeat(test.operand, value=not value)
        case ast.BoolOp() if isinstance(test.op, ast.Or) == value:
            return any(_is_on_repeat(one, value=value) for one in test.values)
        case _:
            return False
