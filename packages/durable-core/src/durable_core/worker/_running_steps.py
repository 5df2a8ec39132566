"""Finds the steps that run for long, so that a heartbeat can show them to operators.

[RUN-WORK-RUNNING] Within four seconds of its start, a running step is among the waits that the
    store lists for its workflow: of kind "time" and type "running", with its start as `due`, to
    the second. It leaves the list when it ends. A quick step causes no call to the store.
"""

from collections.abc import Sequence
from datetime import datetime, timedelta

from durable_core.contract import Wait
from durable_core.history import RUNNING_STEP

_LONG = 1.5  # seconds
_MAX_STEPS = 20


class RunningSteps:
    """Samples the steps of one pass at each tick of the heartbeat. A step itself does nothing.

    `claimed_at` is the start of the pass by the store's clock, and `claimed` by the monotonic one.
    """

    def __init__(self, claimed_at: datetime, claimed: float) -> None:
        self._claimed_at = claimed_at
        self._claimed = claimed
        self._first_seen: dict[str, float] = {}

    def sample(self, steps: Sequence[str], now: float) -> tuple[Wait, ...]:
        """Notes which steps are running, and returns the oldest that have done so for long."""
        self._first_seen = {step: self._first_seen.get(step, now) for step in steps}
        long_running = [
            Wait(
                "time",
                step,
                self._claimed_at + timedelta(seconds=seen - self._claimed),
                RUNNING_STEP,
            )
            for step, seen in self._first_seen.items()
            if now - seen >= _LONG
        ]
        return tuple(long_running[:_MAX_STEPS])
