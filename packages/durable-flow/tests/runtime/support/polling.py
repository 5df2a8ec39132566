"""Waits in real time for what nothing announces."""

import asyncio
import inspect
from collections.abc import Callable

_PATIENCE = 120  # seconds
_FIRST_PAUSE, _LONGEST_PAUSE = 0.001, 0.01


async def until(condition: Callable[[], object]) -> None:
    """Waits until a plain or async function returns a true value. Raises: `TimeoutError`."""
    pause = _FIRST_PAUSE
    async with asyncio.timeout(_PATIENCE):
        while not await _holds(condition):
            await asyncio.sleep(pause)
            pause = min(pause * 1.1, _LONGEST_PAUSE)


async def _holds(condition: Callable[[], object]) -> object:
    value = condition()
    return await value if inspect.iscoroutine(value) else value
