"""Questions about `try` statements, shared by the rules on failures and cancellations."""

import ast
from collections.abc import Iterator

from durable_console._check.calls import SAGA
from durable_console._check.program import DURABLE_CALL, Program
from durable_console._check.scopes import Scope
from durable_console._check.syntax import (
    FUNCTIONS,
    TRIES,
    field_of,
    start,
)
from durable_console._check.values import Value

CANCELLED = "durable.Cancelled"
STEP_FAILED = "durable.StepFailed"
CATCH_CANCELLED: set[Value] = {"BaseException", CANCELLED}
CATCH_STEP_FAILED: set[Value] = {"BaseException", "Exception", "durable.DurableError", STEP_FAILED}


def durable_tries(program: Program, scope: Scope) -> Iterator[ast.Try | ast.TryStar]:
    """Yields the `try` statements around durable calls, or around a `gather` of earlier ones."""
    if scope not in program.holders:
        return
    for node, calls in scope.tries.items():
        gathers = any(program.name(scope, call.func) == "asyncio.gather" for call in calls)
        if gathers or any(program.find(DURABLE_CALL, scope, call) for call in calls):
            yield node


def caught_by(program: Program, scope: Scope, *handlers: ast.ExceptHandler) -> set[Value]:
    """Returns the classes that some handlers name, with `None` for an unknown one."""
    found: set[Value] = set()
    for handler in handlers:
        found |= classes(program, scope, handler.type) if handler.type else {"BaseException"}
    return found


def assigned(scope: Scope, node: ast.expr) -> tuple[Scope, ast.expr]:
    """Returns the expression that a variable holds and its scope, or else the node itself."""
    if origin := next(scope.origins(node), None):
        owner, binding = origin
        statement = owner.parents.get(binding)
        if isinstance(statement, ast.Assign | ast.AnnAssign) and statement.value:
            return owner, statement.value
    return scope, node


def classes(program: Program, scope: Scope, node: ast.expr) -> set[Value]:
    """Returns the classes of a tuple or a union, which a variable may hold, or the one class."""
    scope, node = assigned(scope, node)
    if isinstance(node, ast.BinOp):
        return classes(program, scope, node.left) | classes(program, scope, node.right)
    members = node.elts if isinstance(node, ast.Tuple) else [node]
    values = (program.of(scope, one) for one in members)
    # A name with "(" is an instance, such as a parameter of type `tuple`, which may hold any class.
    return {None if isinstance(one, str) and "(" in one else one for one in values}


def is_in_cleanup(scope: Scope, inner: ast.AST) -> bool:
    """Returns whether a node is in `finally`, in `except` or in `__aexit__`."""
    if isinstance(scope.node, FUNCTIONS) and scope.node.name == "__aexit__":
        return True
    return any(
        isinstance(node, TRIES) and field_of(node, child) in ("finalbody", "handlers")
        for node, child in scope.around(inner)
    )


def is_passed_to(program: Program, scope: Scope, inner: ast.AST, function: str) -> bool:
    """Returns whether a node is within the arguments of a library's function."""
    takers = (node for node, _ in scope.around(inner) if isinstance(node, ast.Call))
    return any(program.name(scope, taker.func) == function for taker in takers)


def is_shielded(program: Program, scope: Scope, call: ast.Call) -> bool:
    """Returns whether a call may go to `asyncio.shield`, or a `saga.finish` protects it."""
    if is_passed_to(program, scope, call, "asyncio.shield") or is_below_finish(
        program, scope, call
    ):
        return True
    return "shield" in scope.methods_called and not scope.is_inside(call, ast.Await)


def is_saga(program: Program, scope: Scope, node: ast.AST) -> bool:
    """Returns whether a node is the `with` of a saga."""
    if not isinstance(node, ast.With | ast.AsyncWith):
        return False
    return program.name(scope, node.items[0].context_expr) == SAGA


def is_below_finish(program: Program, scope: Scope, inner: ast.AST) -> bool:
    """Returns whether a node comes after a statement with `saga.finish`, in the same block."""
    if not any(method in scope.methods_called for method in ("finish", "finish_on")):
        return False
    around = dict(scope.around(inner))

    def precedes(finish: ast.Call) -> bool:
        for node, child in scope.around(finish):
            if other := around.get(node):
                is_in_same_body = field_of(node, child) == field_of(node, other)
                return isinstance(child, ast.stmt) and is_in_same_body
            if is_saga(program, scope, node):
                break
        return False

    earlier = (call for call in scope.calls if start(call) < start(inner))
    return any(program.is_finish(scope, call) and precedes(call) for call in earlier)
