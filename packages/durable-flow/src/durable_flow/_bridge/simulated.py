"""What a blocking client does during `simulate`: it uses that store, and never opens its own."""

import asyncio
import threading
from collections.abc import Awaitable, Callable, Mapping
from typing import cast

from durable_core import Store
from durable_core.engines.values import as_queue
from durable_core.simulation import Simulator


class _ThisThread(threading.local):
    """Django's tests run steps in the test's thread, which therefore must not just block."""

    serve_during: Callable[[Callable[[], object]], object] | None = None


this_thread = _ThisThread()


def simulated_store(simulator: Simulator, options: Mapping[str, object]) -> Store:
    """Returns what stands for a client's store in one event loop."""
    return cast(
        "Store", simulator.open(str(as_queue(options.get("queue", "default"))))
    )  # as for `open`


def call_in_new_loop[S, T](function: Callable[[S], Awaitable[T]], store: S) -> T:
    """Makes a call to a store in memory, in the caller's thread."""

    async def call() -> T:
        return await function(store)

    return asyncio.run(call())


def call_and_wait[S, T](function: Callable[[S], Awaitable[T]], store: S) -> T:
    """Is `call_in_new_loop` for a call that may wait for a workflow."""
    if (serve_during := this_thread.serve_during) is None:
        return call_in_new_loop(function, store)
    return cast("T", serve_during(lambda: call_in_new_loop(function, store)))  # its result
