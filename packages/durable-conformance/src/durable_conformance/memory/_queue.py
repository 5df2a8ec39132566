"""The memory store's queue: which workflow is due next, and who sleeps until one is."""

import asyncio
import heapq
from datetime import datetime, timedelta
from typing import NamedTuple

from durable_conformance._instants import earlier
from durable_conformance._reference import Wakeup


class Sleeper:
    """One task that waits in its event loop and may be woken from any thread."""

    __slots__ = ("_event", "_loop")

    def __init__(self) -> None:
        self._event = asyncio.Event()
        self._loop = asyncio.get_running_loop()

    def wake(self) -> None:
        """Ends the sleep, or the next one."""
        try:
            self._loop.call_soon_threadsafe(self._event.set)
        except RuntimeError:
            # No case: the sleeper's event loop is closed, so there is nobody to wake.
            pass

    def rest(self) -> None:
        """Clears earlier wakeups. Call it before checking for work, so that none is missed."""
        self._event.clear()

    async def sleep(self, seconds: float | None) -> None:
        """Sleeps until woken, or for so many seconds."""
        try:
            async with asyncio.timeout(seconds):
                await self._event.wait()
        except TimeoutError:
            pass


class Hint(NamedTuple):
    """A heap entry that says when to check a workflow's wakeup.

    `order` is `due`, or earlier for an urgent one that is due. `drawn` breaks ties by arrival.
    """

    order: datetime
    drawn: int
    workflow: str
    due: datetime


class Position(NamedTuple):
    """Where a workflow stood in its queue, before its priority is applied."""

    due: datetime
    drawn: int


class Queue:
    """The wakeups of one queue, the longest due first.

    A heap of hints says when to look at which workflow; a hint that no longer fits its wakeup is
    dropped when it is met. The hint of an urgent workflow waits in a second heap until it is due,
    and then overtakes, as does the hint of one that keeps its position. A workflow that is due
    while its claim is live is parked until the claim ends. Guarded by the lock of the memory it
    belongs to.
    """

    def __init__(self) -> None:
        self.wakeups: dict[str, Wakeup] = {}
        self.sleepers: set[Sleeper] = set()
        self.paused = False
        self.asked: datetime | None = None
        self._hints: list[Hint] = []
        self._urgent_hints: list[Hint] = []
        self._ahead: dict[str, timedelta] = {}
        self._parked: set[str] = set()
        self._taken_at: dict[str, Position] = {}
        self._kept: dict[str, Position] = {}
        self._drawn = 0

    def put(self, workflow: str, wakeup: Wakeup | None, now: datetime, ahead: timedelta) -> None:
        """Sets or removes a workflow's wakeup. [STA-AHEAD]"""
        before = self.wakeups.get(workflow)
        self._ahead.pop(workflow, None)
        if wakeup is None:
            self.wakeups.pop(workflow, None)
            self._parked.discard(workflow)
            self._taken_at.pop(workflow, None)
            self._kept.pop(workflow, None)
            return
        self.wakeups[workflow] = wakeup
        if before is not None and wakeup.receipt not in (None, before.receipt):
            self._kept.pop(workflow, None)
        if ahead:
            self._ahead[workflow] = ahead
        hinted = before is not None and before.reason is None and before.due == wakeup.due
        if wakeup.reason is None and not hinted:
            self._hint(wakeup.due, workflow, now)

    def pop(self, now: datetime) -> str | None:
        """Returns the workflow that has been due longest. The caller must `put` or `park` it."""
        if self.paused:
            return None
        while self._urgent_hints and self._urgent_hints[0].due <= now:
            hint = heapq.heappop(self._urgent_hints)
            position = self._position(hint)
            order = earlier(position.due, self._ahead.get(hint.workflow, timedelta(0)))
            heapq.heappush(self._hints, hint._replace(order=order, drawn=position.drawn))
        while self._hints and self._hints[0].order <= now:
            hint = heapq.heappop(self._hints)
            wakeup = self.wakeups.get(hint.workflow)
            if wakeup is not None and wakeup.reason is None and wakeup.due <= hint.due:
                self._parked.discard(hint.workflow)
                self._taken_at[hint.workflow] = self._position(hint)
                return hint.workflow
        return None

    def keep_position(self, workflow: str) -> None:
        """Gives the next wakeup of a workflow the position of its delivery. [LIM-POSITION]"""
        if workflow in self._taken_at:
            self._kept[workflow] = self._taken_at[workflow]

    def keeps_position(self, workflow: str) -> bool:
        """Returns whether the next wakeup of a workflow has the position of its last delivery."""
        return workflow in self._kept

    def park(self, workflow: str, until: datetime, now: datetime) -> None:
        """Sets a due but claimed workflow aside until `unpark`, or `until` at the latest."""
        self._hint(until, workflow, now)
        self._parked.add(workflow)

    def unpark(self, workflow: str, now: datetime) -> None:
        """Makes a parked workflow available again, because its claim has ended."""
        if workflow in self._parked:
            self._parked.discard(workflow)
            self._hint(self.wakeups[workflow].due, workflow, now)

    def next_due(self) -> datetime | None:
        """Returns when the next workflow may become due, or `None` if there is none."""
        if self.paused:
            return None
        return min(
            (heap[0].due for heap in (self._hints, self._urgent_hints) if heap), default=None
        )

    def wake_sleepers(self) -> None:
        """Makes everybody who waits for a wakeup look again."""
        for sleeper in self.sleepers:
            sleeper.wake()

    def _position(self, hint: Hint) -> Position:
        own = Position(hint.due, hint.drawn)
        return min(self._kept.get(hint.workflow, own), own)

    def _hint(self, due: datetime, workflow: str, now: datetime) -> None:
        if len(self._hints) + len(self._urgent_hints) > 64 + 4 * len(self.wakeups):
            self._forget_stale_hints()
        heap = self._push(due, workflow)
        if due <= now or due <= heap[0].due:
            self.wake_sleepers()

    def _push(self, due: datetime, workflow: str) -> list[Hint]:
        """Adds a hint to the ordinary or the urgent heap, and returns that heap."""
        self._drawn += 1
        overtakes = workflow in self._ahead or workflow in self._kept
        heap = self._urgent_hints if overtakes else self._hints
        heapq.heappush(heap, Hint(due, self._drawn, workflow, due))
        return heap

    def _forget_stale_hints(self) -> None:
        """Rebuilds the heaps from the wakeups. Parked workflows are simply checked again."""
        self._parked.clear()
        self._hints.clear()
        self._urgent_hints.clear()
        for workflow, wakeup in self.wakeups.items():
            # No case: this check only saves a hint that `pop` would drop anyway.
            if wakeup.reason is None:
                self._push(wakeup.due, workflow)
