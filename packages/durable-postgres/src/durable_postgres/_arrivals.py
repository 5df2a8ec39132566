"""Lets the calls of one process reach a wait list in the order in which they were made.

The server takes one call of a limit at a time, and sends the others away after 50 ms. A burst
would join in the order of its retries, and keep all connections from the steps that hold a slot.
"""

import asyncio
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager, suppress
from weakref import WeakValueDictionary

_LONGEST_WAIT = 5.0  # seconds; in an outage the calls must not time out one after the other
_MOST_SEEN = 10_000  # a burst may never end


class _Burst:
    """The concurrent calls for one limit, and the workflows that have had their turn."""

    def __init__(self) -> None:
        self.lock = asyncio.Lock()
        self.seen: set[str] = set()


class Arrivals:
    """Orders the calls for each limit."""

    def __init__(self) -> None:
        self._bursts: WeakValueDictionary[str, _Burst] = WeakValueDictionary()

    @asynccontextmanager
    async def turn(self, name: str, workflow: str) -> AsyncGenerator[None]:
        """Waits for earlier calls. A workflow that asks again does not: its slot may be free."""
        burst = self._bursts.setdefault(name, _Burst())
        has_lock = False
        if workflow not in burst.seen:
            with suppress(TimeoutError):
                async with asyncio.timeout(_LONGEST_WAIT):
                    has_lock = await burst.lock.acquire()
            if len(burst.seen) < _MOST_SEEN:
                burst.seen.add(workflow)
        try:
            yield
        finally:
            if has_lock:
                burst.lock.release()
