"""Reports that a worker's event loop is responsive, and whether the worker takes work."""

import asyncio
import math
import time
from collections.abc import Callable
from typing import Literal, Never, Self

from durable_flow.runtime.worker import Worker
from durable_flow.runtime.worker._controls import can_take_work, is_running, is_serving

type Phase = Literal["starting", "serving", "halted"]
"""A worker is starting until it has been able to take work, which it cannot on a read replica.

It is halted while it drains or is stalled, and after its end.
"""

INTERVAL = 5.0  # seconds between two reports of the same phase
_TICK = 0.1  # seconds


class Pulse:
    """A context manager that calls `report` with the worker's phase, regularly and at each change.

    It uses a timer of the event loop and not a task, because a job might cancel all tasks.

    Attributes:
        worker: The worker, once there is one.
    """

    def __init__(self, report: Callable[[Phase], None] | None) -> None:
        self.worker: Worker[Never] | None = None
        self._report = report
        self._phase: Phase = "starting"
        self._reported_at = -math.inf
        self._timer: asyncio.TimerHandle | None = None

    def __enter__(self) -> Self:
        if self._report:
            self._tick(self._report)
        return self

    def __exit__(self, *raised: object) -> None:
        if self._timer:
            self._timer.cancel()
        if self._report and self._phase == "serving":
            self._report("halted")

    def _tick(self, report: Callable[[Phase], None]) -> None:
        self._timer = asyncio.get_running_loop().call_later(_TICK, self._tick, report)
        phase = self._find_phase()
        if phase != self._phase or time.monotonic() - self._reported_at >= INTERVAL:
            self._phase = phase
            self._reported_at = time.monotonic()
            report(phase)

    def _find_phase(self) -> Phase:
        is_starting = self._phase == "starting"
        if self.worker is None or not is_running(self.worker):
            return "starting" if is_starting else "halted"
        if not is_serving(self.worker):
            return "halted"
        return "starting" if is_starting and not can_take_work(self.worker) else "serving"
