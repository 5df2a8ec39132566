"""Distinguishes the clients inside a fake from its plain data, and finds their names."""

import inspect
import sys
from collections.abc import Callable
from dataclasses import fields, is_dataclass
from enum import Enum
from functools import partial
from types import FunctionType, ModuleType, SimpleNamespace
from typing import cast

from durable_flow.testing._simulation.frames import is_own, is_standard

# The attributes by which the engine recognizes a mock, also one of the `mock` backport.
OF_MOCKS = "assert_called_once_with"
OF_ASYNC_MOCKS = "assert_awaited"

# Prefixes of the methods of a response. They make no request, even if they take arguments.
_READING = "get", "json", "read", "iter_", "aiter_", "is_", "has_", "to_", "as_", "model_"

_DEEPEST = 4  # how deep nested namespaces are searched for a client, since they may form a cycle


def is_mock(value: object) -> bool:
    """Returns whether a value is a mock, including a function that `create_autospec` makes."""
    return hasattr(value if type(value) is FunctionType else type(value), OF_MOCKS)


def is_function(value: object) -> bool:
    """Returns whether a value is a real function or a `partial`. A mock never is."""
    return not is_mock(value) and (inspect.isroutine(value) or isinstance(value, partial))


def is_async(function: Callable[..., object]) -> bool:
    """Returns whether a call is known to return a coroutine."""
    if is_mock(function):  # a mock's spec would mislead `inspect`
        return hasattr(function, OF_ASYNC_MOCKS)
    return any(map(inspect.iscoroutinefunction, (function, type(function).__call__)))


def is_class(value: object) -> bool:
    """Returns whether a value is a class, or the mock of one whose instances are not callable."""
    if not is_mock(value):
        return isinstance(value, type)
    return callable(value) and "__call__" not in dir(value.__class__)


def is_client(value: object, depth: int = _DEEPEST) -> bool:
    """Returns whether an attribute of a fake can make requests, and so is to be wrapped.

    `bank.charge` and `client.payments` can. The list `bank.charges` and `bank.Declined` cannot.
    """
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
    """Returns whether a result is a session, as of `client.session()`, and no file or response."""
    is_manager = hasattr(type(result), "__enter__") or hasattr(type(result), "__aenter__")
    return is_manager and (_has_own_class(result) or type(result).__module__ == "contextlib")


def is_bare_client(result: object) -> bool:
    """Returns whether a result looks like a client, and not like a reply."""
    if type(result).__name__.endswith("Client"):  # this also covers a library's client
        return True
    return _has_own_class(result) and not is_dataclass(result) and is_client(result)


def takes_requests(result: object) -> bool:
    """Returns whether a result makes requests itself, as that of `storage.bucket(name)` does.

    The sign is a method that needs arguments, which the methods of a reply do not.
    """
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
    """Returns a fake's name, or "" for a lambda, a namespace, or a mock without spec or name."""
    if isinstance(fake, partial):
        # The result type does not matter here.
        return name_of_fake(cast("partial[object]", fake).func)
    if not is_mock(fake) and inspect.ismethod(fake):
        return f"{name_of_fake(fake.__self__)}.{fake.__name__}"
    is_named = is_function(fake) or type(fake) is FunctionType
    if is_named or issubclass(type(fake), (type, ModuleType)):
        return str(getattr(fake, "__name__", "")).replace("<lambda>", "")
    kind = fake.__class__  # for a mock, this is its spec
    if not is_mock(fake):
        return "" if kind in (SimpleNamespace, dict) else kind.__name__
    has_class = kind is not type(fake) and kind.__module__ != "builtins"
    return kind.__name__ if has_class else vars(fake).get("_mock_name") or ""


def _needs_more_arguments(function: FunctionType, given: int) -> bool:
    """Returns whether a function needs more than `given` arguments, or takes any number."""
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
    # Many fakes are dataclasses, so a generated `__eq__` is no sign of plain data.
    is_generated = is_dataclass(kind) or hasattr(kind, "__attrs_attrs__")
    return has_equality and not is_generated


def _has_methods(kind: type) -> bool:
    names = set(dir(kind))
    if names & {"__call__", "__getattr__", "__getitem__", "__enter__", "__aenter__"}:
        return True
    public = (name for name in names if not name.startswith("_"))
    return any(is_function(getattr(kind, name, None)) for name in public)


def _attributes_of(value: object) -> list[object]:
    """Returns the values of an object's public attributes, without running a property."""
    if is_dataclass(value):  # a dataclass may have slots, which `getattr_static` does not read
        return [getattr(value, one.name, None) for one in fields(value)]
    return [
        inspect.getattr_static(value, one, None) for one in dir(value) if not one.startswith("_")
    ]
