"""Lets a command inspect or copy a store that `risks` would refuse."""

from collections.abc import Generator
from contextlib import contextmanager
from contextvars import ContextVar

# the messages of the refusals that were not raised, or `None` outside `only_reading`
waived: ContextVar[set[str] | None] = ContextVar("durable_waived_refusals", default=None)


@contextmanager
def only_reading() -> Generator[None]:
    """Accepts every risk for the stores that are opened inside."""
    token = waived.set(set())
    try:
        yield
    finally:
        waived.reset(token)


def waived_refusals() -> list[str]:
    """Returns why the stores that were opened inside `only_reading` would be refused outside."""
    return sorted(waived.get() or ())
