"""Calls a function between the iterations ("turns") of the event loop, where a timeout fires.

A callback that always schedules itself again would spin while a server works, and the number of
turns would depend on the server's speed. So this one rests after a turn that has scheduled nothing,
and resumes with the next `call_soon`, through which each task and each future wakes.
"""

import asyncio
from collections.abc import Callable, Generator
from contextlib import contextmanager
from contextvars import Context
from unittest.mock import patch
from weakref import WeakSet

_BRIEF = 0.05  # seconds
_lasting_tasks: WeakSet[asyncio.Task[object]] = WeakSet()


async def let_brief_tasks_end() -> None:
    """Waits for tasks that earlier calls have left running, such as a notification.

    Their loop iterations would be counted too, so that a series of cancellations could skip a point
    of its call. A task that outlasts one wait, such as a listener, is not waited for again.
    """
    if tasks := asyncio.all_tasks() - {asyncio.current_task(), *_lasting_tasks}:
        _, lasting = await asyncio.wait(tasks, timeout=_BRIEF)
        _lasting_tasks.update(lasting)


class _Ticker:
    def __init__(self, loop: asyncio.AbstractEventLoop, act: Callable[[], object]) -> None:
        self._call_soon = loop.call_soon
        self._act = act
        self._has_work = False
        self._next: asyncio.Handle | None = self._call_soon(self._tick)

    def call_soon(
        self, callback: Callable[..., object], *args: object, context: Context | None = None
    ) -> asyncio.Handle:
        """Replaces the loop's `call_soon`, and resumes the ticks when work is scheduled."""
        self._has_work = True
        if self._next is None:
            self._next = self._call_soon(self._tick)
        return self._call_soon(callback, *args, context=context)

    def _tick(self) -> None:
        self._act()  # first, so that a task which it wakes runs before the next tick
        self._next = self._call_soon(self._tick) if self._has_work else None
        self._has_work = False

    def stop(self) -> None:
        """Stops calling `act`, even if somebody has kept a reference to the patched `call_soon`."""
        self._act = lambda: None


@contextmanager
def between_turns(act: Callable[[], object]) -> Generator[None]:
    """Calls `act` before each turn in which a task or a future wakes, and before the loop idles."""
    loop = asyncio.get_running_loop()
    ticker = _Ticker(loop, act)
    try:
        with patch.object(loop, "call_soon", ticker.call_soon):
            yield
    finally:
        ticker.stop()
