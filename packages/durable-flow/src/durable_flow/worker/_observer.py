"""The observer that `--observer` names for the worker command."""

import inspect
from contextlib import AbstractAsyncContextManager, AbstractContextManager, AsyncExitStack
from typing import Never, cast

from durable_core import Durable
from durable_core.errors import Misconfigured, shortened
from durable_core.events import Observer


async def open_observer(factory: object, store: Durable[Never], stack: AsyncExitStack) -> Observer:
    """Calls the application's function with the store. A context manager is entered on `stack`."""
    if not callable(factory):
        raise Misconfigured(
            f"--observer is {shortened(factory)}: name a function that takes the store"
        )
    made: object = factory(store)
    # Context managers first: those of `contextlib` are callable too. `isinstance` cannot tell what
    # they yield, hence the casts.
    if isinstance(made, AbstractAsyncContextManager):
        made = await stack.enter_async_context(cast("AbstractAsyncContextManager[object]", made))
    elif isinstance(made, AbstractContextManager):
        made = stack.enter_context(cast("AbstractContextManager[object]", made))
    elif inspect.isawaitable(made):
        made = await made
    if not callable(made) or inspect.iscoroutinefunction(made):
        raise Misconfigured(
            f"the function of --observer gave {shortened(made)}: it must return or yield a plain "
            "function that takes an event, or an object such as Telemetry(store)"
        )
    return made
