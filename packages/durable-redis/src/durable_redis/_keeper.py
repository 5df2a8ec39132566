"""This store as the keeper of cached workflows: see `lua/include/keepers.lua`."""

import asyncio
from collections.abc import Awaitable
from datetime import timedelta
from typing import Literal
from weakref import WeakKeyDictionary

from durable_core.backend.microseconds import micros
from durable_core.contract import Pass, Turn
from durable_redis._schema import Layout
from durable_redis._server import Server

_STAYS_FULL = 0.01  # seconds without a `begin`, after which all partitions learn of a full keeper
_GRACE = 0.5  # seconds, as in the script


class Keeper:
    """Remembers what `prefer` has asked for, and says when no wakeup should wait for this store."""

    def __init__(self, server: Server, layout: Layout, name: str) -> None:
        self.name: str = name
        self.partitions: set[int] = set()  # those in which it may have a state
        self._server, self._layout = server, layout
        self._periods: WeakKeyDictionary[Pass, timedelta] = WeakKeyDictionary()
        self._soon_due: set[int] = set()  # the partitions in which a grace may be running
        self._rooms: dict[int, int] = {}  # what each of `partitions` has last learned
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
        """Notes a poll that another worker has to make if this one does not. [AFF-GRACE]"""
        # For what is due already, the script has woken another worker.
        if seconds is not None and 0 < seconds <= _GRACE:
            self._soon_due.add(partition)
        else:
            self._soon_due.discard(partition)

    def note_room(self, partition: int, room: int) -> None:
        """Notes the room that a poll reports to a partition."""
        self._rooms[partition] = room

    def outdated(self, room: int) -> list[int]:
        """Returns the partitions that need a poll to learn of its room. [AFF-ROOM]"""
        return [one for one in self.partitions if self._rooms.get(one) != room]

    async def wait_for(self, search: Awaitable[list[Turn]], limit: int) -> list[Turn]:
        """Awaits a search, and steps aside if it is cancelled or fills the worker. [AFF-ABSENT]"""
        self.cancel_timer()
        try:
            turns = await search
        except asyncio.CancelledError:
            self._step_aside("stopped")
            self.partitions.clear()
            self._periods.clear()
            raise
        # Only the partition that gave the turns knows.
        if len(turns) == limit and self._layout.partitions > 1:
            loop = asyncio.get_running_loop()
            self._telling = loop.call_later(_STAYS_FULL, self._step_aside, "full")
        return turns

    def cancel_timer(self) -> None:
        """Does not tell the partitions that it is full: it has room again, or the store closes."""
        if self._telling is not None:
            self._telling.cancel()

    def _step_aside(self, reason: Literal["full", "stopped"]) -> None:
        self._rooms.clear()
        for partition in self.partitions | self._soon_due:
            self._server.clean_up(self._tell(partition, reason))

    async def _tell(self, partition: int, reason: str) -> None:
        keys = self._layout.of_partition(partition)
        await self._server.run("step_aside", keys, self.name, reason)
