"""Finds the calls whose awaitables an expression holds, through variables and collections."""

import ast

from durable_console._check.program import Program, Site
from durable_console._check.scopes import Scope
from durable_console._check.syntax import receiver, start

_COLLECTIONS = ("list", "set", "tuple")
_ADDS = ("append", "add", "extend")
_COROUTINE_FUNCTIONS = ("asyncio.wait_for", "asyncio.sleep", "asyncio.to_thread")


def awaitables_in(program: Program, scope: Scope, *nodes: ast.expr) -> list[Site]:
    """Returns the calls whose results the nodes are or hold, unless those were awaited."""
    found: list[Site] = []
    left = [(scope, node) for node in nodes]
    seen = set(left)
    for owner, node in left:
        if isinstance(node, ast.Name):
            parts = _contents(owner, node)
        else:
            parts = [(owner, part) for part in _parts(program, owner, node)]
        if isinstance(node, ast.Call) and not parts:
            found.append(Site(owner, node))
        left += [part for part in parts if part not in seen]
        seen.update(parts)
    return found


def makes_coroutine(program: Program, scope: Scope, call: ast.Call) -> bool:
    """Returns whether a call or a `map` surely gives a coroutine, other than a method of `Run`."""
    is_map = program.name(scope, call.func) == "map" and call.args
    maker = call.args[0] if is_map else call.func
    if function := program.function(scope, maker):
        return isinstance(function.node, ast.AsyncFunctionDef)
    return program.name(scope, maker) in _COROUTINE_FUNCTIONS


def _parts(program: Program, scope: Scope, node: ast.expr) -> list[ast.expr]:
    match node:
        case ast.List(elts=parts) | ast.Tuple(elts=parts) | ast.Set(elts=parts):
            return parts
        case ast.Dict(values=parts):
            return parts
        case ast.ListComp(elt=part) | ast.SetComp(elt=part) | ast.GeneratorExp(elt=part):
            return [part]
        case ast.Starred(value=part) | ast.DictComp(value=ast.expr() as part):
            return [part]
        case ast.BinOp(left=left, op=ast.Add(), right=right):
            return [left, right]
        case ast.Call() if program.name(scope, node.func) in _COLLECTIONS:
            return node.args
        case ast.Call(args=[]) if mapping := receiver(node, "values"):
            return [mapping]
        case _:
            return []


def _contents(scope: Scope, variable: ast.Name) -> list[tuple[Scope, ast.expr]]:
    """Returns what a variable is given, and what is added to it before this use."""
    contents: list[tuple[Scope, ast.expr]] = []
    for owner, binding in scope.origins(variable):
        match owner.parents.get(binding):
            case ast.Assign(value=value) | ast.AnnAssign(value=ast.expr() as value):
                contents.append((owner, value))
            case ast.AugAssign(value=value) | ast.For(iter=value) | ast.comprehension(iter=value):
                contents.append((owner, value))
            case _:
                pass
        for reader, read in owner.reads(binding):
            call = reader.parents.get(reader.parents[read])
            is_earlier = reader is scope and start(read) < start(variable)
            if is_earlier and isinstance(call, ast.Call) and receiver(call, *_ADDS) is read:
                contents += [(reader, added) for added in call.args]
    return contents
