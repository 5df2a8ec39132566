"""Follows a task through the variables of its function, and says what becomes of it."""

import ast
from enum import Enum, auto

from durable_console._check.program import Program
from durable_console._check.scopes import Scope
from durable_console._check.syntax import field_of, option, receiver, variable_name, walk

CREATORS = ("asyncio.create_task", "asyncio.ensure_future")
_COLLECTIONS = ("list", "set", "frozenset", "tuple", "sorted", "reversed", "enumerate", "zip")
# Values of `return_when` that wait for all tasks, unless one fails.
_UNTIL_ALL = ("ALL_COMPLETED", "FIRST_EXCEPTION")
_ADDS = ("append", "add", "extend", "update", "insert")
_LOOKS = ("done", "result", "exception", "cancelled", "get_name", "set_name", "remove", "discard")


class Use(Enum):
    """What a function does with a task at one place."""

    AWAIT = auto()  # waits until the task has ended
    RACE = auto()  # waits for the task, but may continue before it has ended
    CANCEL = auto()
    LOOK = auto()
    ESCAPE = auto()  # passes the task to other code, which may do anything with it


def uses_of(program: Program, scope: Scope, creation: ast.Call) -> dict[ast.AST, Use]:
    """Returns the uses of a task, by their nodes. The order of the statements does not count."""
    uses: dict[ast.AST, Use] = {}
    left: list[ast.AST] = [creation]
    names: set[str] = set()
    for value in left:
        node, use, targets = _follow(program, scope, value)
        uses[node] = use
        for name in {variable_name(one) for one in walk(*targets) if _is_variable(one)} - names:
            names.add(name)
            left += _reads(scope, name)
            if _is_shared(scope, name):
                uses[targets[0]] = Use.ESCAPE
    return uses


def _is_variable(node: ast.AST) -> bool:
    return isinstance(node, ast.Name)


def _reads(scope: Scope, name: str) -> list[ast.AST]:
    variables = (node for node in scope.nodes if isinstance(node, ast.Name))
    return [node for node in variables if node.id == name and isinstance(node.ctx, ast.Load)]


def _is_shared(scope: Scope, name: str) -> bool:
    """Returns whether another function can get at a variable's value."""
    is_own = name in scope.bindings and all(one.arg != name for one in scope.parameters)
    declared = (one for one in scope.nodes if isinstance(one, ast.Global | ast.Nonlocal))
    lambdas = (one for one in scope.nodes if isinstance(one, ast.Lambda))
    inside = (node for inner in (*scope.inner, *lambdas) for node in ast.walk(inner))
    is_read_inside = any(variable_name(node) == name for node in inside)
    return not is_own or is_read_inside or any(name in one.names for one in declared)


def _follow(program: Program, scope: Scope, value: ast.AST) -> tuple[ast.AST, Use, list[ast.AST]]:
    """Returns the use of a value that is or holds a task, and the variables that get it."""
    for node, child in scope.around(value):
        match node:
            case ast.Await():
                return node, Use.AWAIT, []
            case ast.Call() if child is node.func:
                if receiver(node, "cancel"):
                    return node, Use.CANCEL, []
                if receiver(node, "done") and _is_loop_condition(scope, node):
                    return node, Use.AWAIT, []
                if receiver(node, *_LOOKS, *_ADDS):
                    return node, Use.LOOK, []
                if not receiver(node, "values", "items", "keys", "pop", "copy"):
                    return node, Use.ESCAPE, []
            case ast.Call() if (collection := receiver(node, *_ADDS)) is not None:
                return node, Use.LOOK, [collection]
            case ast.Call() if program.name(scope, node.func) not in (*_COLLECTIONS, "next"):
                return _passed_to(program, scope, node)
            case ast.Assign(targets=targets):
                return node, Use.LOOK, list(targets)
            case ast.Subscript(value=collection, ctx=ast.Store()):
                return node, Use.LOOK, [collection]
            case ast.NamedExpr(target=target):
                is_awaited = isinstance(scope.parents[node], ast.Await)
                return node, Use.AWAIT if is_awaited else Use.LOOK, [target]
            case ast.AnnAssign() | ast.AugAssign() | ast.For() | ast.comprehension():
                is_given = field_of(node, child) in ("value", "iter")
                return node, Use.LOOK, [node.target] if is_given else []
            case ast.Return() | ast.Yield() | ast.Match():
                return node, Use.ESCAPE, []
            case ast.Compare() | ast.stmt():
                return node, Use.LOOK, []
            # A literal collection, an item of one, or a conversion: the enclosing node decides.
            case _:
                pass
    return value, Use.ESCAPE, []


def _passed_to(
    program: Program, scope: Scope, call: ast.Call
) -> tuple[ast.AST, Use, list[ast.AST]]:
    match program.name(scope, call.func):
        case "asyncio.wait" if _may_end_early(scope, call):
            return call, Use.RACE, _pending_of(scope, call)
        case "asyncio.wait":
            return call, Use.AWAIT, _pending_of(scope, call)
        case "asyncio.gather" | "asyncio.wait_for":
            return call, Use.AWAIT, []
        case "len":
            return call, Use.LOOK, []
        case _:
            return call, Use.ESCAPE, []


def _may_end_early(scope: Scope, wait: ast.Call) -> bool:
    """Returns whether `asyncio.wait` may leave tasks running.

    In a `while` loop it is assumed to be repeated until all tasks have ended.
    """
    until = option(wait, "return_when")
    is_race = until is not None and not ast.unparse(until).endswith(_UNTIL_ALL)
    has_timeout = any(one.arg == "timeout" for one in wait.keywords)
    return (is_race or has_timeout) and not scope.is_inside(wait, ast.While)


def _pending_of(scope: Scope, wait: ast.Call) -> list[ast.AST]:
    """Returns the variable that gets the tasks which have not ended in `asyncio.wait`."""
    match scope.parents.get(scope.parents[wait]):
        case ast.Assign(targets=[ast.Tuple(elts=[_, pending])]):
            return [pending]
        case ast.Assign(targets=targets):
            return list(targets)
        case _:
            return []


def _is_loop_condition(scope: Scope, inner: ast.AST) -> bool:
    return any(
        isinstance(node, ast.While) and child is node.test for node, child in scope.around(inner)
    )
