"""Lets a workflow leave the wait list of a removed limit as soon as the step has begun.

Clauses: [RUN-STEP-WITHDRAW-UNREACHED]

The store wakes one waiter at a time, and the next when that one leaves. So the time that each takes
to leave is multiplied by the length of the list.
"""

import asyncio
from asyncio.tasks import sleep
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import asynccontextmanager

_DELAYS = (0.002, 0.01, 0.05, 0.2)  # seconds; after these the worker's regular check takes over


@asynccontextmanager
async def leaving_early(
    may_leave: Callable[[], bool], leave: Callable[[], Awaitable[None]]
) -> AsyncGenerator[None]:
    """Polls `may_leave` a few times early in the block, and calls `leave` once it is true."""
    is_leaving = False

    async def watch() -> None:
        nonlocal is_leaving
        for delay in _DELAYS:
            await sleep(delay)
            if may_leave():
                is_leaving = True
                return await leave()

    watching = asyncio.create_task(watch())
    try:
        yield
    finally:
        if not is_leaving:
            watching.cancel()
        await asyncio.wait([watching])
