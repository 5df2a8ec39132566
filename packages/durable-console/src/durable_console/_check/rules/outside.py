"""The rule for what a workflow function cannot await, because it has an event loop of its own."""

import ast
import re
from collections.abc import Iterator

from durable_console._check.program import Mistake, Program
from durable_console._check.rules.handlers import assigned
from durable_console._check.scopes import Scope
from durable_console._check.syntax import text_of

# DUR102 has the clients of HTTP, SQL and the like.
_CONNECTING = re.compile(
    r"""asyncio\.(open_(unix_)?connection|start_(unix_)?server)
    | durable\.(start|signal|send|cancel|result|status|revive)
    | (redis|valkey)\.asyncio\.[\w.]+\(\)\.\w+ | asyncpg\.create_pool(\(\)\.\w+)?
    | websockets[\w.]*\.connect | aiosqlite\.connect""",
    re.VERBOSE,
)
_SHARED = re.compile(r"asyncio\.(Lock|(Bounded)?Semaphore)\(\)")


def outside_wait(program: Program, scope: Scope) -> Iterator[Mistake]:
    """An awaited connection or store, or a global lock, outside a step."""
    if scope not in program.holders:
        return
    for node in scope.nodes:
        for awaited in _awaited_by(node):
            if isinstance(awaited, ast.Call) and _connects(program, scope, awaited):
                what = f"a workflow function cannot await `{text_of(awaited.func)}()`"
                yield Mistake(scope, awaited, f"{what}: move the call into a step")
            elif _is_global_lock(program, scope, awaited):
                what = f"the workflow fails if it has to wait for `{text_of(awaited)}`"
                remedy = "take it inside the step's function, or give the step `limit=`"
                yield Mistake(scope, awaited, f"{what}, which others share: {remedy}")


def _awaited_by(node: ast.AST) -> list[ast.expr]:
    if isinstance(node, ast.AsyncWith):
        return [item.context_expr for item in node.items]
    return [node.value] if isinstance(node, ast.Await) else []


def _connects(program: Program, scope: Scope, call: ast.Call) -> bool:
    return bool(_CONNECTING.fullmatch(program.name(scope, call.func)))


def _is_global_lock(program: Program, scope: Scope, node: ast.expr) -> bool:
    owner, value = assigned(scope, node)
    is_global = value is not node and isinstance(owner.node, ast.Module)
    return is_global and bool(_SHARED.fullmatch(program.name(scope, node)))
