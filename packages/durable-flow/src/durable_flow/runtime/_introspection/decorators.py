"""Finds the plain decorators that run an async function in a separate event loop.

Clauses: [RUN-STEP-WRAPPED]

    def blocking(function):
        @functools.wraps(function)
        def wrapper(*args):
            return asyncio.run(function(*args))  # needs a thread
            return asyncio.ensure_future(function(*args))  # needs the worker's loop
        return wrapper

Both have the same signature, and to try one way first would run a part of the wrapper twice. So
this module reads which functions the wrapper's code refers to.
"""

import dis
import sys
from collections.abc import Iterator
from contextlib import suppress
from functools import lru_cache, partial
from inspect import CO_COROUTINE, iscoroutinefunction
from types import CodeType, FunctionType, MethodType, ModuleType
from typing import NamedTuple
from weakref import WeakKeyDictionary

from durable_flow.runtime._introspection.lazy_imports import resolved

_DEEPEST_HELPER = 2
_MOST_LAYERS = 50  # `__wrapped__` may form a cycle
_RUNNERS = frozenset(
    {
        *(f"{package}.run" for package in ("asyncio", "anyio", "trio", "uvloop")),
        "asyncio.Runner",
        "asgiref.async_to_sync",
        "asgiref.AsyncToSync",
    }
)
_RUNNING_METHOD = "run_until_complete"
# A wrapper that also uses one of these names adapts to a running loop, so it needs no thread.
_ADAPTING = frozenset({"get_running_loop", "_get_running_loop", "is_running", "run_in_executor"})
_SCHEDULING = frozenset({"ensure_future", "create_task"})

_known: WeakKeyDictionary[FunctionType, bool] = WeakKeyDictionary()


class _Uses(NamedTuple):
    """What some code refers to: `paths` has `("asyncio", "run")` for `asyncio.run`."""

    names: frozenset[str]
    paths: frozenset[tuple[str, ...]]


def starts_event_loop(function: object) -> bool:
    """Returns whether a plain decorator around an async function runs the function to the end.

    Such a decorator calls `asyncio.run` or the like, so the function needs a thread without a loop.
    """
    layer = function
    for _ in range(_MOST_LAYERS):
        while isinstance(layer, partial):
            layer = layer.func
        if layer is None or iscoroutinefunction(layer):
            break
        if _is_runner(layer):
            return True
        own = layer.__func__ if isinstance(layer, MethodType) else layer
        call = own if isinstance(own, FunctionType) else type(own).__call__
        if iscoroutinefunction(call):
            break
        if isinstance(call, FunctionType) and _runs_loop(call):
            return True
        layer = getattr(layer, "__wrapped__", None)
    return False


def _runs_loop(wrapper: FunctionType) -> bool:
    if wrapper not in _known:
        names: set[str] = set()
        has_runner = _collect(wrapper, names, _DEEPEST_HELPER) or _RUNNING_METHOD in names
        has_own_loop = _RUNNING_METHOD in names
        adapts = bool(names & _ADAPTING) or (bool(names & _SCHEDULING) and not has_own_loop)
        _known[wrapper] = has_runner and not adapts
    return _known[wrapper]


def _collect(function: FunctionType, names: set[str], depth: int) -> bool:
    """Adds the names that a function and its helpers use to `names`.

    Returns whether any of them refers to a function that runs an event loop, such as `asyncio.run`.
    """
    uses = _uses_of(function.__code__)
    names |= uses.names
    has_runner = False
    for found in _referred_by(function, uses):
        if _is_runner(found):
            has_runner = True
        elif depth and _is_helper(found) and isinstance(found, FunctionType):
            has_runner = _collect(found, names, depth - 1) or has_runner
    return has_runner


def _is_helper(found: object) -> bool:
    """Returns whether an object is a non-async function from outside the standard library."""
    is_plain = type(found) is FunctionType and not iscoroutinefunction(found)
    return is_plain and _package_of(found) not in sys.stdlib_module_names


def _is_runner(found: object) -> bool:
    named = found if type(found) in (FunctionType, type) else type(found)
    return f"{_package_of(named)}.{getattr(named, '__name__', '')}" in _RUNNERS


def _package_of(named: object) -> str:
    return str(named.__module__).partition(".")[0]


def _referred_by(function: FunctionType, uses: _Uses) -> Iterator[object]:
    """Yields the objects behind a function's dotted names. It runs no proxy or lazy loader."""
    cells: dict[str, object] = {}
    for name, cell in zip(function.__code__.co_freevars, function.__closure__ or (), strict=True):
        with suppress(ValueError):  # the variable has no value yet
            cells[name] = cell.cell_contents
    for first, *attributes in uses.paths:
        # `sys.modules` finds a module that is imported inside the function.
        scopes = (cells, function.__globals__, sys.modules)
        found = resolved(next((scope[first] for scope in scopes if first in scope), None))
        for attribute in attributes:
            found = resolved(vars(found).get(attribute)) if type(found) is ModuleType else None
        yield found


@lru_cache(maxsize=1024)
def _uses_of(code: CodeType) -> _Uses:
    """Returns the names that a function and its nested plain functions use.

    Nested async functions are skipped, because they run in some event loop anyway.
    """
    names = set(code.co_names)
    paths: set[tuple[str, ...]] = set()
    path: tuple[str, ...] = ()
    module = ""
    for instruction in dis.get_instructions(code):
        operation, name = instruction.opname, _last_name(instruction.argval)
        if operation == "EXTENDED_ARG":
            continue
        if operation == "IMPORT_NAME":
            module = name
        if operation == "IMPORT_FROM":
            path = (module, name)
        elif operation == "LOAD_ATTR":
            path = (*path, name) if path else ()
        else:
            loads_variable = any(kind in operation for kind in ("GLOBAL", "DEREF", "LOAD_FAST"))
            path = (name,) if loads_variable else ()
        if path:
            paths.add(path)
    for constant in code.co_consts:
        if isinstance(constant, CodeType) and not constant.co_flags & CO_COROUTINE:
            inner = _uses_of(constant)
            names |= inner.names
            paths |= inner.paths
    return _Uses(frozenset(names), frozenset(paths))


def _last_name(argument: object) -> str:
    """Returns the name in an instruction's argument, or the second if the instruction has two."""
    match argument:
        case str(name) | (str(), str(name)):
            return name
        case _:
            return ""
