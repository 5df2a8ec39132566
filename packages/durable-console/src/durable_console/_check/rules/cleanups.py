"""Rules for a cleanup that a cancellation skips or cuts short."""

import ast
import re
from collections.abc import Iterator

from durable_console._check.calls import CHILDREN, STEPS
from durable_console._check.program import Mistake, Program, Search
from durable_console._check.rules.handlers import (
    CATCH_CANCELLED,
    caught_by,
    durable_tries,
    is_below_finish,
    is_passed_to,
    is_shielded,
)
from durable_console._check.scopes import Scope
from durable_console._check.syntax import (
    TRIES,
    calls_in,
    receiver,
    variable_name,
    walk,
)

_TIMEOUT = re.compile(r"(asyncio\.timeout(_at)?|anyio\.(fail_after|move_on_after|CancelScope))\(\)")


def skipped_cleanup(program: Program, scope: Scope) -> Iterator[Mistake]:
    """Reports a cleanup under `except asyncio.CancelledError`: `cancel` raises `Cancelled`."""
    for node in scope.tries:
        outer = [
            one for one, child in scope.around(node) if isinstance(one, TRIES) and child in one.body
        ]
        handlers = [handler for one in (node, *outer) for handler in one.handlers]
        if caught_by(program, scope, *handlers) & {*CATCH_CANCELLED, None}:
            continue
        for handler in node.handlers:
            if "asyncio.CancelledError" not in caught_by(program, scope, handler):
                continue
            cleans_up = program.is_durable(scope, *handler.body)
            if cleans_up and not _serves_own_cancellation(program, scope, node):
                yield Mistake(
                    scope,
                    handler,
                    "`cancel` skips this cleanup, because it raises `durable_flow.Cancelled`: "
                    "catch that too",
                )


def _serves_own_cancellation(program: Program, scope: Scope, node: ast.Try | ast.TryStar) -> bool:
    """Returns whether the workflow itself raises `asyncio.CancelledError` in a `try`."""
    if _has_timeout(program, scope, node) or program.is_ever_under(_may_be_stopped, scope):
        return True
    if not _cancels_tasks(scope):
        return False
    awaited = [one.value for one in walk(*node.body) if isinstance(one, ast.Await)]
    awaits_task = any(map(variable_name, awaited)) or not program.is_durable(scope, *node.body)
    # A `cancel()` inside the handler runs after the exception, so it cannot be the cause.
    only_passes_on = any(receiver(call, "cancel") for call in calls_in(*node.handlers))
    return "current_task" in scope.methods_called or (awaits_task and not only_passes_on)


def _may_be_stopped(program: Program, scope: Scope, call: ast.Call) -> bool:
    """Returns whether a call has a timeout, or becomes a task that the workflow may cancel."""
    if isinstance(scope.parents[call], ast.Await):
        return _has_timeout(program, scope, call)
    if _has_timeout(program, scope, call) or is_passed_to(program, scope, call, "asyncio.wait_for"):
        return True
    if is_passed_to(program, scope, call, "asyncio.gather") and scope.is_inside(call, ast.Await):
        return False
    helpers = filter(None, (program.helper(scope, one) for one in scope.calls))
    return _cancels_tasks(scope) or any(map(_cancels_tasks, helpers))


def _cancels_tasks(scope: Scope) -> bool:
    """Returns whether a function calls a `cancel()`, or the function or class around it does."""
    while scope.outer and scope.outer.outer:
        scope = scope.outer
    return "cancel" in scope.methods_called


def _has_timeout(program: Program, scope: Scope, inner: ast.AST) -> bool:
    return any(is_timeout(program, scope, node) for node, _ in scope.around(inner))


def is_timeout(program: Program, scope: Scope, node: ast.AST) -> bool:
    """Returns whether a node is the `with` of a timeout."""
    items = node.items if isinstance(node, ast.With | ast.AsyncWith) else []
    return any(_TIMEOUT.fullmatch(program.name(scope, item.context_expr)) for item in items)


def _is_interruptible(program: Program, scope: Scope, call: ast.Call) -> bool:
    return program.kind(scope, call) in (*CHILDREN, "read", "pending", "sleep")


def _does_work(program: Program, scope: Scope, call: ast.Call) -> bool:
    return program.kind(scope, call) in (*STEPS, *CHILDREN, "ask", "send")


def _is_unguarded(
    program: Program, scope: Scope, call: ast.Call, cleanup: ast.AST | None = None
) -> bool:
    """Returns whether `Cancelled`, raised at a call, would leave `cleanup` uncaught.

    Without `cleanup`, it returns whether the exception would leave the function.
    """
    # The awaitable may be passed to `asyncio.shield`.
    if not isinstance(scope.parents[call], ast.Await):
        return False
    for node, child in scope.around(call):
        if node is cleanup:
            break
        if isinstance(node, ast.With):  # it may be `suppress`, or a shielded scope of anyio
            return False
        if isinstance(node, TRIES) and child in node.body:
            caught = caught_by(program, scope, *node.handlers)
            if node.finalbody or caught & {*CATCH_CANCELLED, None}:
                return False
    return True


_INTERRUPTIBLE = Search(_is_interruptible, through=_is_unguarded)
WORK = Search(_does_work)


def unprotected_cleanup(program: Program, scope: Scope) -> Iterator[Mistake]:
    """Reports a call in `finally` at which a cancellation would skip the rest of the cleanup."""
    # Core's engine has no cancellation, and refuses the `asyncio.shield` that the rule recommends.
    if program.serves_only_core(scope):
        return
    if program.is_always_under(is_shielded, scope):
        return
    for node in durable_tries(program, scope):
        if is_below_finish(program, scope, node):
            continue
        work: list[ast.Call] = []
        for call in reversed(calls_in(*node.finalbody)):
            if program.find(WORK, scope, call):
                work.append(call)
            has_work_left = any(
                one is call or not scope.are_alternatives(call, one) for one in work
            )
            if not has_work_left or not _is_unguarded(program, scope, call, node):
                continue
            if program.find(_INTERRUPTIBLE, scope, call):
                yield Mistake(
                    scope,
                    call,
                    "a `cancel` or a deadline can end the cleanup at this call: put the cleanup "
                    "into `asyncio.shield`",
                )
