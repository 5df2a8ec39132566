"""Deletes the workflows that finished longer ago than a retention period."""

import asyncio
import logging
import time
from collections.abc import Awaitable, Callable
from datetime import timedelta

import psycopg

from durable_core.keys import check_duration

log = logging.getLogger("durable_postgres")

_LONGEST_PAUSE = 30.0  # seconds between two purges
_LAST = 1.0  # seconds that a purge may still take when the store is closed


class Retention:
    """Purges in the background, so that a worker takes workflows meanwhile.

    `sweep` deletes what finished longer ago than the period that it is given.

    Clauses: [DUR-RETENTION]
    """

    def __init__(self, period: timedelta, sweep: Callable[[timedelta], Awaitable[object]]) -> None:
        check_duration(period, "retention")
        self._period = period
        self._sweep = sweep
        self._pause = min(period.total_seconds() / 2, _LONGEST_PAUSE)
        self._next = time.monotonic()
        self._sweeping: asyncio.Task[None] | None = None

    def sweep_if_due(self) -> float:
        """Begins a purge if one is due, and returns the seconds until the next one is."""
        now = time.monotonic()
        if now >= self._next:
            self._next = now + self._pause
            if self._sweeping is None or self._sweeping.done():
                self._sweeping = asyncio.create_task(self._sweep_or_log())
        return self._next - now

    async def _sweep_or_log(self) -> None:
        try:
            await self._sweep(self._period)
        except psycopg.Error as error:
            log.warning("expired workflows were not deleted, and the next purge retries: %s", error)

    async def settle(self) -> None:
        """Waits briefly for the purge that is running."""
        if self._sweeping is not None and not self._sweeping.done():
            await asyncio.wait((self._sweeping,), timeout=_LAST)

    async def aclose(self) -> None:
        """Ends the purge that is running, between two of its batches."""
        await self.settle()
        if self._sweeping is not None and self._sweeping.cancel():
            await asyncio.wait((self._sweeping,), timeout=_LAST)
