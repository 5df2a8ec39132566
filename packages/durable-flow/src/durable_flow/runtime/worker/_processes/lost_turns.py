"""The supervisor's side of `--takeover-after`. [RUN-COMMAND-TAKEOVER]"""

import math
import time
from collections import deque
from collections.abc import Collection, Iterable
from typing import NamedTuple

from durable_flow.runtime.events import log
from durable_flow.runtime.worker._processes.messages import Held
from durable_flow.runtime.worker._processes.orphans import Orphans
from durable_flow.runtime.worker._processes.process import Process

# How many turns one process is asked to end at a time. So many messages fit into a pipe.
_MAX_ENDING = 10
_TICK = 0.05  # seconds


class _LostTurn(NamedTuple):
    turn: Held
    died_at: float


class LostTurns:
    """Keeps the turns of dead processes until a living process is asked to release them.

    Attributes:
        due_at: When `hand_over` may have something to do, by the monotonic clock.
    """

    def __init__(self, delay: float) -> None:
        self._delay = delay
        self._lost: deque[_LostTurn] = deque()  # the oldest first
        self._last_death = -math.inf
        self._logged_orphans: set[int] = set()
        self.due_at = math.inf

    def add(self, turns: Iterable[Held]) -> None:
        """Takes the turns that a process held, or had yet to end, when it died just now."""
        self._last_death = time.monotonic()
        self._lost.extend(_LostTurn(turn, self._last_death) for turn in turns)
        self.due_at = self._first_due_at

    def hand_over(self, processes: Collection[Process], orphans: Orphans) -> None:
        """Sends the turns that are due to the processes that run a worker."""
        now = time.monotonic()
        if now < self.due_at:
            return
        self._lost = deque(one for one in self._lost if now < one.died_at + one.turn.lease)
        if self._first_due_at <= now and not self._has_orphan(processes, orphans):
            for process in filter(_is_working, processes):
                while self._first_due_at <= now and len(process.ending) < _MAX_ENDING:
                    process.end_turn(self._lost.popleft().turn)
        self.due_at = max(self._first_due_at, now + _TICK)

    @property
    def _first_due_at(self) -> float:
        if not self._lost:
            return math.inf
        first = self._lost[0]
        # Once its lease has expired, a turn needs no takeover and is dropped.
        return first.died_at + min(self._delay, first.turn.lease)

    def _has_orphan(self, processes: Collection[Process], orphans: Orphans) -> bool:
        """Returns whether a subprocess may still do the work of a lost step."""
        left = set(orphans.outside([process.pid for process in processes]))
        # Warn only after a second, by which the subprocesses killed with their worker have ended.
        if time.monotonic() >= max(self._first_due_at, self._last_death) + 1:
            for pid in left - self._logged_orphans:
                log.warning("--takeover-after waits for pid %d, which a step has left running", pid)
            self._logged_orphans = left
        return bool(left)


def _is_working(process: Process) -> bool:
    return process.running_since is not None and not process.is_retired
