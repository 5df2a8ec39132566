"""Rules for tasks and children that the workflow leaves behind, or starts in no fixed order."""

import ast
from collections.abc import Iterator
from itertools import pairwise

from durable_console._check.calls import CHILDREN, WAITS
from durable_console._check.program import Mistake, Program, Search
from durable_console._check.rules.handlers import (
    WORK,
    assigned,
    is_in_cleanup,
    is_passed_to,
    is_under_timeout,
    is_work_left,
)
from durable_console._check.scopes import Scope
from durable_console._check.syntax import COMPREHENSIONS, LOOPS, receiver, variable_name

_NEW_TASK = ("asyncio.create_task", "asyncio.ensure_future")


def _is_pause(program: Program, scope: Scope, call: ast.Call) -> bool:
    is_wait = program.kind(scope, call) in (*WAITS, "until", "result_of")
    return is_wait or program.name(scope, call.func) == "asyncio.sleep"


def _is_unsaid_child(program: Program, scope: Scope, call: ast.Call) -> bool:
    says = any(one.arg in ("cancellable", None) for one in call.keywords)
    return program.kind(scope, call) in CHILDREN and not says


def _is_unshielded(program: Program, scope: Scope, call: ast.Call) -> bool:
    return not is_passed_to(program, scope, call, "asyncio.shield")


_PAUSE = Search(_is_pause)
_UNSAID_CHILD = Search(_is_unsaid_child, through=_is_unshielded)


def abandoned_child(program: Program, scope: Scope) -> Iterator[Mistake]:
    """A child without `cancellable=` whose task a timeout or a race cancels, with work left."""
    for call in scope.calls:
        child = program.find(_UNSAID_CHILD, scope, call)
        if not child or not _is_unshielded(program, scope, call):
            continue
        is_left = is_under_timeout(program, scope, call) or _is_cancelled_task(program, scope, call)
        if is_left and is_work_left(program, scope, call):
            yield Mistake(
                scope,
                call,
                f"if the wait for this child{child.place_from(call)} is cancelled, the next step "
                "fails the workflow: give the child `cancellable=True` to stop it, or "
                "`cancellable=False` to let it run on",
            )


def _task_of(program: Program, scope: Scope, call: ast.Call) -> ast.Call | None:
    """Returns the call that makes a task of a coroutine, other than in a `TaskGroup`."""
    taker = scope.parents[call]
    if isinstance(taker, ast.Call) and program.name(scope, taker.func) in _NEW_TASK:
        return taker
    return None


def _is_cancelled_task(program: Program, scope: Scope, call: ast.Call) -> bool:
    """Returns whether a call becomes a task that its function cancels, as the loser of a race."""
    task = _task_of(program, scope, call)
    if task is None:
        return False
    cancelled = {variable_name(receiver(one, "cancel")) for one in scope.calls}
    loops = (node for node in scope.nodes if isinstance(node, ast.For))
    cancels_each = any(variable_name(loop.target) in cancelled - {""} for loop in loops)
    statement = scope.parents[task]
    names = map(variable_name, statement.targets) if isinstance(statement, ast.Assign) else ()
    return cancels_each or any(name and name in cancelled for name in names)


def forgotten_task(program: Program, scope: Scope) -> Iterator[Mistake]:
    """A task that nothing awaits or cancels, in which one step follows another without a wait."""
    for call in scope.calls:
        helper = program.helper(scope, call)
        task = _task_of(program, scope, call)
        if helper and task and _is_forgotten(scope, task) and _has_steps_in_a_row(program, helper):
            yield Mistake(
                scope,
                task,
                "if this task begins a step after the workflow has returned, the workflow fails: "
                "await the task, or cancel it",
            )


def _is_forgotten(scope: Scope, task: ast.Call) -> bool:
    match scope.parents[task]:
        case ast.Expr():
            return True
        case ast.Assign(targets=[ast.Name() as target]):
            is_shared = any(isinstance(node, ast.Nonlocal | ast.Global) for node in scope.nodes)
            return not is_shared and not scope.reads(target)
        case _:
            return False


def _has_steps_in_a_row(program: Program, task: Scope) -> bool:
    """The end of the workflow cancels a wait, and lets a cleanup run."""
    calls = [
        call
        for call in task.calls
        if not is_in_cleanup(task, call)
        and (program.find(WORK, task, call) or program.find(_PAUSE, task, call))
    ]
    steps = [call for call in calls if _is_awaited_step(program, task, call)]
    for first, second in pairwise(calls):
        if first in steps and second in steps and not task.are_alternatives(first, second):
            return True
    return bool(steps) and steps == calls and task.is_inside(steps[0], LOOPS)


def _is_awaited_step(program: Program, scope: Scope, call: ast.Call) -> bool:
    is_awaited = isinstance(scope.parents[call], ast.Await)
    is_child = program.kind(scope, call) in CHILDREN  # whose wait the end cancels
    return is_awaited and not is_child and not program.find(_PAUSE, scope, call)


def as_completed(program: Program, scope: Scope) -> Iterator[Mistake]:
    """`asyncio.as_completed` over coroutines, which it starts in the order of a set."""
    for call in scope.calls:
        if program.name(scope, call.func) != "asyncio.as_completed" or not call.args:
            continue
        owner, given = assigned(scope, call.args[0])
        if any(_is_coroutine(program, owner, member) for member in _members_of(given)):
            yield Mistake(
                scope,
                call,
                "`asyncio.as_completed` starts coroutines in any order, which fails the workflow: "
                "give it tasks, from `asyncio.create_task`",
            )


def _members_of(collection: ast.expr) -> list[ast.expr]:
    if isinstance(collection, ast.List | ast.Tuple | ast.Set):
        return collection.elts
    if isinstance(collection, COMPREHENSIONS) and not isinstance(collection, ast.DictComp):
        return [collection.elt]
    is_map = isinstance(collection, ast.Call) and variable_name(collection.func) == "map"
    return [collection] if is_map else []


def _is_coroutine(program: Program, scope: Scope, member: ast.expr) -> bool:
    scope, member = assigned(scope, member)
    if not isinstance(member, ast.Call):
        return False
    helper = program.helper(scope, member)
    is_async = helper is not None and isinstance(helper.node, ast.AsyncFunctionDef)
    return is_async or bool(program.kind(scope, member))
