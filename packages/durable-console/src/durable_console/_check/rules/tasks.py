"""Rules for a child or a task that goes on after the workflow has stopped waiting for it."""

import ast
from collections.abc import Iterator
from itertools import combinations

from durable_console._check.calls import CHILDREN
from durable_console._check.program import Mistake, Program, Search
from durable_console._check.rules.cleanups import WORK, is_timeout
from durable_console._check.rules.handlers import (
    CANCELLED,
    caught_by,
    classes,
    is_passed_to,
    is_saga,
    is_shielded,
)
from durable_console._check.rules.task_uses import CREATORS, Use, uses_of
from durable_console._check.scopes import Scope
from durable_console._check.syntax import LOOPS, TRIES, calls_in, contains, receiver, start

_GROUP = "asyncio.TaskGroup()"
_STOP_ALL_BRANCHES = {CANCELLED, "TimeoutError", "asyncio.TimeoutError"}


def _is_undeclared_child(program: Program, scope: Scope, call: ast.Call) -> bool:
    may_declare = any(one.arg in ("cancellable", None) for one in call.keywords)
    return program.kind(scope, call) in CHILDREN and not may_declare


def _passes_cancellation_on(program: Program, scope: Scope, call: ast.Call) -> bool:
    """Returns whether cancelling the task of a function cancels a call of that function."""
    in_saga = any(is_saga(program, scope, node) for node, _ in scope.around(call))
    has_own_task = any(is_passed_to(program, scope, call, creator) for creator in CREATORS)
    return not (in_saga or has_own_task or is_shielded(program, scope, call))


_UNDECLARED_CHILD = Search(_is_undeclared_child, through=_passes_cancellation_on)


def abandoned_child(program: Program, scope: Scope) -> Iterator[Mistake]:
    """Reports a child without `cancellable=` whose call is cancelled before further steps."""
    for call in scope.calls if scope in program.holders else ():
        child = program.find(_UNDECLARED_CHILD, scope, call)
        if child is None or is_shielded(program, scope, call):
            continue
        stops = _stops_of(program, scope, call)
        if any(_has_work_after(program, scope, stop, call) for stop in stops):
            yield Mistake(
                scope,
                call,
                f"this child{child.place_from(call)} goes on when its call is cancelled, so the "
                "workflow is held at its next step: give it `cancellable=True` or `False`",
            )


def _stops_of(program: Program, scope: Scope, inner: ast.AST) -> Iterator[ast.AST]:
    """Yields the timeouts, groups and calls of `cancel` that may cancel what a node awaits."""
    for node, _ in scope.around(inner):
        if is_saga(program, scope, node):  # a saga stops its children itself
            return
        if is_timeout(program, scope, node) and not _ends_saga(program, scope, node):
            yield node
        if _is_survived_group(program, scope, node):
            yield node
        if not isinstance(node, ast.Call):
            continue
        name = program.name(scope, node.func)
        if name == "asyncio.shield":
            return
        if name == "asyncio.wait_for" or _is_race_helper(program, scope, node):
            yield from () if _ends_saga(program, scope, node) else (node,)
        if name in (*CREATORS, f"{_GROUP}.create_task"):
            yield from _stops_of_task(program, scope, node)
        if name in CREATORS:  # a task is not cancelled by the blocks around its creation
            return


def _stops_of_task(program: Program, scope: Scope, creation: ast.Call) -> Iterator[ast.AST]:
    uses = sorted(uses_of(program, scope, creation).items(), key=lambda use: start(use[0]))
    for node, use in uses:
        if use is Use.CANCEL and not _is_on_way_out(scope, node):
            yield node
        elif use is Use.AWAIT:  # a later `cancel` finds a task that has ended
            if isinstance(node, ast.Await):
                yield from _stops_of(program, scope, node)
            elif isinstance(node, ast.Call) and program.name(scope, node.func) != "asyncio.wait":
                yield from _stops_of(program, scope, node.func)
            return


def _is_on_way_out(scope: Scope, inner: ast.AST) -> bool:
    handlers = (node for node, _ in scope.around(inner) if isinstance(node, ast.ExceptHandler))
    return any(isinstance(handler.body[-1], ast.Raise) for handler in handlers)


def _is_race_helper(program: Program, scope: Scope, call: ast.Call) -> bool:
    helper = program.helper(scope, call)
    return helper is not None and helper.methods_called >= {"wait", "cancel"}


def _ends_saga(program: Program, scope: Scope, inner: ast.AST) -> bool:
    """Returns whether an exception from a node goes on to a saga, which stops the child."""
    for node, child in scope.around(inner):
        if is_saga(program, scope, node):
            return True
        if _goes_on_after(program, scope, node, child):
            return False
    return False


def _is_survived_group(program: Program, scope: Scope, group: ast.AST) -> bool:
    """Returns whether a node is a `TaskGroup` of several branches, whose failure is handled."""
    if not isinstance(group, ast.AsyncWith) or _ends_saga(program, scope, group):
        return False
    if all(program.name(scope, item.context_expr) != _GROUP for item in group.items):
        return False
    tasks = [call for call in calls_in(*group.body) if receiver(call, "create_task")]
    has_one_branch = len(tasks) == 1 == len(group.body) and not isinstance(group.body[0], LOOPS)
    if has_one_branch and not scope.is_inside(tasks[0], ast.ListComp):
        return False
    return any(_goes_on_after(program, scope, *pair) for pair in scope.around(group))


def _goes_on_after(program: Program, scope: Scope, node: ast.AST, child: ast.AST) -> bool:
    """Returns whether a statement swallows an exception from `child`, or runs steps after one."""
    if _calls_of_suppress(program, scope, node):
        return True
    if not isinstance(node, TRIES) or child not in node.body:
        return False
    handlers = [one for one in node.handlers if caught_by(program, scope, one) != {CANCELLED}]
    has_work = any(program.find(WORK, scope, one) for one in calls_in(*handlers, *node.finalbody))
    return has_work or any(not isinstance(one.body[-1], ast.Raise) for one in handlers)


def _calls_of_suppress(program: Program, scope: Scope, node: ast.AST) -> list[ast.Call]:
    items = node.items if isinstance(node, ast.With) else []
    calls = (item.context_expr for item in items if isinstance(item.context_expr, ast.Call))
    return [call for call in calls if program.name(scope, call.func) == "contextlib.suppress"]


def _has_work_after(program: Program, scope: Scope, stop: ast.AST, child: ast.Call) -> bool:
    """Returns whether a step or another child may follow a node, also in a function's caller."""
    left, seen = [(scope, stop)], {scope}
    for function, node in left:
        if (following := _next_work(program, function, node)) is not None:
            return not _is_same_child(program, function, following, child)
        if scope.is_inside(child, LOOPS) and function is scope:
            return True
        callers = [site for site in program.callers[function] if site.scope not in seen]
        seen.update(site.scope for site in callers)
        left += callers
    return False


def _next_work(program: Program, scope: Scope, node: ast.AST) -> ast.Call | None:
    inside = set(calls_in(node))
    later = (call for call in scope.calls if start(call) > start(node) and call not in inside)
    reachable = (call for call in later if not scope.are_alternatives(node, call))
    return next((call for call in reachable if program.find(WORK, scope, call)), None)


def _is_same_child(program: Program, scope: Scope, call: ast.Call, child: ast.Call) -> bool:
    """Returns whether a call waits for a child again."""
    return ast.dump(call) == ast.dump(child) and bool(program.find(_UNDECLARED_CHILD, scope, call))


def left_task(program: Program, scope: Scope) -> Iterator[Mistake]:
    """Reports a task with steps or children that is neither awaited nor cancelled."""
    for call in scope.calls if scope in program.holders and _may_return(scope) else ():
        if _leaves_branch_running(program, scope, call):
            yield Mistake(
                scope,
                call,
                "the other branches go on after a failure of this `gather`, so the workflow is "
                "held if one comes to a step after the return: use a `TaskGroup`",
            )
        if program.name(scope, call.func) not in CREATORS or not call.args:
            continue
        work = call.args[0]
        if not isinstance(work, ast.Call) or not program.find(WORK, scope, work):
            continue
        uses = set(uses_of(program, scope, call).values())
        is_single_call = program.kind(scope, work) in ("step", "transact", "child")
        has_begun_all = is_single_call and Use.RACE in uses
        if uses <= {Use.LOOK, Use.RACE} and not has_begun_all:
            yield Mistake(
                scope,
                call,
                "nothing awaits or cancels this task, so the workflow is held if the task comes "
                "to a step after the return: await it, or cancel it",
            )


def _leaves_branch_running(program: Program, scope: Scope, call: ast.Call) -> bool:
    """Returns whether a `gather` has a branch of several steps, and its failure is swallowed."""
    if program.name(scope, call.func) != "asyncio.gather":
        return False
    if any(ast.unparse(option.value) != "False" for option in call.keywords):
        return False
    has_siblings = len(call.args) > 1 or any(isinstance(one, ast.Starred) for one in call.args)
    if not has_siblings or not _is_failure_swallowed(program, scope, call):
        return False
    helpers = filter(None, (program.helper(scope, inner) for inner in calls_in(*call.args)))
    return any(_has_several_steps(program, helper) for helper in helpers)


def _is_failure_swallowed(program: Program, scope: Scope, inner: ast.AST) -> bool:
    """Returns whether the function catches a node's failure, before its branches are stopped."""
    for node, child in scope.around(inner):
        if is_saga(program, scope, node):
            return False
        if _suppresses(program, scope, node):
            return True
        handlers = node.handlers if isinstance(node, TRIES) and child in node.body else []
        if any(receiver(call, "cancel") for call in calls_in(*handlers)):
            return False
        if any(_swallows_failure(program, scope, handler) for handler in handlers):
            return True
    return False


def _swallows_failure(program: Program, scope: Scope, handler: ast.ExceptHandler) -> bool:
    may_raise = contains(ast.Raise, handler.body[-1])
    return not may_raise and not caught_by(program, scope, handler) <= _STOP_ALL_BRANCHES


def _suppresses(program: Program, scope: Scope, node: ast.AST) -> bool:
    """Returns whether a node is a `with suppress(...)` for more than a timeout."""
    return any(
        not classes(program, scope, error) <= _STOP_ALL_BRANCHES
        for call in _calls_of_suppress(program, scope, node)
        for error in call.args
    )


def _has_several_steps(program: Program, function: Scope) -> bool:
    work = [call for call in function.calls if program.find(WORK, function, call)]
    in_a_row = any(not function.are_alternatives(*pair) for pair in combinations(work, 2))
    return in_a_row or any(function.is_inside(call, LOOPS) for call in work)


def _may_return(scope: Scope) -> bool:
    """Returns `False` for a function that ends with an endless loop."""
    match scope.node.body[-1]:
        case ast.While(test=ast.Constant(value=True)):
            return any(isinstance(node, ast.Return | ast.Break) for node in scope.nodes)
        case _:
            return True
