"""Finds whether a step function is async, and its declared return type."""

from collections.abc import Awaitable, Callable, Coroutine
from contextlib import suppress
from functools import partial
from inspect import (
    CO_ASYNC_GENERATOR,
    CO_COROUTINE,
    CO_GENERATOR,
    iscoroutinefunction,
    isroutine,
    unwrap,
)
from types import BuiltinFunctionType, FunctionType, MethodType, NoneType
from typing import TypeVar, cast, get_args, get_origin
from weakref import ref

from durable_core._exceptions import Misconfigured
from durable_core._introspection.compiled import is_compiled
from durable_core._values import hints
from durable_core._values.readers import form_of

MOCK_MARK = "assert_called_once_with"  # an attribute of every mock of `unittest.mock` or `mock`
_SUSPENDS = CO_COROUTINE | CO_GENERATOR | CO_ASYNC_GENERATOR

# The keys are weak references, or the cache would keep an inner function and its closure alive.
_return_types: dict[ref[FunctionType], Callable[[object], object]] = {}


def function_of(effect: object) -> object:
    """Returns the function that a step calls, without `functools.partial` around."""
    while isinstance(effect, partial):
        effect = effect.func
    return effect


def is_mock(value: object) -> bool:
    """Returns whether a value is a mock, even if its `spec` pretends another class."""
    return hasattr(type(value), MOCK_MARK)


def is_async_def(function: object) -> bool:
    """Returns whether a function or method is an `async def`, faster than `inspect` does."""
    if type(function) is MethodType:
        function = function.__func__
    return type(function) is FunctionType and bool(function.__code__.co_flags & CO_COROUTINE)


def is_plain_def(function: object) -> bool:
    """Returns whether a function is a `def` without `yield` or attributes from a decorator."""
    if type(function) is MethodType:
        function = function.__func__
    if type(function) is not FunctionType or vars(function):
        return False
    return not function.__code__.co_flags & _SUSPENDS and function.__name__ != "<lambda>"


def is_async(step_function: object, starts_loop: Callable[[object], bool] | None = None) -> bool:
    """Returns whether a step function returns an awaitable, and so is called in the event loop.

    A decorator may wrap a plain function in an async function, or the other way round. A plain
    decorator that starts an event loop makes the function plain, if the caller can recognize such
    a decorator with `starts_loop`. [RUN-STEP-WRAPPED]
    """
    function = function_of(step_function)
    if is_async_def(function):
        return True
    if is_plain_def(function) or not callable(function):
        return False
    if is_mock(function):  # with a function as its spec, `inspect` takes any mock for async
        return hasattr(type(function), "assert_awaited")
    if iscoroutinefunction(function):
        return True
    if iscoroutinefunction(unwrap(function)):
        return starts_loop is None or not starts_loop(function)
    call = type(function).__call__
    is_function = bool(isroutine(function))
    if is_function:
        return False
    if not isroutine(call) or _promises_awaitable(call):
        return True
    return is_async(call, starts_loop)


def _promises_awaitable(function: object) -> bool:
    """Returns whether a function is annotated to return a coroutine, a task or the like."""
    try:
        return issubclass(hints.class_of(hints.return_annotation(function)), Awaitable)
    except KeyError, TypeError, NameError:
        return False


def returned_by(effect: object) -> Callable[[object], object]:
    """Returns the result type in a step function's own annotation.

    Raises: `Misconfigured`, saying what to write, when the annotation is missing or cannot be read.
    """
    function = effect if type(effect) is FunctionType else _annotated_function(effect)
    if type(function) is not FunctionType:
        return _read_return_type(function)
    found = _return_types.get(ref(function))
    if found is None:
        found = _return_types[ref(function, _return_types.pop)] = _read_return_type(function)
    return found


def _annotated_function(step_function: object) -> object:
    """Returns the function that has the annotation of a partial, a method or a callable object."""
    function = function_of(step_function)
    if isinstance(function, MethodType):
        function = function.__func__
    if isinstance(function, (FunctionType, BuiltinFunctionType)):
        return function
    call = unwrap(type(function).__call__)
    # For a decorator that is a class, use the annotation of its `__call__` only if that names a
    # real type. Otherwise use the wrapped function's.
    if hasattr(function, "__wrapped__"):
        with suppress(Misconfigured):
            returned = cast("object", returned_by(call))  # it may be `Any` or a type variable
            if returned not in (object, hints.ANY) and not isinstance(returned, TypeVar):
                return call
        return _annotated_function(getattr(function, "__wrapped__", None))
    return function if is_compiled(function) else call


def _read_return_type(decorated: object) -> Callable[[object], object]:
    function = unwrap(decorated) if callable(decorated) else decorated
    name = getattr(function, "__qualname__", repr(function))
    try:
        hint = hints.return_annotation(function)
    except KeyError, TypeError:
        raise Misconfigured(
            f"{name} does not say what it returns: {_how_to_annotate(function, name)}name the type "
            "in the step with returns=. There `returns=None` is the same as no type: for nothing, "
            "write `returns=type(None)`"
        ) from None
    except NameError as unknown:
        raise Misconfigured(
            f"what {name} returns cannot be read, because {unknown}: import or define it in the "
            "module, or name the type in the step with returns="
        ) from None
    # For a plain function that returns an awaitable, the result type is the awaited one.
    if get_origin(hint) in (Awaitable, Coroutine):
        hint = get_args(hint)[-1] or NoneType
    try:
        form_of(hint)
    except Misconfigured as refused:
        raise Misconfigured(f"`{name}` returns {hints.name_of(hint)}, and {refused}") from None
    # The cast holds because `form_of` has accepted the type as a parser.
    return cast("Callable[[object], object]", hint)


def _how_to_annotate(function: object, name: str) -> str:
    """Returns the first part of the advice for a function without a return annotation."""
    if isinstance(function, BuiltinFunctionType):
        return ""
    keyword = "async def" if is_async(function) else "def"
    return (
        f"write `{keyword} {name.rpartition('.')[2]}(...) -> str:`, or whatever it returns, "
        "`-> None` for nothing, or "
    )
