"""Keeps Ctrl+C from being taken for an error of the store."""

import asyncio
from collections.abc import Coroutine
from contextvars import Context


async def interruptible[T](call: Coroutine[object, object, T], context: Context | None = None) -> T:
    """Runs a call in a task of its own, for an `asyncio.Runner`.

    On Ctrl+C the runner cancels its main task, and raises `KeyboardInterrupt` only if that task
    ends as cancelled. The call may turn the cancellation into another error, or into a verdict.
    """
    main = asyncio.current_task()
    try:
        return await asyncio.create_task(call, context=context)
    finally:
        if main is not None and main.cancelling():
            raise asyncio.CancelledError
