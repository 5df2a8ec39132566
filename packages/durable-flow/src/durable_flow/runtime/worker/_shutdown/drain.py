"""Decides which steps a worker still begins during a graceful shutdown.

[RUN-WORK-BOUNDARY] After a signal no step begins: a workflow is requeued when the running steps
    have ended. After `drain()` steps still begin in the first fifth of the grace period, so short
    workflows finish, unless the time left is less than the step's `within` or, without `within`,
    than twice the slowest step of the pass.
"""

import asyncio
import math
import time
from collections.abc import Callable
from datetime import timedelta

from durable_flow.runtime.worker._shutdown.interrupted_attempts import InterruptedAttempts

_EARLY_PART = 0.2  # the part of the grace period in which new steps may still begin
_MARGIN = 2  # a step may take so many times as long as the slowest one before it
_POLL = 0.01  # seconds between two checks whether the other steps of a pass have ended


class Grace:
    """The grace period of a worker's shutdown."""

    def __init__(self, length: timedelta) -> None:
        self._length = length.total_seconds()
        self.ends: float = math.inf  # by `time.monotonic`
        self._last_begin = math.inf
        # While the worker retires, a pass begins no further step once one has ended.
        # [RUN-WORK-RETIRE]
        self.is_retiring = False

    def start(self) -> None:
        """Starts the grace period. New steps may begin only in its first fifth."""
        now = time.monotonic()
        self.ends = now + self._length
        self._last_begin = min(self._last_begin, now + self._length * _EARLY_PART)

    def close(self) -> None:
        """Lets no further step begin."""
        self._last_begin = -math.inf

    def covers(self, seconds: float) -> bool:
        """Returns whether a step that is expected to take so long may begin now."""
        now = time.monotonic()
        return now < self._last_begin and now + seconds < self.ends


class PassShutdown:
    """Stops one pass at a step boundary when the grace period could cut off the next step.

    `is_busy` says whether other steps of the pass are running, and `hand_back` ends the pass.
    """

    def __init__(
        self,
        grace: Grace,
        is_busy: Callable[[], bool],
        hand_back: Callable[[], object],
        interrupted: InterruptedAttempts,
    ) -> None:
        self._grace = grace
        self._is_busy = is_busy
        self._hand_back = hand_back
        self._interrupted = interrupted
        self._has_step_ended = False
        self._slowest = 0.0
        self._stopped = 0  # steps that wait in `stop`
        self._timer: asyncio.TimerHandle | None = None

    def note(self, began: float) -> None:
        """Notes that a step has ended. `began` is the step's start, by `time.monotonic`."""
        self._has_step_ended = True
        self._slowest = max(self._slowest, time.monotonic() - began)

    def would_excuse(self, step: str, error: BaseException) -> bool:
        """Returns what `excuse` would return now, and records nothing."""
        return self._interrupted.would_excuse(step, error)

    async def excuse(self, step: str, error: BaseException) -> bool:
        """Returns whether a failed attempt is requeued, because a signal may be the cause."""
        return await self._interrupted.excuse(step, error)

    def admits(self, within: timedelta | None) -> bool:
        """Returns whether a step may begin now. `within` is the step's declared time."""
        if self._grace.is_retiring and self._has_step_ended:
            return False
        expected = self._slowest * _MARGIN if within is None else within.total_seconds()
        return self._grace.covers(expected)

    async def stop(self) -> None:
        """Blocks a step that may not begin. The pass is requeued once no other step runs."""
        loop = asyncio.get_running_loop()
        self._stopped += 1
        if self._timer is None:
            self._timer = loop.call_later(_POLL, self._hand_back_when_idle)
        try:
            await loop.create_future()
        finally:
            self._stopped -= 1

    def _hand_back_when_idle(self) -> None:
        # The workflow has cancelled the blocked steps, and may finish without beginning another.
        if not self._stopped:
            self._timer = None
        elif self._is_busy():
            self._timer = asyncio.get_running_loop().call_later(_POLL, self._hand_back_when_idle)
        else:
            self._hand_back()
