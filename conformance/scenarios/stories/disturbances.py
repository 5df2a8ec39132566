"""What happens to the store calls of one run. All times are in virtual seconds."""

import asyncio
import random
from collections.abc import Callable

from conformance.scenarios.stories.calls import CLIENT, Point
from conformance.scenarios.stories.world import world

STALL = 1.3  # longer than several actions of the client, and than a worker's poll


class Disturbance:
    """Lists the points of a run. A subclass disturbs the one at `position`, if that is given.

    Attributes:
        patience: How long a story waits for anything. The default is too short for a lease or a
            reserved slot to expire, and for a waiter's own look.
        stalls: The length of each stall so far.
    """

    patience = 8.0

    def __init__(self, position: int | None = None) -> None:
        self.position = position
        self.points: list[Point] = []
        self.stalls: list[float] = []

    def __str__(self) -> str:
        if self.position is None:
            return "undisturbed"
        return f"{type(self).__name__.lower()} {self.position}, {self.points[self.position]}"

    async def reach(self, point: Point, kill: Callable[[str], None]) -> None:
        self.points.append(point)

    def positions(self) -> list[int]:
        """Returns where other runs should be disturbed, after an undisturbed run."""
        return list(range(len(self.points)))

    def _is_at_position(self) -> bool:
        return len(self.points) - 1 == self.position

    async def _stall(self, seconds: float) -> None:
        self.stalls.append(seconds)
        await asyncio.sleep(seconds)


class Stall(Disturbance):
    """Holds back one call, or its reply."""

    def __init__(self, position: int | None = None) -> None:
        super().__init__(position)
        self._replies: dict[tuple, int] = {}
        self._redundant: set[int] = set()

    async def reach(self, point, kill) -> None:
        await super().reach(point, kill)
        if self.position is None:
            self._note_if_redundant(point)
        elif self._is_at_position():
            await self._stall(STALL)

    def positions(self) -> list[int]:
        return [one for one in super().positions() if one not in self._redundant]

    def _note_if_redundant(self, point: Point) -> None:
        """A late reply equals a late next call, if the task does nothing between the two."""
        moment = asyncio.current_task(), asyncio.get_running_loop().time(), len(world.done)
        if point.side == "after":
            self._replies[moment] = len(self.points) - 1
        elif moment in self._replies:
            self._redundant.add(self._replies.pop(moment))


class Crash(Disturbance):
    """Kills a worker before one call. The end of every workflow is slow to be stored, too."""

    patience = 200.0  # leases have to expire

    async def reach(self, point, kill) -> None:
        await super().reach(point, kill)
        if self._is_at_position():
            kill(point.caller)
        elif point.side == "before" and point.method in ("finish", "fail"):
            await self._stall(0.01)

    def positions(self) -> list[int]:
        return [
            position
            for position, point in enumerate(self.points)
            if point.side == "before" and point.caller != CLIENT
        ]


class RandomStalls(Disturbance):
    """Stalls at a quarter of all points, for the faults that need several slow calls."""

    patience = 40.0

    def __init__(self, seed: int) -> None:
        super().__init__()
        self._seed = seed
        self._chance = random.Random(seed)

    def __str__(self) -> str:
        return f"seed {self._seed}"

    async def reach(self, point, kill) -> None:
        await super().reach(point, kill)
        if self._chance.random() < 0.25:
            longest = self._chance.choice([0.001, 0.01, 0.1, 0.4])
            await self._stall(self._chance.uniform(0, longest))
