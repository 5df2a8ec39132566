"""The options for opening a store, and retries while it is unavailable."""

import asyncio
import time
from collections.abc import Awaitable, Callable
from typing import Final

from durable_flow import DurableError

PATIENCE: Final = 20.0
"""How many seconds a store may be unavailable."""


def options(url: str) -> dict[str, object]:
    """Return the options for `open`."""
    # All orders share one warehouse, so on a cluster their keys must be in its slot.
    return {"partitions": 1} if url.startswith("redis") else {}


async def insisted[T](call: Callable[[], Awaitable[T]], patience: float = PATIENCE) -> T:
    """Retry an idempotent call while the store is unavailable, whatever its driver raises."""
    until, pause = time.monotonic() + patience, 0.05
    while True:
        try:
            return await call()
        except DurableError:
            raise
        except Exception:
            if time.monotonic() > until:
                raise
        await asyncio.sleep(pause)
        pause = min(pause * 2, 1.0)
