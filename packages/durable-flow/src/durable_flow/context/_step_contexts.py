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
    """Turns off the step contexts, for async steps that only call the store.

    A step context that was written for plain jobs may not work in an async step.
    """
    token = step_factories.set(())
    try:
        yield
    finally:
        # `reset` fails if the garbage collector closes the coroutine in another context.
        with suppress(ValueError):
            step_factories.reset(token)
