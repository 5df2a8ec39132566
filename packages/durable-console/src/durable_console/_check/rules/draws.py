"""Finds a random choice or order of the items of `run.each` and `run.children`.

These name their calls by position, so a replay gives a record to another item. A random value
inside each item is only the argument of one step, and is harmless.
"""

import ast
import re
from collections.abc import Iterator
from typing import NamedTuple

from durable_console._check.program import Program, Site
from durable_console._check.scopes import Scope
from durable_console._check.syntax import receiver

_KEEP_ITEMS = ("list", "tuple", "enumerate", "reversed", "itertools.batched")
_DRAW = re.compile(r"(?:random|(?:random|secrets)\.SystemRandom\(\))\.(sample|shuffle|choices)")


class _Items(NamedTuple):
    """An expression from which the items of `run.each` or `run.children` come.

    `blamed` is the call to report, if the expression is inside a helper without the run.
    `is_paired` means that `zip` only adds its values to the items of another collection.
    """

    scope: Scope
    node: ast.AST
    is_sorted: bool = False
    blamed: Site | None = None
    is_paired: bool = False


def draws_for(program: Program, scope: Scope, call: ast.Call) -> Iterator[Site]:
    """Yields the calls that randomly pick or order the items of `run.each` or `run.children`."""
    if program.kind(scope, call) not in ("each", "children"):
        return
    left = [_Items(scope, node) for node in call.args[2:3]]
    seen = set(left)
    while left:
        items = left.pop()
        if isinstance(items.node, ast.Call) and _is_draw(program, items, items.node):
            yield items.blamed or Site(items.scope, items.node)
        else:
            sources = set(_sources(program, items)) - seen
            seen |= sources
            left += sources


def _is_draw(program: Program, items: _Items, call: ast.Call) -> bool:
    caller = items.blamed or items
    if "seed" in items.scope.methods_called | caller.scope.methods_called:
        return False
    method = _draw_method(program, items.scope, call)
    if method == "shuffle":
        return not items.is_sorted
    # The values of `choices` are independent of each other, unlike those of `sample`. So they are
    # harmless if `zip` only attaches one to each item.
    if method == "choices":
        return not items.is_paired
    return method == "sample"


def _draw_method(program: Program, scope: Scope, node: ast.expr) -> str | None:
    found = _DRAW.fullmatch(program.name(scope, node.func)) if isinstance(node, ast.Call) else None
    return found[1] if found else None


def _sources(program: Program, items: _Items) -> Iterator[_Items]:
    """Yields the expressions from which the collection `items` gets its items."""
    scope = items.scope
    match node := items.node:
        case ast.Name(ctx=ast.Load()):
            yield from (items._replace(scope=at, node=one) for at, one in scope.origins(node))
        case ast.arg() if not items.blamed:
            for caller, call in program.callers[scope]:
                if given := program.arguments(caller, call, scope).get(node):
                    yield items._replace(scope=caller, node=given)
        case ast.Subscript(slice=ast.Slice()):
            yield items._replace(node=node.value, is_sorted=False)
        case ast.Call(args=[first, *_]) if program.name(scope, node.func) == "sorted":
            yield items._replace(node=first, is_sorted=True)
        case ast.Call() if program.name(scope, node.func) == "zip":
            is_paired = not all(_draw_method(program, scope, one) for one in node.args)
            yield from (items._replace(node=one, is_paired=is_paired) for one in node.args)
        case ast.Call() if unsorted := receiver(node, "sort"):
            yield items._replace(node=unsorted, is_sorted=True)
        case ast.Call() if helper := program.helper(scope, node):
            # The function of a `map` returns one item, and not the collection.
            if program.name(scope, node.func) == "map":
                return
            blamed = items.blamed or (None if helper in program.holders else Site(scope, node))
            for one in helper.nodes:
                if isinstance(one, ast.Return) and one.value:
                    yield items._replace(scope=helper, node=one.value, blamed=blamed)
        case _:
            yield from (items._replace(node=part) for part in _parts(program, scope, node))


def _parts(program: Program, scope: Scope, node: ast.AST) -> list[ast.expr]:
    parts: list[ast.expr] = []
    match node:
        case ast.Name(ctx=ast.Store()):
            statement = scope.parents[node]
            if isinstance(statement, ast.Assign | ast.AnnAssign) and statement.value:
                parts = [statement.value]
        case ast.Call() if program.name(scope, node.func) in _KEEP_ITEMS:
            parts = node.args
        case ast.ListComp() | ast.GeneratorExp():
            parts = [one.iter for one in node.generators]
        case ast.List() | ast.Tuple():
            parts = [one.value for one in node.elts if isinstance(one, ast.Starred)]
        case ast.BinOp(op=ast.Add()):
            parts = [node.left, node.right]
        case ast.IfExp():
            parts = [node.body, node.orelse]
        case ast.Await():
            parts = [node.value]
        case _:
            pass
    return parts
