"""Tells whether a block of a workflow may begin work: a step, a child, or a message to others.

Only a refusal depends on this module, and no replay does. Tests: `test_cancel_skipped_cleanup.py`.
"""

import sys
from collections.abc import Collection, Iterator, Mapping
from types import CodeType, FrameType, FunctionType, ModuleType

from durable_core.engines.failures import LIBRARY_PACKAGES

_CALLS = frozenset({"step", "each", "transact", "child", "children", "send", "ask"})


def may_begin_work(frame: FrameType, names: Collection[str]) -> bool:
    """Returns whether any of `names` is a method such as `run.step`, or leads to a call of one.

        except asyncio.CancelledError:
            await self.refund()  # which calls a function that calls `run.step`

    This follows the application's functions, methods and modules by their names.
    """
    if not _CALLS.isdisjoint(names):
        return True
    variables = {**frame.f_globals, **frame.f_locals}
    pending = list(_functions_named(names, variables, None))
    seen: set[FunctionType] = set()
    while pending:
        function, owner = pending.pop()
        if function in seen or _is_of_library(function):
            continue
        seen.add(function)
        inner_names = set(_names_in(function.__code__))
        if not _CALLS.isdisjoint(inner_names):
            return True
        pending += _functions_named(inner_names, {**variables, **function.__globals__}, owner)
    return False


def _is_of_library(function: FunctionType) -> bool:
    package = str(function.__globals__.get("__name__")).partition(".")[0]
    return package in LIBRARY_PACKAGES or package in sys.stdlib_module_names


def _names_in(code: CodeType) -> Iterator[str]:
    yield from (*code.co_names, *code.co_freevars)
    for inner in code.co_consts:
        if isinstance(inner, CodeType):
            yield from _names_in(inner)


def _functions_named(
    names: Collection[str], variables: Mapping[str, object], own_class: type | None
) -> Iterator[tuple[FunctionType, type | None]]:
    """Yields the functions with these names, each with the class of which it is a method.

    A name may be a variable, a member of a variable in `names`, or a method of `own_class`.
    """
    classes = [] if own_class is None else [own_class]
    for value in (variables[name] for name in names if name in variables):
        kind = type(value)  # `isinstance` would evaluate a lazy proxy
        if kind is FunctionType or kind is ModuleType:
            members = [value] if kind is FunctionType else map(vars(value).get, names)
            yield from ((one, None) for one in members if type(one) is FunctionType)
        else:
            classes.append(kind)
    for owner in classes:
        methods = (vars(base).get(name) for base in owner.__mro__ for name in names)
        yield from ((one, owner) for one in methods if type(one) is FunctionType)
