"""What a blocking client does during `simulate`: it uses that store, and never opens its own."""

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from typing import TypeVar, cast

from durable_core import Store
from durable_core._flow import as_queue
from durable_core.simulation import Simulator

S = TypeVar("S")
T = TypeVar("T")


def simulated_store(simulator: Simulator, options: Mapping[str, object]) -> Store:
    """Returns what stands for a client's store in one event loop."""
    return cast(
        "Store", simulator.open(str(as_queue(options.get("queue", "default"))))
    )  # as for `open`


def call_in_new_loop(function: Callable[[S], Awaitable[T]], store: S) -> T:
    """Makes a call to a store in memory, in the caller's thread."""

    async def call() -> T:
        return await function(store)

    return asyncio.run(call())
