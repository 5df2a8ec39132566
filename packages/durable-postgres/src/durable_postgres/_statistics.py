"""Keeps the planner's statistics in step with a burst: see `workflow_analyze_v1`."""

import asyncio
import logging
import time
from collections.abc import Awaitable, Callable
from contextvars import Context

# The statistics are checked after statements have returned so many rows. A write returns one row
# for each call.
_ROWS = 2_000
_PATIENCE = 1.0  # seconds from the beginning of a check in which callers wait for it
_REST = 60.0  # seconds without a check, after a failure and after closing
_CANCELLING = 1.0  # seconds that the server may take to end a check

log = logging.getLogger("durable_postgres")


class Statistics:
    """Has the server check its statistics now and then, and before a statement that reads much.

    One check runs at a time, in the background. Its failure is nobody's error: autovacuum does the
    work later, and other calls report an outage.
    """

    def __init__(self, analyze: Callable[[], Awaitable[object]]) -> None:
        self._analyze = analyze
        self._rows = 0
        self._checking: asyncio.Task[None] | None = None
        self._began = 0.0
        self._not_before = 0.0

    def count(self, rows: int) -> None:
        """Notes the work of a statement, and begins a check if one is due."""
        self._rows += rows
        if self._rows >= _ROWS:
            self._begin()

    async def check(self) -> None:
        """Begins a check, and waits for it unless it takes long."""
        self._begin()
        left = self._began + _PATIENCE - time.monotonic()
        if self._checking is not None and not self._checking.done() and left > 0:
            await asyncio.wait((self._checking,), timeout=left)

    def _begin(self) -> None:
        now = time.monotonic()
        if now >= self._not_before and (self._checking is None or self._checking.done()):
            self._rows, self._began = 0, now
            self._checking = asyncio.create_task(self._run(), context=Context())

    async def _run(self) -> None:
        try:
            await self._analyze()
        except Exception as error:
            log.info("the planner's statistics are left to autovacuum for now: %r", error)
            self._not_before = time.monotonic() + _REST

    async def aclose(self) -> None:
        """Ends the check that runs. The calls that are still in flight begin no other."""
        self._not_before = time.monotonic() + _REST
        # Cancel repeatedly: after the first cancellation, the driver waits for the server.
        while self._checking is not None and self._checking.cancel():
            await asyncio.wait((self._checking,), timeout=_CANCELLING)
