"""Rules for a cleanup that holds a cancellation up, or that runs before a step's retries."""

import ast
from collections.abc import Iterator

from durable_console._check.calls import CHILDREN, POLICIES
from durable_console._check.program import Mistake, Program, Search
from durable_console._check.rules.handlers import (
    WORK,
    caught_by,
    durable_tries,
    is_below_finish,
    is_shielded,
    is_under_timeout,
)
from durable_console._check.scopes import Scope
from durable_console._check.syntax import calls_in, contains, lacks
from durable_console._check.values import Value

_SIGNALS = ("awaiting", "receive", "until")
_UNLIMITED = "a `cancel` or a deadline waits for this call in `finally`"


def _is_endless_wait(program: Program, scope: Scope, call: ast.Call) -> bool:
    return program.kind(scope, call) in _SIGNALS and lacks(call, "timeout")


def _is_sleep_or_child(program: Program, scope: Scope, call: ast.Call) -> bool:
    kind = program.kind(scope, call)
    return kind == "sleep" or (kind in CHILDREN and lacks(call, "deadline"))


def _has_no_timeout(program: Program, scope: Scope, call: ast.Call) -> bool:
    return not is_under_timeout(program, scope, call)


def _is_plain(program: Program, scope: Scope, call: ast.Call) -> bool:
    """A shield says that the cancellation is to wait."""
    return _has_no_timeout(program, scope, call) and not is_shielded(program, scope, call)


_ENDLESS_WAIT = Search(_is_endless_wait, through=_has_no_timeout)
_SLEEP_OR_CHILD = Search(_is_sleep_or_child, through=_is_plain)


def wait_in_cleanup(program: Program, scope: Scope) -> Iterator[Mistake]:
    """A wait, a sleep or a child in `finally`, for which nothing sets a limit."""
    is_meant = program.is_always_under(is_shielded, scope)
    for node in durable_tries(program, scope):
        if is_below_finish(program, scope, node):
            continue
        for call in calls_in(*node.finalbody):
            if is_under_timeout(program, scope, call, inside=node):
                continue
            if wait := program.find(_ENDLESS_WAIT, scope, call):
                place = wait.place_from(call)
                yield Mistake(scope, call, f"{_UNLIMITED}: give the wait{place} a `timeout=`")
            elif is_meant or is_shielded(program, scope, call):
                continue
            elif program.find(_SLEEP_OR_CHILD, scope, call):
                remedy = "limit it with `asyncio.timeout`, or say so with `asyncio.shield`"
                yield Mistake(scope, call, f"{_UNLIMITED}: {remedy}")


def handler_in_context_manager(program: Program, scope: Scope) -> Iterator[Mistake]:
    """An `except` around a `yield` that compensates for an exception which a retry may cure."""
    decorators = (program.name(scope.outer or scope, one) for one in scope.decorators)
    if "contextlib.asynccontextmanager" not in decorators:
        return
    for node in scope.tries:
        if not contains(ast.Yield, *node.body):
            continue
        for handler in node.handlers:
            does_work = any(program.find(WORK, scope, call) for call in calls_in(handler))
            kinds = caught_by(program, scope, handler)
            catches_steps = any(_may_be_of_step(program, kind) for kind in kinds)
            if does_work and catches_steps and not program.inherited_policies(scope) <= POLICIES:
                yield Mistake(
                    scope,
                    handler,
                    "this handler gets the first exception of a step without a policy, so the "
                    "worker does not retry it: give the steps in the block `retry=`, and catch "
                    "`StepFailed`",
                )


def _may_be_of_step(program: Program, kind: Value) -> bool:
    """No worker retries the library's own exceptions."""
    bases = [base for base in program.ancestry(kind) if isinstance(base, str)]
    return not any(base.startswith(("durable.", "asyncio.CancelledError")) for base in bases)
