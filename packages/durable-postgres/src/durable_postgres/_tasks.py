"""Starts the tasks that finish their work when their caller is cancelled."""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine
from contextlib import AsyncExitStack


def start_now[T](work: Coroutine[object, object, T]) -> asyncio.Task[T]:
    """Starts a task, which runs up to its first wait before this returns.

    So a statement is on its way to the server while the event loop runs what was ready before.
    """
    return asyncio.Task(work, loop=asyncio.get_running_loop(), eager_start=True)


def shielded[T](task: asyncio.Task[T]) -> asyncio.Future[T]:
    """Like `asyncio.shield`, but logs no error that comes after the caller was cancelled."""
    return forward(task, task.get_loop().create_future())


def forward[T](task: asyncio.Task[T], reply: asyncio.Future[T]) -> asyncio.Future[T]:
    """Returns `reply`, which gets the outcome of a task unless it is cancelled before."""

    def settle(_: object) -> None:
        if task.cancelled():
            reply.cancel()
            return
        error = task.exception()  # always retrieved, or asyncio would log it
        if reply.done():
            return
        if error is None:
            reply.set_result(task.result())
        else:
            reply.set_exception(error)

    if task.done():
        settle(task)
    else:
        task.add_done_callback(settle)
    return reply


async def close_all(*closers: Callable[[], Awaitable[None]]) -> None:
    """Awaits each function in turn, even if the caller is cancelled or one of them raises.

    That takes a task of its own, because a cancelled scope of anyio interrupts every wait.
    """
    stack = AsyncExitStack()
    for closer in reversed(closers):
        stack.push_async_callback(closer)
    await shielded(start_now(stack.aclose()))
