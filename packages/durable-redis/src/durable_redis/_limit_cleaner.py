"""Removes the keys of expired limits, which have no time to live: see `lua/include/places.lua`.

Whoever takes a slot removes some too. That is not enough once no limit of a partition is used any
more, or while the server is full and refuses to give a slot.
"""

import math
import time

from durable_redis._schema import Layout
from durable_redis._server import Server

_INTERVAL = 60.0  # seconds between two cleanups of a partition by one worker


class LimitCleaner:
    """Cleans up the partitions that a worker polls."""

    def __init__(self, server: Server, layout: Layout) -> None:
        self._server, self._layout = server, layout
        # For each partition, when its last cleanup ended, or infinity while one is running.
        self._last_cleanups = [time.monotonic()] * layout.partitions

    def start_if_due(self, partition: int) -> None:
        """Cleans up a partition in the background, if it is time to."""
        if time.monotonic() - self._last_cleanups[partition] >= _INTERVAL:
            self._last_cleanups[partition] = math.inf
            _ = self._server.background(self._clean_up(partition), "durable-redis limit cleanup")

    async def _clean_up(self, partition: int) -> None:
        keys = self._layout.of_all_limits(partition)
        try:
            has_more = True
            while has_more:
                has_more = await self._server.run("clean_up_limits", keys) == 1
        finally:
            self._last_cleanups[partition] = time.monotonic()
