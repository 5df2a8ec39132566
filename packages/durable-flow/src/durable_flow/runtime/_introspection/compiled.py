"""Finds a function that was compiled to machine code, as by Cython, Nuitka or mypyc."""

from collections.abc import Callable
from functools import partial
from inspect import unwrap
from types import FunctionType, MethodType

from durable_core.engines.values import is_compiled


def _runs_compiled(function: object) -> bool:
    """Like `is_compiled`, but false for an object of a Python class that forwards `__code__`."""
    return type(type(function).__call__) is not FunctionType and is_compiled(function)


def compiled_function_in(function: object, is_exempt: Callable[[object], bool]) -> object | None:
    """Returns the function inside decorators, partials, methods and objects, if compiled.

    The search ends at a layer that `is_exempt`.
    """
    function = unwrap(function, stop=is_exempt) if callable(function) else function
    if type(function) is FunctionType or is_exempt(function):
        return None
    if isinstance(function, partial):
        return compiled_function_in(function.func, is_exempt)
    if type(function) is MethodType:
        return compiled_function_in(function.__func__, is_exempt)
    return next(filter(_runs_compiled, (function, unwrap(type(function).__call__))), None)
