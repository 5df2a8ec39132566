"""Asks the store to bring a cached workflow back to this worker.

[RUN-CACHE-STAYS] A worker that caches a workflow asks a store with `Affinity` for the workflow's
    next wakeup, unless the worker takes no more work.
[RUN-CACHE-SPREADS] A worker with several turns leaves some wakeups of cached workflows to any
    worker: about one in 20 for each other turn, or all while the turns compete for its CPU. The
    longer their histories are, the fewer it leaves. It also leaves fewer after it has taken over a
    long workflow itself.

Reason for RUN-CACHE-SPREADS: Workflows that one worker took in a burst would otherwise share its
core, its model or its pool indefinitely. Whatever the bottleneck is, turns pile up before it. But
each move costs a replay, and unbounded moves would overload a busy fleet.
"""

import math
import time
from datetime import timedelta

from durable_core.contract import Affinity, Turn, offers
from durable_flow.runtime.worker._settings import WorkerSettings

_BUSY = 0.7  # the share of one core from which the process counts as busy
_SAMPLE = 0.1  # the shortest time, in seconds, over which CPU use is measured
# Each time a cached workflow pauses, the worker's other running turns count as overlaps. After so
# many overlaps, one workflow is left to any worker.
_OVERLAPS_PER_MOVE = 20
_OVERLAPS_AFTER_TAKEOVER = 80
_MOVED_RECORDS = 100  # records per second that a busy worker may leave for others to replay
_BURST = 3.0  # seconds of unused `_MOVED_RECORDS` that a worker may save up


class Preferences:
    """Decides which cached workflows a worker asks the store to deliver to it again."""

    def __init__(self, settings: WorkerSettings) -> None:
        self._monotonic = settings.monotonic
        self._sampled_at = self._monotonic()
        self._sampled_cpu = time.process_time()
        self._is_busy = False
        self._overlaps_to_move = _OVERLAPS_PER_MOVE
        self._next_move = -math.inf

    def ask(
        self, store: object, turn: Turn, period: timedelta, *, records: int, other_turns: int
    ) -> None:
        """Asks for the workflow's next wakeup, or leaves it to any worker to spread the load."""
        if not offers(store, Affinity):
            return
        now = self._monotonic()
        self._sample(now)
        self._overlaps_to_move -= other_turns
        is_loaded = self._is_busy or self._overlaps_to_move <= 0
        if other_turns and is_loaded and now >= self._next_move:
            self._overlaps_to_move = _OVERLAPS_PER_MOVE
            self._next_move = max(self._next_move, now - _BURST) + records / _MOVED_RECORDS
        else:
            store.prefer(turn, period)

    def note_takeover(self) -> None:
        """Notes that this worker has just replayed a long workflow, which it now caches.

        The worker then waits longer before it leaves another workflow to others. Workers that all
        wait for a slow store would otherwise keep swapping their workflows.
        """
        self._overlaps_to_move = _OVERLAPS_AFTER_TAKEOVER

    def _sample(self, now: float) -> None:
        elapsed = now - self._sampled_at
        if elapsed >= _SAMPLE:
            cpu = time.process_time()
            self._is_busy = cpu - self._sampled_cpu > _BUSY * elapsed
            self._sampled_at, self._sampled_cpu = now, cpu
