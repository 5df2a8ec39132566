"""Tells the clients in a fake from its data, and finds their names."""

import inspect
import sys
from collections.abc import Callable
from dataclasses import fields, is_dataclass
from enum import Enum
from functools import partial
from types import FunctionType, ModuleType, SimpleNamespace
from typing import cast

from durable_flow.testing._simulation.frames import is_own, is_standard

# The attributes by which the engine knows a mock, also one of the backport.
OF_MOCKS = "assert_called_once_with"
OF_ASYNC_MOCKS = "assert_awaited"

# How the methods of a reply begin, which may take arguments too.
_READING = "get", "json", "read", "iter_", "aiter_", "is_", "has_", "to_", "as_", "model_"

_DEEPEST = 4  # levels of namespaces above a client, which may form a cycle


def is_mock(value: object) -> bool:
    """Includes the function that `create_autospec` makes."""
    return hasattr(value if type(value) is FunctionType else type(value), OF_MOCKS)


def is_function(value: object) -> bool:
    """Excludes a mock, whatever its spec pretends."""
    return not is_mock(value) and (inspect.isroutine(value) or isinstance(value, partial))


def is_async(function: Callable[..., object]) -> bool:
    """Returns whether a call is known to return a coroutine."""
    if is_mock(function):  # its spec misleads `inspect`
        return hasattr(function, OF_ASYNC_MOCKS)
    return any(map(inspect.iscoroutinefunction, (function, type(function).__call__)))


def is_class(value: object) -> bool:
    """Includes a mock of a class whose instances cannot be called."""
    if not is_mock(value):
        return isinstance(value, type)
    return callable(value) and "__call__" not in dir(value.__class__)


def is_client(value: object, depth: int = _DEEPEST) -> bool:
    """Tells `bank.charge` and `client.payments` from `bank.charges` and `bank.Declined`."""
    if is_mock(value) or is_function(value):
        return True
    if isinstance(value, ModuleType):
        return not is_standard(value.__name__)
    kind = value if isinstance(value, type) else type(value)
    if kind is not SimpleNamespace and _is_value_type(kind):
        return False
    if _has_methods(kind):
        return True
    return depth > 0 and any(is_client(one, depth - 1) for one in _attributes_of(value))


def is_session(result: object) -> bool:
    """Tells the result of `client.session()` from a file, or from a response of a library."""
    is_manager = hasattr(type(result), "__enter__") or hasattr(type(result), "__aenter__")
    return is_manager and (_has_own_class(result) or type(result).__module__ == "contextlib")


def is_bare_client(result: object) -> bool:
    """Returns whether a result looks like a client, and not like a reply."""
    if type(result).__name__.endswith("Client"):  # also one of a library
        return True
    return _has_own_class(result) and not is_dataclass(result) and is_client(result)


def takes_requests(result: object) -> bool:
    """Tells the result of `storage.bucket(name)` from a reply, whose methods need no argument."""
    kind = type(result)
    if kind is SimpleNamespace:
        functions, bound = vars(result), 0
    elif _has_own_class(result) and not _is_value_type(kind) and not _is_frozen(kind):
        functions, bound = {name: inspect.getattr_static(kind, name, None) for name in dir(kind)}, 1
    else:
        return False
    return any(
        type(function) is FunctionType and _needs_more_arguments(function, bound)
        for name, function in functions.items()
        if not name.startswith(("_", *_READING))
    )


def name_of_fake(fake: object) -> str:
    """Returns "" for a lambda, a namespace, and a mock with neither a spec nor a name."""
    if isinstance(fake, partial):
        return name_of_fake(cast("partial[object]", fake).func)  # with any result
    if not is_mock(fake) and inspect.ismethod(fake):
        return f"{name_of_fake(fake.__self__)}.{fake.__name__}"
    is_named = is_function(fake) or type(fake) is FunctionType
    if is_named or issubclass(type(fake), (type, ModuleType)):
        return str(getattr(fake, "__name__", "")).replace("<lambda>", "")
    kind = fake.__class__  # of a mock, its spec
    if not is_mock(fake):
        return "" if kind in (SimpleNamespace, dict) else kind.__name__
    has_class = kind is not type(fake) and kind.__module__ != "builtins"
    return kind.__name__ if has_class else vars(fake).get("_mock_name") or ""


def _needs_more_arguments(function: FunctionType, given: int) -> bool:
    """Counts `*args` and `**kwargs`, with which many fakes take a request."""
    code = function.__code__
    optional = len(function.__defaults__ or ()) + len(function.__kwdefaults__ or ())
    takes_any = bool(code.co_flags & (inspect.CO_VARARGS | inspect.CO_VARKEYWORDS))
    return takes_any or code.co_argcount + code.co_kwonlyargcount - optional > given


def _is_frozen(kind: type) -> bool:
    return getattr(getattr(kind, "__dataclass_params__", None), "frozen", False)


def _has_own_class(value: object) -> bool:
    module = type(value).__module__
    return is_own(module, getattr(sys.modules.get(module), "__file__", None) or "")


def _is_value_type(kind: type[object]) -> bool:
    if is_standard(kind.__module__) or issubclass(kind, (BaseException, Enum)):
        return True
    has_equality = inspect.getattr_static(kind, "__eq__") is not object.__eq__
    is_generated = is_dataclass(kind) or hasattr(kind, "__attrs_attrs__")  # as many fakes are
    return has_equality and not is_generated


def _has_methods(kind: type) -> bool:
    names = set(dir(kind))
    if names & {"__call__", "__getattr__", "__getitem__", "__enter__", "__aenter__"}:
        return True
    public = (name for name in names if not name.startswith("_"))
    return any(is_function(getattr(kind, name, None)) for name in public)


def _attributes_of(value: object) -> list[object]:
    """Runs no property."""
    if is_dataclass(value):  # which may have slots
        return [getattr(value, one.name, None) for one in fields(value)]
    return [
        inspect.getattr_static(value, one, None) for one in dir(value) if not one.startswith("_")
    ]
