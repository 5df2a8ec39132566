"""What a blocking client does during `simulate`: it uses that store, and never opens its own."""

import asyncio
import threading
from collections.abc import Awaitable, Callable, Mapping
from typing import cast

from durable_core import Store
from durable_core.engines.values import as_queue
from durable_core.simulation import Simulator


class _ThisThread(threading.local):
    """Lets a test's thread keep running steps while it waits for a workflow.

    Django's tests run steps in the test's own thread, which therefore must not just block.
    """

    serve_during: Callable[[Callable[[], object]], object] | None = None


this_thread = _ThisThread()


def simulated_store(simulator: Simulator, options: Mapping[str, object]) -> Store:
    """Returns the simulated store that replaces a client's own, for use in one event loop."""
    return cast(
        "Store", simulator.open(str(as_queue(options.get("queue", "default"))))
    )  # it can do what a store from `durable_flow.open` can


def call_in_new_loop[S, T](function: Callable[[S], Awaitable[T]], store: S) -> T:
    """Makes a call to a store in memory, in the caller's thread."""

    async def call() -> T:
        return await function(store)

    return asyncio.run(call())


def call_and_wait[S, T](function: Callable[[S], Awaitable[T]], store: S) -> T:
    """Like `call_in_new_loop`, but runs this thread's steps while the call waits for a workflow."""
    if (serve_during := this_thread.serve_during) is None:
        return call_in_new_loop(function, store)
    # The cast holds because `serve_during` returns the result of the function that it is given.
    return cast("T", serve_during(lambda: call_in_new_loop(function, store)))
