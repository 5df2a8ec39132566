"""Lets concurrent calls share one refresh of the records.

    await asyncio.gather(*(run.ask(item, stock, item, 1) for item in items))  # thousands

Concurrent refreshes begin at the same position, so each would load the records of all other calls.
Test: `test_parallel_asks_do_not_read_the_records_of_all_others`.
"""

import asyncio
from collections.abc import Awaitable, Callable


class SharedRefresh:
    """Runs one refresh at a time. Each serves all callers that asked before it began."""

    def __init__(self) -> None:
        self._lock = asyncio.Lock()
        self._begun = 0  # the number of the latest refresh
        self._ended = 0  # the number of the latest refresh that succeeded

    async def run(self, refresh: Callable[[], Awaitable[None]]) -> None:
        """Returns once a refresh has ended that began after this call."""
        too_old = self._begun
        async with self._lock:
            if self._ended <= too_old:
                self._begun += 1
                await refresh()
                self._ended = self._begun
