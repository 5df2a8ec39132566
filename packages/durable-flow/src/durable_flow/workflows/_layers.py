"""Looks through the decorators of a function."""

import inspect
from collections.abc import Callable
from functools import partial


def layers_of(function: Callable[..., object]) -> list[object]:
    """Returns a callable and what it calls in turn, down to the function with the annotations."""
    unwrapped = inspect.unwrap(function)
    if unwrapped is not function:
        return [function, *layers_of(unwrapped)]
    if isinstance(function, partial):
        return [function, *layers_of(function.func)]
    call = type(function).__call__
    return [function, *layers_of(call)] if inspect.isfunction(call) else [function]
