"""The rule for code that treats `Cancelled` as an ordinary result, and continues."""

import ast
from collections.abc import Iterator

from durable_console._check.program import Mistake, Program, Search
from durable_console._check.rules.handlers import (
    CANCELLED,
    CATCH_CANCELLED,
    CATCH_STEP_FAILED,
    caught_by,
    classes,
    durable_tries,
    is_in_cleanup,
    is_shielded,
)
from durable_console._check.scopes import Scope
from durable_console._check.syntax import (
    calls_in,
    contains,
    is_literal,
    lacks,
    option,
    receiver,
    start,
    variable_name,
)
from durable_console._check.values import Value

_HARM = "so a cancelled workflow fails"
_TASK_CANCEL = Search(lambda _program, _scope, call: receiver(call, "cancel"))


def swallowed_cancellation(program: Program, scope: Scope) -> Iterator[Mistake]:
    """Reports code that swallows `Cancelled`.

    That is `gather(return_exceptions=True)`, `task.exception()`, or a bare `except`.
    """
    if program.is_always_under(_is_protected, scope):
        return
    for call in scope.calls:
        if _gathers_exceptions(program, scope, call):
            remedy = "drop `return_exceptions`, and catch `StepFailed` in each branch"
            text = f"`gather` returns `Cancelled`, {_HARM}: {remedy}"
        elif _takes_exception(program, scope, call):
            remedy = "call `result()`, and catch `StepFailed`"
            text = f"`exception()` returns `Cancelled`, {_HARM}: {remedy}"
        else:
            continue
        if not _is_protected(program, scope, call) and not _raises_outcome(program, scope, call):
            yield Mistake(scope, call, text)
    for node in durable_tries(program, scope):
        catching = (
            one
            for one in node.handlers
            if caught_by(program, scope, one) & {*CATCH_CANCELLED, None}
        )
        handler = next(catching, None)
        if not handler or "BaseException" not in caught_by(program, scope, handler):
            continue
        if _passes_on(program, scope, handler) or is_in_cleanup(scope, node):
            continue
        if not handler.name or not _raises_outcome(program, scope, handler):
            text = "this catches `Cancelled`, so a cancelled workflow goes on: catch `Exception`"
            yield Mistake(scope, handler, text)


def _passes_on(program: Program, scope: Scope, handler: ast.ExceptHandler) -> bool:
    """Returns whether a handler raises, also through a helper or a future."""
    calls = calls_in(handler)
    helpers = filter(None, (program.helper(scope, call) for call in calls))
    raises = contains(ast.Raise, handler, *(helper.node.body[-1] for helper in helpers))
    return raises or any(receiver(call, "set_exception") for call in calls)


def _is_protected(program: Program, scope: Scope, call: ast.Call) -> bool:
    return is_in_cleanup(scope, call) or is_shielded(program, scope, call)


def _gathers_exceptions(program: Program, scope: Scope, call: ast.Call) -> bool:
    if program.name(scope, call.func) != "asyncio.gather":
        return False
    # Core's engine has no cancellation, and refuses the branches that the rule recommends.
    if program.serves_only_core(scope):
        return False
    if not is_literal(option(call, "return_exceptions"), bool):
        return False
    if not _is_dropped(scope, call):
        return True
    if any(_takes_result(program, scope, one) for one in scope.nodes if start(one) > start(call)):
        return False
    # A `gather` whose results are dropped is fine if it waits for tasks that the function has
    # cancelled.
    earlier = (one for one in scope.calls if start(one) < start(call))
    return not any(program.find(_TASK_CANCEL, scope, one) for one in earlier)


def _is_dropped(scope: Scope, call: ast.Call) -> bool:
    statement = next(node for node, _ in scope.around(call) if isinstance(node, ast.stmt))
    if isinstance(statement, ast.Assign):
        return variable_name(statement.targets[0]) == "_"
    return isinstance(statement, ast.Expr)


def _takes_result(program: Program, scope: Scope, node: ast.AST) -> bool:
    """Returns whether a node raises the exception of a task that exists already."""
    if isinstance(node, ast.Await):
        return bool(variable_name(node.value))
    if isinstance(node, ast.Call) and program.name(scope, node.func) == "asyncio.gather":
        return lacks(node, "return_exceptions") and not calls_in(*node.args)
    return bool(receiver(node, "result"))


def _takes_exception(program: Program, scope: Scope, call: ast.Call) -> bool:
    """Returns whether a call is `task.exception()`, and no `result()` surely follows."""
    if not receiver(call, "exception") or call.args or call.keywords:
        return False
    is_of_no_task = program.name(scope, call.func) == "sys.exception" or program.helper(scope, call)
    if is_of_no_task or scope.is_inside(call, ast.Raise):
        return False
    later = [node for node in scope.nodes if start(node) > start(call)]
    # After `isinstance(task.exception(), ...)`, `Cancelled` takes the same branch as a success.
    if _is_isinstance(scope.parents[call]):
        return not any(_takes_result(program, scope, node) for node in later)
    for node in later:
        if _takes_result(program, scope, node):
            return scope.is_inside(node, (ast.If, ast.IfExp, ast.BoolOp))
        may_return = isinstance(node, ast.Return) and scope.is_inside(node, ast.If)
        if may_return or isinstance(node, ast.Continue | ast.Break):
            break
    return True


def _is_isinstance(node: ast.AST) -> bool:
    return isinstance(node, ast.Call) and variable_name(node.func) == "isinstance"


def _raises_the_rest(scope: Scope, node: ast.Raise) -> bool:
    """Returns whether the nearest `if isinstance(...)` has a `raise` in its `else`."""
    for ancestor, child in scope.around(node):
        if isinstance(ancestor, ast.If) and _is_isinstance(ancestor.test):
            return child in ancestor.orelse
    return False


def _raises_outcome(program: Program, scope: Scope, source: ast.AST) -> bool:
    """Returns whether later code looks for `Cancelled`, or raises a value that may be one."""
    tested: set[Value] = set()
    raises = False
    for inner, node in _later_code(program, scope, source):
        match node:
            case ast.Call(func=ast.Name(id="isinstance"), args=[_, kind]) | ast.MatchClass(kind):
                tested |= classes(program, inner, kind)
            case ast.Raise(exc=ast.Call() as made):
                is_group = program.name(inner, made.func) == "BaseExceptionGroup"
                raises |= is_group or bool(receiver(made, "exception", "pop", "with_traceback"))
            case ast.Raise(exc=ast.Name()) if _raises_the_rest(inner, node):
                return True
            case ast.Raise(exc=ast.expr() as raised):
                _, binding = next(inner.origins(raised), (inner, None))
                raises |= not isinstance(binding, ast.ExceptHandler)
            case _:
                pass
    raises_only_failures = tested & CATCH_STEP_FAILED and not tested & {"BaseException", None}
    return CANCELLED in tested or (raises and not raises_only_failures)


def _later_code(program: Program, scope: Scope, source: ast.AST) -> Iterator[tuple[Scope, ast.AST]]:
    """Yields the code that may see an outcome: in its function, its callers, and their helpers."""
    places: list[tuple[Scope, ast.AST]] = [(scope, source)]
    if any(isinstance(node, ast.Return) and node.value for node in scope.nodes):
        places += program.callers[scope]
    for function, place in places:
        later = [node for node in function.nodes if start(node) > start(place)]
        takers = [node for node, _ in function.around(place)]
        for node in later + takers:
            yield function, node
            if isinstance(node, ast.Call) and (helper := program.helper(function, node)):
                yield from ((helper, one) for one in helper.nodes)
