"""Marks the steps that only keep a record, so that no step context surrounds them."""

from collections.abc import Awaitable, Callable
from typing import TypeVar

F = TypeVar("F", bound=Callable[..., Awaitable[object]])


def internal_step(function: F) -> F:
    """Marks a step function that runs no code of the application."""
    vars(function)["__durable_internal__"] = True
    return function
