"""Finds the functions that the sources give to a worker of core, or to one of flow."""

import ast
from collections.abc import Iterator
from dataclasses import dataclass, field

from durable_console._check.calls import Calls
from durable_console._check.scopes import Scope
from durable_console._check.sources import Sources

_RUNNERS = ("serve", "resume", "Worker().run", "Worker().running", "Worker().settle")
_OF_CORE = {f"durable_core.{runner}" for runner in _RUNNERS}
_OF_FLOW = {f"durable.{runner}" for runner in (*_RUNNERS, "workflow", "workflow()")}
_LAST_WORDS = {"workflow", *(runner.rpartition(".")[2] for runner in _RUNNERS)}


@dataclass(frozen=True)
class Served:
    """The workflow functions that are passed to each engine. Core's are all `async def`."""

    by_core: set[Scope] = field(default_factory=set[Scope])
    by_flow: set[Scope] = field(default_factory=set[Scope])


def served_functions(calls: Calls, sources: Sources, modules: list[Scope]) -> Served:
    """Reads the calls of `serve`, `resume`, `workflow` and of a `Worker` in some modules."""
    served = Served()
    for module in modules:
        with sources.analysing(module):
            for scope, call in _likely_calls(module):
                runner = calls.name(scope, call.func)
                if runner in _OF_FLOW:
                    served.by_flow.update(_functions_given(calls, scope, call))
                elif runner in _OF_CORE:
                    given = _functions_given(calls, scope, call)
                    served.by_core.update(filter(_may_be_workflow, given))
    return served


def _may_be_workflow(function: Scope) -> bool:
    return isinstance(function.node, ast.AsyncFunctionDef) and bool(function.parameters)


def _likely_calls(module: Scope) -> Iterator[tuple[Scope, ast.Call]]:
    """Yields the calls whose last name is `serve`, `workflow` or the like.

    Resolving every call instead would parse everything that the module imports.
    """
    scopes = [module, *module.functions()]
    imports = (node for scope in scopes for node in scope.nodes if isinstance(node, ast.alias))
    words = _LAST_WORDS | {one.asname for one in imports if one.name in _LAST_WORDS}
    for scope in scopes:
        for call in scope.calls:
            match call.func.func if isinstance(call.func, ast.Call) else call.func:
                case ast.Name(id=word) | ast.Attribute(attr=word) if word in words:
                    yield scope, call
                case _:
                    pass


def _functions_given(calls: Calls, caller: Scope, call: ast.Call) -> Iterator[Scope]:
    """Yields the functions among the arguments, also in a list or a dict that a variable holds."""
    bodies = [one.value for one in call.keywords if one.arg == "body"]
    left = [(caller, argument) for argument in (*call.args, *bodies)]
    for scope, node in left:
        if function := calls.function(scope, node):
            yield function
            continue
        owner, written = calls.written(scope, node)
        parts = [(owner, part) for part in _parts(calls, owner, written)]
        left += [part for part in parts if part not in left]


def _parts(calls: Calls, scope: Scope, node: ast.expr) -> list[ast.expr]:
    """Returns the expressions that may be the functions of a collection or of a wrapper."""
    match node:
        case ast.List(elts=parts) | ast.Tuple(elts=parts) | ast.Dict(values=parts):
            return parts
        case ast.Starred(value=part) | ast.Lambda(body=ast.Call(func=part)):
            return [part]
        case ast.Call() if calls.name(scope, node.func) == "functools.partial":
            return node.args[:1]
        case ast.Call() if calls.name(scope, node.func) == "dict":
            return [one.value for one in node.keywords]
        case _:
            return []
