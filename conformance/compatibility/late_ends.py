"""Leaves stuck parents: `python -m conformance.compatibility.late_ends URL`.

It runs under 0.7, with a store that is slow to take the end of a revived child.
"""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Awaitable, Callable
from datetime import timedelta

import durable_core
import durable_flow.runtime
from durable_core import Retry, Store
from durable_core.contract import Turn
from durable_flow.runtime import Run, Worker, status

STUCK = "deleted", "failed", "finished", "timed"
_attempted = set[str]()


async def ship(key: str) -> None:
    """Fails at first, and for "failed" always."""
    if key not in _attempted or key == "failed":
        _attempted.add(key)
        raise OSError("the carrier is unavailable")


async def shipment(run: Run) -> None:
    """After its revival, "healthy" is still at work."""
    key = await run.input(str)
    await run.step("ship", ship, key, retry=Retry(attempts=1))
    if key in ("healthy", "deleted"):
        await run.awaiting("delivered", bool)


async def order(run: Run) -> None:
    """Fails with its child."""
    key = await run.input(str)
    await run.child("deliver", f"shipment/{key}", key, returns=object)


FUNCTIONS = {"order": order, "shipment": shipment}


async def _until(store: Store, workflow: str, *states: str) -> None:
    async with asyncio.timeout(60):
        while (one := await status(store, workflow)) is None or one.state not in states:  # noqa: ASYNC110
            await asyncio.sleep(0.02)


def _delay(store: Store, method: str) -> None:
    """Holds back the end of a child until its parent has looked for it."""
    real: Callable[..., Awaitable[object]] = getattr(type(store), method)

    async def slow(self: Store, turn: Turn, *arguments: object, **options: object) -> object:
        key = turn.holder.workflow.partition("/")[2]
        await _until(store, f"order/{key}", "waiting", "sleeping")
        return await real(self, turn, *arguments, **options)

    setattr(type(store), method, slow)


async def main(url: str) -> None:
    """Lets each order fail, and revives it."""
    keys = *STUCK, "healthy"
    async with durable_core.open(url) as store:
        for key in keys:
            deadline = timedelta(days=1) if key == "timed" else None
            await durable_flow.runtime.start(store, f"order/{key}", key, deadline=deadline)
        await Worker(store).settle(FUNCTIONS)
        _delay(store, "finish")
        _delay(store, "fail")
        async with Worker(store).running(FUNCTIONS):
            for key in keys:
                await durable_flow.runtime.revive(store, f"order/{key}")
                await _until(store, f"order/{key}", "waiting", "sleeping")
                await _until(store, f"shipment/{key}", "waiting", "finished", "failed")
        await durable_flow.runtime.delete(store, "shipment/deleted")
        await Worker(store).settle(FUNCTIONS)


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1]))
