"""Rules for an order that differs on a replay."""

import ast
from collections.abc import Iterator

from durable_console._check.program import Mistake, Program
from durable_console._check.rules.awaitables import awaitables_in, makes_coroutine
from durable_console._check.scopes import Scope
from durable_console._check.syntax import (
    COMPREHENSIONS,
    LOOPS,
    calls_in,
    children,
    contains,
    is_log,
    receiver,
    variable_name,
    walk,
)
from durable_console._check.values import SET


def set_order(program: Program, scope: Scope) -> Iterator[Mistake]:
    """Reports code that picks an item, or makes durable calls, in the order of a set."""
    if scope not in program.holders:
        return
    for node in scope.nodes:
        items = _items_of(program, scope, node)
        if (
            items
            and program.of(scope, items) == SET
            and _order_matters(program, scope, node, items)
        ):
            yield Mistake(
                scope,
                items,
                "the order of a set differs on a replay: use `sorted(...)`, or for the tasks of "
                "`asyncio.wait` go through your own list",
            )


def _items_of(program: Program, scope: Scope, node: ast.AST) -> ast.expr | None:
    """Returns the collection that a node goes through, or takes an item from."""
    if isinstance(node, ast.For):
        return node.iter
    if isinstance(node, COMPREHENSIONS):
        return node.generators[0].iter
    if isinstance(node, ast.Subscript):
        return node.value
    if not isinstance(node, ast.Call):
        return None
    if program.kind(scope, node) in ("each", "children"):
        return next(iter(node.args[2:]), None)
    if program.name(scope, node.func) == "next":
        return next(iter(node.args), None)
    return receiver(node, "pop")


def _order_matters(program: Program, scope: Scope, node: ast.AST, items: ast.expr) -> bool:
    if isinstance(node, ast.For):
        return _chooses(program, scope, node) or _calls_in_turn(program, scope, items, *node.body)
    if isinstance(node, COMPREHENSIONS):
        element = [one for one in children(node) if not isinstance(one, ast.comprehension)]
        return _calls_in_turn(program, scope, items, *element)
    if isinstance(node, ast.Call) and program.kind(scope, node):
        return True
    if isinstance(items, ast.GeneratorExp) and items.generators[0].ifs:
        return False  # a filtered search may have only one match
    return not _is_harmless_choice(program, scope, node) and not _has_size_tested(scope, items)


def _is_harmless_choice(program: Program, scope: Scope, node: ast.AST) -> bool:
    for ancestor, child in scope.around(node):
        if isinstance(ancestor, ast.Expr) and receiver(child, "result") is node:
            return True  # an unused `result()` only raises the task's exception
        if isinstance(ancestor, ast.While) and not program.is_durable(scope, ancestor):
            return True  # the loop takes all items, and makes no durable call
        if isinstance(ancestor, ast.Assign) and not program.is_durable(scope, ancestor):
            reads = scope.reads(ancestor.targets[0])
            if reads and all(_is_only_shown(*read) for read in reads):
                return True
    return _is_only_shown(scope, node)


def _is_only_shown(scope: Scope, value: ast.AST) -> bool:
    return any(is_log(node) or isinstance(node, ast.Raise) for node, _ in scope.around(value))


def _calls_in_turn(program: Program, scope: Scope, items: ast.expr, *body: ast.AST) -> bool:
    """Returns whether a loop numbers durable calls, or waits for each."""
    is_numbered = isinstance(items, ast.Call) and program.name(scope, items.func) == "enumerate"
    if not is_numbered and all(_fits_any_order(program, scope, one) for one in body):
        return False
    is_blocking = any("Blocking" in program.name(scope, one) for one in scope.parameters)
    is_ordered = is_numbered or is_blocking or contains(ast.Await, *body)
    return is_ordered and program.is_durable(scope, *body)


def _fits_any_order(program: Program, scope: Scope, part: ast.AST) -> bool:
    """Returns whether a part of a loop only logs, or runs a step and keeps its result by a key."""
    match part, scope.parents[part]:
        case ast.Expr(value), _ if is_log(value):
            return not program.is_durable(scope, value)
        case ast.Expr(value) | ast.Assign([ast.Subscript(slice=ast.Name())], value), _:
            return _is_named_step(program, scope, value)
        case _, ast.DictComp():
            return isinstance(part, ast.Name) or _is_named_step(program, scope, part)
        case _:
            return False


def _is_named_step(program: Program, scope: Scope, value: ast.AST) -> bool:
    """Returns whether an expression is a step, which a replay finds by name in any order."""
    match value:
        case ast.Await(ast.Call() as call) | (ast.Call() as call):
            is_numbered = any(variable_name(one.func) == "next" for one in calls_in(call))
            return program.kind(scope, call) == "step" and not is_numbered
        case _:
            return False


def _chooses(program: Program, scope: Scope, loop: ast.For) -> bool:
    """Returns whether a loop ends early, and keeps something of the item at which it did."""
    match loop.body:
        case [ast.If(test=ast.Compare(ops=[ast.Eq() | ast.Is()]), orelse=[])]:
            return False  # a search for an equal item may have only one match
        case _:
            pass
    # The workflow function's own `return` is harmless, because no replay follows it.
    has_caller = not program.is_declared(scope)
    breaks = contains(ast.Break, *loop.body) and not contains(LOOPS, *loop.body)
    kept = [
        node
        for node in walk(*loop.body)
        if (has_caller and isinstance(node, ast.Return))
        or (breaks and isinstance(node, ast.Assign))
    ]
    return bool(_variables(loop.target) & _variables(*kept))


def _has_size_tested(scope: Scope, items: ast.expr) -> bool:
    """Returns whether the function compares the size of a set, as it does to take the only item."""
    return any(
        _variables(*call.args) & _variables(items)
        for call in scope.calls
        if variable_name(call.func) == "len" and isinstance(scope.parents[call], ast.Compare)
    )


def _variables(*nodes: ast.AST) -> set[str]:
    return set(map(variable_name, walk(*nodes))) - {"", "self"}


def as_completed(program: Program, scope: Scope) -> Iterator[Mistake]:
    """Reports coroutines passed to `asyncio.as_completed`, which starts them in a set's order."""
    for call in scope.calls:
        if program.name(scope, call.func) != "asyncio.as_completed":
            continue
        given = awaitables_in(program, scope, *call.args[:1])
        if any(makes_coroutine(program, *one) for one in given):
            yield Mistake(
                scope,
                call,
                "`asyncio.as_completed` would start these coroutines in a random order, so the "
                "workflow fails: pass tasks, from `asyncio.create_task`",
            )
