"""The rule for a step whose first exception is final on core's engine, because of a cleanup."""

import ast
from collections.abc import Iterator

from durable_console._check.program import Mistake, Program, Search
from durable_console._check.rules.handlers import caught_by
from durable_console._check.scopes import Scope
from durable_console._check.syntax import TRIES, calls_in, lacks
from durable_console._check.values import Value

_CATCH_ALL: set[Value] = {"BaseException", "Exception"}


def _lacks_retry(program: Program, scope: Scope, call: ast.Call) -> bool:
    return program.kind(scope, call) == "step" and lacks(call, "retry")


def _is_step(program: Program, scope: Scope, call: ast.Call) -> bool:
    return program.kind(scope, call) in ("step", "transact")


def _lets_errors_out(program: Program, scope: Scope, call: ast.Call) -> bool:
    """Returns whether an unforeseen exception of a call surely leaves its function."""
    for node, child in scope.around(call):
        if isinstance(node, ast.With):  # it may be `suppress`
            return False
        if isinstance(node, ast.Call) and program.name(scope, node.func) == "asyncio.gather":
            if not lacks(node, "return_exceptions"):
                return False
        elif isinstance(node, TRIES) and child in node.body:
            for handler in node.handlers:
                may_catch = caught_by(program, scope, handler) & {*_CATCH_ALL, None}
                if may_catch and not isinstance(handler.body[-1], ast.Raise):
                    return False
    return True


_UNRETRIED = Search(_lacks_retry, through=_lets_errors_out)
_STEP = Search(_is_step)


def unretried_step(program: Program, scope: Scope) -> Iterator[Mistake]:
    """Reports a step without `retry=` whose exception passes through a `finally` with a step."""
    if scope not in program.on_core:
        return
    for call in scope.calls:
        step = program.find(_UNRETRIED, scope, call)
        if not step or not _lets_errors_out(program, scope, call):
            continue
        if _has_cleanup(program, scope, call):
            yield Mistake(
                scope,
                call,
                f"the first exception of this step{step.place_from(call)} fails the workflow "
                "permanently, because a step in `finally` follows it: give it `retry=`",
            )


def _has_cleanup(program: Program, scope: Scope, call: ast.Call) -> bool:
    """Returns whether a `finally` around a call has a step."""
    for node, child in scope.around(call):
        if isinstance(node, TRIES) and child in (*node.body, *node.orelse):
            cleanup = calls_in(*node.finalbody)
            if any(program.find(_STEP, scope, one) for one in cleanup):
                return True
    return False
