"""Runs the store's coroutines in the caller's thread, on the caller's blocking connection."""

from collections.abc import Awaitable
from typing import TypeVar

from durable_core.errors import Misconfigured

T = TypeVar("T")


def run_here(awaitable: Awaitable[T]) -> T:
    """Returns the result of a coroutine that never suspends. [GST-ANYWHERE]"""
    coroutine = awaitable.__await__()
    try:
        coroutine.send(None)
    except StopIteration as returned:
        result: T = returned.value
        return result
    coroutine.close()
    raise Misconfigured("this connection is async, and the call is not: use the async form")
