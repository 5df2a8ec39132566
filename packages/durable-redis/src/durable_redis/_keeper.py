"""Steers the next wakeup of a cached workflow to the worker that has it cached, its *keeper*.

Other workers leave the wakeup to the keeper for a short *grace* period, if the keeper has *room*:
free slots. See `lua/include/keepers.lua`.
"""

import asyncio
from collections.abc import Awaitable
from datetime import timedelta
from typing import Literal
from weakref import WeakKeyDictionary

from durable_core.backend.microseconds import micros
from durable_core.contract import Pass, Turn
from durable_redis._schema import Layout
from durable_redis._server import Server

# Seconds after which a worker that has no free slot, and has not polled again, tells all
# partitions.
_STAYS_FULL = 0.01
# Seconds for which other workers leave a wakeup to its keeper. The script has the same number.
_GRACE = 0.5


class Keeper:
    """Remembers what `prefer` has asked for, and withdraws it if the worker is full or stops."""

    def __init__(self, server: Server, layout: Layout, name: str) -> None:
        self.name: str = name
        self.partitions: set[int] = set()  # the partitions that may know it as a keeper
        self._server, self._layout = server, layout
        self._periods: WeakKeyDictionary[Pass, timedelta] = WeakKeyDictionary()
        self._soon_due: set[int] = set()  # the partitions in which a grace period may be running
        self._rooms: dict[int, int] = {}  # the free slots last reported to each partition
        self._telling: asyncio.TimerHandle | None = None

    def __repr__(self) -> str:
        return f"<Keeper {self.name} in {len(self.partitions)} partitions>"

    def prefer(self, holder: Pass, period: timedelta) -> None:
        """Notes a preference for the end of a turn."""
        self._periods[holder] = period

    def hint(self, holder: Pass) -> tuple[str, int] | tuple[()]:
        """Returns the last arguments of the script `pause`."""
        period = self._periods.pop(holder, None) if self._periods else None
        if period is None:
            return ()
        self.cancel_timer()
        self.partitions.add(self._layout.partition_of(holder.workflow))
        return self.name, micros(period)

    def note_next_poll(self, partition: int, seconds: float | None) -> None:
        """Notes whether a partition is due soon, so that another worker is woken if this one stops.

        Clauses: [AFF-GRACE]
        """
        # For what is due already, the script has woken another worker.
        if seconds is not None and 0 < seconds <= _GRACE:
            self._soon_due.add(partition)
        else:
            self._soon_due.discard(partition)

    def note_room(self, partition: int, room: int) -> None:
        """Notes the number of free slots that a poll reports to a partition."""
        self._rooms[partition] = room

    def outdated(self, room: int) -> list[int]:
        """Returns the partitions that have another number of free slots than `room`. [AFF-ROOM]"""
        return [one for one in self.partitions if self._rooms.get(one) != room]

    async def wait_for(self, search: Awaitable[list[Turn]], limit: int) -> list[Turn]:
        """Awaits a search for work. [AFF-ABSENT]

        If it is cancelled or fills all slots, other workers stop leaving wakeups to this one.
        """
        self.cancel_timer()
        try:
            turns = await search
        except asyncio.CancelledError:
            self._step_aside("stopped")
            self.partitions.clear()
            self._periods.clear()
            raise
        # Only the partition that gave the turns knows that this worker is full, so tell the others
        # soon.
        if len(turns) == limit and self._layout.partitions > 1:
            loop = asyncio.get_running_loop()
            self._telling = loop.call_later(_STAYS_FULL, self._step_aside, "full")
        return turns

    def cancel_timer(self) -> None:
        """Cancels the report that this worker is full: it has a free slot, or the store closes."""
        if self._telling is not None:
            self._telling.cancel()

    def _step_aside(self, reason: Literal["full", "stopped"]) -> None:
        self._rooms.clear()
        for partition in self.partitions | self._soon_due:
            self._server.clean_up(self._tell(partition, reason))

    async def _tell(self, partition: int, reason: str) -> None:
        keys = self._layout.of_partition(partition)
        await self._server.run("step_aside", keys, self.name, reason)
