"""The reader of bytecode agrees with the syntax tree, on this version of Python."""

import ast
import asyncio.base_events
import asyncio.tasks
import contextlib
import dis
import inspect
from types import CodeType

import pytest

from durable_core._kernel.loop.bytecode import Block, blocks_of

SCOPES = (ast.FunctionDef, ast.AsyncFunctionDef, ast.Lambda, ast.ClassDef)
WITH_HIDDEN_CALLS = (ast.ClassDef, ast.With, ast.AsyncWith)  # which end where their bodies do
COMPREHENSIONS = (ast.ListComp, ast.SetComp, ast.DictComp, ast.GeneratorExp)


def blocks_in_source(node, block=Block.WITH):
    """Yields the end of each call, with the best block around it in its own function."""
    if isinstance(node, COMPREHENSIONS):  # some versions give them code of their own
        return
    if isinstance(node, SCOPES):
        block = Block.WITH
    if isinstance(node, ast.ExceptHandler):
        block = max(block, Block.EXCEPT)
    if isinstance(node, ast.Call):
        yield (node.end_lineno, node.end_col_offset), block
    for child in ast.iter_child_nodes(node):
        is_final = child in getattr(node, "finalbody", ())
        yield from blocks_in_source(child, Block.FINALLY if is_final else block)


def blocks_in_code(code):
    for instruction in dis.get_instructions(code):
        if instruction.opname in ("CALL", "CALL_KW", "CALL_FUNCTION_EX"):
            end = instruction.positions.end_lineno, instruction.positions.end_col_offset
            yield end, blocks_of(code).written_in(instruction.offset)
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from blocks_in_code(constant)


@pytest.mark.parametrize("module", [asyncio.tasks, asyncio.base_events, contextlib])
def test_each_call_is_found_in_the_block_in_which_it_is_written(module):
    source = inspect.getsource(module)
    tree = ast.parse(source)
    written = dict(blocks_in_source(tree))
    for node in ast.walk(tree):
        if isinstance(node, WITH_HIDDEN_CALLS):
            written.pop((node.end_lineno, node.end_col_offset), None)
    found = [one for one in blocks_in_code(compile(source, "source", "exec")) if one[0] in written]
    assert found == [(end, written[end]) for end, _ in found]
    assert {block for _, block in found} == set(Block)
