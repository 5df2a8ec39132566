"""In a worker process: asks for a replacement at `--max-runs`, `--max-memory`, or in a stall."""

import math
import time
from typing import Never

from durable_flow.runtime.events import log
from durable_flow.runtime.worker._processes.limits import Limits
from durable_flow.runtime.worker._processes.memory import resident_bytes
from durable_flow.runtime.worker._processes.messages import Channel, WantsReplacement
from durable_flow.runtime.worker.supervision import Control

# After asking for a replacement, a process takes no work for so many seconds. Then it resumes,
# since the supervisor may have too many old processes to replace another.
_PATIENCE = 10.0


class Recycling:
    """Checks a worker process's limits, asks for its replacement, and retires it."""

    def __init__(
        self, control: Control[Never], channel: Channel, limits: Limits, concurrency: int
    ) -> None:
        self._control = control
        self._channel = channel
        self._limits = limits
        self._concurrency = concurrency
        self._has_run = False
        self._excess: str | None = None  # the message that `--max-memory` is exceeded, once it is
        self._has_asked = False
        self._resume_at = math.inf
        self._is_retired = False
        self.has_stalled = False
        if limits.max_runs is not None:
            control.allow(limits.max_runs)
        if excess := self._describe_excess():
            log.warning("before any run, %s: every run will cost a process", excess)

    def note_run(self) -> None:
        """Notes that a pass has begun.

        `--max-memory` applies only from then on, since a new process would need as much memory.
        """
        self._has_run = True

    def check(self) -> None:
        """Asks for a replacement when due."""
        if time.monotonic() >= self._resume_at:
            self._resume_at = math.inf
            self._control.allow(math.inf)
        if self._has_asked or self._is_retired:
            return
        if self._has_run and self._excess is None:
            self._excess = self._describe_excess()
            if self._excess is not None:
                self._control.allow(0)
        if reason := self._find_reason():
            self._has_asked = True
            self._resume_at = time.monotonic() + _PATIENCE
            self._control.allow(0)
            self._channel.send(WantsReplacement(reason))

    def _find_reason(self) -> str | None:
        if self._control.is_stalled:
            return "steps past their timeout or budget hold all its slots"
        # While this process is full, it and its replacement would together exceed `--concurrency`.
        has_free_slot = len(self._control.workflows) < self._concurrency
        if self._control.allowance > 0 or not has_free_slot:
            return None
        return self._excess or f"it has reached --max-runs {self._limits.max_runs}"

    def _describe_excess(self) -> str | None:
        most = self._limits.max_memory
        if most is None or (used := resident_bytes()) <= most:
            return None
        return f"it uses {used / 1e6:.0f} MB, and --max-memory is {most / 1e6:.0f} MB"

    def retire(self) -> None:
        """Leaves new work to the replacement."""
        self._is_retired = True
        self.has_stalled = self._control.is_stalled
        self._control.retire()

    @property
    def has_waited_enough(self) -> bool:
        """Whether a retired process has only steps left that have outlasted their budget.

        A stalled process waits for its threads however long the threads take.
        """
        if not self._is_retired or self.has_stalled:
            return False
        late = {step.workflow for step in self._control.steps if step.is_past_budget}
        return bool(late) and late.issuperset(self._control.workflows)
