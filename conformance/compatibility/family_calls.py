"""Prints how often families that nobody revives or deletes call the store, as JSON.

It runs under a release.
"""

import asyncio
import inspect
import json
from collections import Counter
from collections.abc import Awaitable, Callable
from contextlib import nullcontext, suppress
from contextvars import ContextVar
from datetime import timedelta
from functools import wraps
from itertools import product
from unittest import mock

from durable_conformance.testing import ManualClock, MemoryDurable
from durable_core import Retry, Run, StepFailed, Worker, cancel, start

CALLS = Counter[str]()
FAMILY = ContextVar("family", default="")  # empty while the store calls itself


def counted(method: Callable[..., Awaitable[object]]) -> Callable[..., Awaitable[object]]:
    """Returns a method that counts its calls."""

    @wraps(method)
    async def call(*arguments: object, **options: object) -> object:
        if family := FAMILY.get():
            CALLS[family] += 1
        token = FAMILY.set("")
        try:
            return await method(*arguments, **options)
        finally:
            FAMILY.reset(token)

    return call


async def run_family(end: str, deadline: timedelta | None) -> None:
    """Runs a parent and its child until they have ended."""

    async def ship() -> None:
        if end != "finished":
            raise ConnectionError("the carrier is unavailable")

    async def shipment(run: Run) -> None:
        if end == "cancelled":
            await run.awaiting("packed", bool)
        await run.step("ship", ship, retry=Retry(attempts=1, count_lost=end == "counted"))

    async def order(run: Run) -> None:
        with suppress(StepFailed) if end == "caught" else nullcontext():
            await run.child("deliver", "shipment/1", returns=object)

    store = MemoryDurable(clock=ManualClock())
    await start(store, "order/1", deadline=deadline)
    while await store.result("order/1") is None:
        await Worker(store, limit=1).settle({"order": order, "shipment": shipment})
        if end == "cancelled":
            await cancel(store, "order/1")


async def main() -> None:
    """Counts all calls but those with which a worker asks for work."""
    store = MemoryDurable()
    for part in type(store), type(store.checkpointer), type(store.scheduler):
        for name, method in inspect.getmembers(part, inspect.iscoroutinefunction):
            if not name.startswith(("_", "begin")):
                setattr(part, name, counted(method))
    ends = "finished", "failed", "counted", "caught", "cancelled"
    for end, deadline in product(ends, (None, timedelta(days=1))):
        FAMILY.set(f"{end}, deadline {deadline}")
        await run_family(end, deadline)
    print(json.dumps(CALLS))


if __name__ == "__main__":
    # The heartbeat ticks by real time, so a stalled run would have more calls.
    with mock.patch("durable_core.worker._loop._MOVED_CLOCK", 3600):
        asyncio.run(main())
