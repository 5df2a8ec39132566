"""The rule for a name of a step or another call that one run uses twice."""

import ast
from collections import defaultdict
from collections.abc import Iterator
from typing import NamedTuple

from durable_console._check.calls import NAMED, WAITS
from durable_console._check.program import Mistake, Program
from durable_console._check.scopes import Scope
from durable_console._check.syntax import (
    COMPREHENSIONS,
    LOOPS,
    TRIES,
    calls_in,
    contains,
    field_of,
    lacks,
    receiver,
    start,
)
from durable_flow._saga.records import UNDO

_EXITS = ast.Break, ast.Continue, ast.Return, ast.Raise
_FOR_CALL = "give each call its own name, in a loop with the index"
_FOR_SIGNAL = "return `Again` between the waits, or send messages and read them with `run.receive`"


class _Name(NamedTuple):
    text: object
    is_prefix: bool  # `run.each` and `run.children` add an index
    is_signal: bool = False  # the sender of a signal uses its name too, so an index is no remedy


def repeated_name(program: Program, scope: Scope) -> Iterator[Mistake]:
    """Reports a call name that one run surely uses twice.

    That includes a call in a loop's `except`, which repeats its name whenever the error recurs.
    """
    earlier: dict[tuple[object, bool], list[ast.Call]] = defaultdict(list)
    for call in scope.calls:
        for name in _fixed_names(program, scope, call):
            namesakes = earlier[name.text, name.is_prefix]
            is_repeated = any(_precedes(scope, one, call) for one in namesakes)
            if not _may_free_name(program, scope, call):
                is_repeated |= _is_in_loop(scope, call)
                namesakes.append(call)
            if is_repeated:
                yield Mistake(
                    scope,
                    call,
                    f"a second call named {name.text!r} raises `DuplicateStep`, or gets the first "
                    f"one's result: {_FOR_SIGNAL if name.is_signal else _FOR_CALL}",
                )


def _fixed_names(program: Program, scope: Scope, call: ast.Call) -> list[_Name]:
    """Returns the names that a call or its helper always uses."""
    helper = program.function(scope, call.func)
    if not helper or helper not in program.holders or program.decorators(helper):
        return _own_name(program, scope, call)
    names: list[_Name] = []
    for statement in helper.node.body:
        is_simple = isinstance(statement, ast.Expr | ast.Assign | ast.AnnAssign | ast.Return)
        if is_simple and not contains((ast.IfExp, ast.BoolOp, *COMPREHENSIONS), statement):
            for inner in calls_in(statement):
                if not _may_free_name(program, helper, inner):
                    names += _own_name(program, helper, inner)
        if contains(ast.Return, statement):
            break
    return list(dict.fromkeys(names))


def _own_name(program: Program, scope: Scope, call: ast.Call) -> list[_Name]:
    kind = program.kind(scope, call)
    match call.args:
        case [ast.Constant(text) | ast.JoinedStr([ast.Constant(text)]), *_] if kind in NAMED:
            return [
                _Name(text, is_prefix=kind in ("each", "children"), is_signal=kind == "awaiting")
            ]
        case [ast.Constant(str(name)), *_] if program.is_undo(scope, call):
            return [_Name(UNDO + name, is_prefix=False)]
        case _:
            return []


def _may_free_name(program: Program, scope: Scope, call: ast.Call) -> bool:
    """Returns whether a call may time out or have its task cancelled, which frees its name."""
    kind = program.kind(scope, call)
    if kind in WAITS and not lacks(call, "timeout"):
        return True
    if isinstance(scope.parents[call], ast.Await):
        return False
    if "cancel" in scope.methods_called:
        return True
    taker = next((node for node, _ in scope.around(call) if isinstance(node, ast.Call)), None)
    if taker is None or isinstance(scope.node, ast.FunctionDef) or receiver(taker, "append"):
        return False
    lets_end = program.name(scope, taker.func) in (
        "asyncio.gather",
        "asyncio.TaskGroup().create_task",
    )
    return not lets_end or not lacks(taker, "return_exceptions")


def _is_in_loop(scope: Scope, call: ast.Call) -> bool:
    """Returns whether each iteration of a loop makes the call, and a second one can follow.

    For a call in `except`, only the iterations that raise the exception count.
    """
    handler = attempt = None
    for node, child in scope.around(call):
        if isinstance(node, TRIES) and isinstance(child, ast.ExceptHandler):
            if _may_run_once(scope, child, call) or _always_leaves(node.finalbody):
                return False
            handler, attempt = child, node
            continue
        if isinstance(node, COMPREHENSIONS) and not isinstance(child, ast.comprehension):
            return not any(loop.ifs for loop in node.generators)
        if isinstance(node, ast.While) and child is node.test:
            return not _always_leaves(node.body)
        if isinstance(node, LOOPS) and child in node.body:
            before = [one for one in node.body if start(one) < start(child)]
            if handler and isinstance(handler.body[-1], ast.Continue):
                goes_on = True
            else:
                goes_on = node.body[-1] is attempt or not _always_leaves(node.body)
            return goes_on and not contains(ast.Continue, *before)
        if _may_skip(node, child) and not _is_tried_for_each_item(scope, node, call):
            return False
    return False


def _may_run_once(scope: Scope, handler: ast.ExceptHandler, call: ast.Call) -> bool:
    """Returns whether a handler may end its loop, or keep later iterations from making the call."""
    loop = next((node for node, _ in scope.around(handler) if isinstance(node, LOOPS)), None)
    if loop is None or _always_leaves(handler.body):
        return True
    before = [one for one in handler.body if start(one) < start(call) and call not in calls_in(one)]
    if contains(_EXITS, *before) and not _counts_many_rounds(loop):
        return True
    branches = (node for node in ast.walk(loop) if isinstance(node, ast.If | ast.While))
    tests = [one.test for one in branches if one is loop or contains(_EXITS, one)]
    tested = {ast.unparse(node) for test in tests for node in ast.walk(test)}
    return not tested.isdisjoint(_flags_set_by(handler))


def _counts_many_rounds(loop: ast.AST) -> bool:
    """Returns whether a loop is over a `range` of more than two, or of unknown length.

    An early exit in such a loop is probably meant for the last iteration.
    """
    counted = ast.unparse(loop.iter) if isinstance(loop, ast.For) else ""
    return counted.startswith("range(") and counted not in ("range(2)", "range(1, 3)")


def _flags_set_by(handler: ast.ExceptHandler) -> Iterator[str]:
    """Yields the variables and events that a handler sets or clears, which may end its loop.

    Counters and awaited results are left out, because the loop may well continue after those.
    """
    for statement in handler.body:
        match statement:
            case ast.Assign(value=ast.BinOp() | ast.Await()):
                pass
            case ast.Assign([ast.Tuple(targets)] | targets):
                yield from map(ast.unparse, targets)
            case ast.Expr(ast.Call(ast.Attribute(changed, "set" | "clear"))):
                yield ast.unparse(changed)
            case _:
                pass


def _is_tried_for_each_item(scope: Scope, node: ast.AST, call: ast.Call) -> bool:
    """Returns whether a step begins a `try`, in a loop that goes on after a success too."""
    loop = scope.parents.get(node)
    if not isinstance(node, TRIES) or not isinstance(loop, ast.For) or not receiver(call, "step"):
        return False
    beside = [one for one in loop.body if one is not node]
    on_success = node.body, node.orelse, node.finalbody, beside
    may_leave = any(
        contains((ast.Break, ast.Return), *block) or _always_leaves(block) for block in on_success
    )
    return call in calls_in(node.body[0]) and not may_leave


def _always_leaves(block: list[ast.stmt]) -> bool:
    match block[-1:]:
        case [ast.If(body=body, orelse=orelse)]:
            return _always_leaves(body) and _always_leaves(orelse)
        case [ast.With(body=body) | ast.AsyncWith(body=body)]:
            return _always_leaves(body)
        case [ast.Try() | ast.TryStar() as last]:
            if _always_leaves(last.body) or _always_leaves(last.finalbody):
                return True
            return all(map(_always_leaves, [last.orelse, *(one.body for one in last.handlers)]))
        case [ast.Break() | ast.Return() | ast.Raise()]:
            return True
        case _:
            return False


def _precedes(scope: Scope, first: ast.Call, second: ast.Call) -> bool:
    """Returns whether every path to the second call has made the first."""
    around_second = dict(scope.around(second))
    for node, child in scope.around(first):
        if node in around_second:
            is_beside = field_of(node, child) == field_of(node, around_second[node])
            return is_beside and isinstance(child, ast.stmt | ast.expr)
        if _may_skip(node, child) or isinstance(node, LOOPS):
            return False
    return False


def _may_skip(node: ast.AST, child: ast.AST) -> bool:
    """Returns whether the code after a node may run although that child has not succeeded."""
    if isinstance(node, ast.If | ast.IfExp):
        return child is not node.test
    return isinstance(node, (*TRIES, ast.match_case, ast.BoolOp, ast.With))
