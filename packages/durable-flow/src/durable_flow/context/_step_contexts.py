"""Changes the step contexts of the later steps of the calling workflow."""

from collections.abc import Callable, Generator
from contextlib import AbstractContextManager, suppress

from durable_core.frozen import contextmanager
from durable_flow.runtime._interface.steps import step_factories


def add_step_context(factory: Callable[[], AbstractContextManager[object]]) -> None:
    """Adds a step context, unless the steps already have it."""
    if factory not in step_factories.get():
        step_factories.set((*step_factories.get(), factory))


@contextmanager
def without_step_contexts() -> Generator[None]:
    """For async steps that call only the store: a context for plain jobs may not work in them."""
    token = step_factories.set(())
    try:
        yield
    finally:
        with suppress(ValueError):  # the garbage collector closes a coroutine in any context
            step_factories.reset(token)
