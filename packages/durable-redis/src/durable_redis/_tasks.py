"""Awaits work that goes on when its caller is cancelled."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack


async def shielded[T](work: asyncio.Future[T]) -> T:
    """Like `asyncio.shield`, but logs no error that comes after the caller was cancelled."""
    if not work.done():
        try:
            await asyncio.wait((work,))
        except asyncio.CancelledError:
            work.add_done_callback(lambda ended: ended.cancelled() or ended.exception())
            raise
    return work.result()


async def close_all(*closers: Callable[[], Awaitable[None]]) -> None:
    """Awaits each function in turn, even if the caller is cancelled or one of them raises.

    That takes a task of its own, because a cancelled scope of anyio interrupts every wait.
    """
    stack = AsyncExitStack()
    for closer in reversed(closers):
        stack.push_async_callback(closer)
    await shielded(asyncio.create_task(stack.aclose(), name="durable-redis close"))
