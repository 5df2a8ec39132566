"""Rules for the function of an `@entity`."""

import ast
from collections.abc import Iterator

from durable_console._check.program import Mistake, Program
from durable_console._check.scopes import Scope
from durable_console._check.syntax import FUNCTIONS, field_of

_STATE = 2  # the position of the state parameter, after the run or request and the message


def rebound_state(program: Program, scope: Scope) -> Iterator[Mistake]:
    """Reports an assignment to an entity's state parameter: the new object is never saved."""
    if not program.is_entity(scope) or len(scope.parameters) <= _STATE:
        return
    name = scope.parameters[_STATE].arg
    for owner in _sharing(scope, name):
        for binding in owner.bindings.get(name, []):
            if _rebinds(owner, binding):
                yield Mistake(
                    owner,
                    binding,
                    f"this gives `{name}` another object, which is not saved: change the state in "
                    "place, or use another name",
                )


def _sharing(scope: Scope, name: str) -> Iterator[Scope]:
    """Yields a function, and those inside it that declare its variable `nonlocal`."""
    if name in scope.bindings:
        yield scope
    for inner in scope.inner.values():
        is_shared = any(isinstance(one, ast.Nonlocal) and name in one.names for one in inner.nodes)
        if isinstance(inner.node, FUNCTIONS) and (is_shared or name not in inner.bindings):
            yield from _sharing(inner, name)


def _rebinds(scope: Scope, binding: ast.AST) -> bool:
    """Returns whether a binding gives the variable another object.

    `+=` and `|=` change a list or a dict in place, and a comprehension has its own variables.
    """
    if isinstance(binding, ast.arg | ast.Call):  # the parameter itself, or `state.sort()`
        return False
    match scope.parents[binding]:
        case ast.AugAssign() | ast.AnnAssign(value=None):
            return False
        case _:
            return not any(
                isinstance(node, ast.comprehension) and field_of(node, child) == "target"
                for node, child in scope.around(binding)
            )
