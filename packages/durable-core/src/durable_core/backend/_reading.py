"""Lets a command inspect or copy a store that `risks` would refuse."""

from collections.abc import Generator
from contextlib import contextmanager
from contextvars import ContextVar

is_only_reading: ContextVar[bool] = ContextVar("durable_is_only_reading", default=False)


@contextmanager
def only_reading() -> Generator[None]:
    """Accepts every risk for the stores that are opened inside."""
    token = is_only_reading.set(True)
    try:
        yield
    finally:
        is_only_reading.reset(token)
