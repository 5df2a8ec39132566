"""A worker's running steps: logs the steps that a shutdown waits for, and detects a stall.

[RUN-WORK-WAITS] A shutdown logs the running steps by workflow and key. The worker warns of steps
    that outlast the grace period, and again every minute.
[RUN-WORK-STALLED] A worker is stalled while as many steps as the worker's `limit` are past their
    `timeout` or budget, and cannot be stopped. The worker logs the stall, and emits `Stalled` and
    then `Unstalled`.
"""

import math
import time
from collections.abc import Sequence
from dataclasses import field

from durable_core.contract import Value
from durable_flow.runtime._failure_report import name_step
from durable_flow.runtime.events import Observer, Stalled, Unstalled, log, notify

_STOPPING = 2.0  # seconds that a step gets to end by itself, as at `raise_if_cancelled`
_REMINDER = 60.0  # seconds between two warnings of a shutdown that waits
_MAX_NAMES = 50


class RunningStep(Value):
    """A step whose function is running. Moments are by `time.monotonic`, or else infinite."""

    workflow: str
    """The id of the step's workflow."""
    key: str
    """The step's name."""
    token: int
    """The token of the step's pass."""
    lapses: int
    """How many of the workflow's leases had expired in a row before this pass."""
    timeout_at: float
    """When the step's `timeout` expires."""
    cancelled_at: float
    """When the step was asked to stop because the workflow is cancelled."""
    is_past_budget: bool
    """Whether the step has outlasted its `within` or the worker's budget."""
    _label: str = field(default="", repr=False)


def label_of(step: RunningStep) -> str:
    """Returns the `label` of a step's policy."""
    return step._label  # pyright: ignore[reportPrivateUsage]


def describe(steps: Sequence[RunningStep]) -> str:
    """Returns the workflows and keys of steps, for the log."""
    names = [
        f"{step.workflow} ({name_step(step.key, label_of(step))})" for step in steps[:_MAX_NAMES]
    ]
    if len(steps) > _MAX_NAMES:
        names.append(f"and {len(steps) - _MAX_NAMES} more")
    return ", ".join(names)


class ShutdownLog:
    """Names the steps that keep a worker from ending."""

    def __init__(self) -> None:
        self._next_warning = math.inf

    def begin(self, steps: Sequence[RunningStep], grace: float) -> None:
        """Logs the steps that get the grace period."""
        if steps:
            log.info("the shutdown waits up to %g s for %s", grace, describe(steps))

    def end_grace(self) -> None:
        """Notes that the steps have been cancelled."""
        self._next_warning = min(self._next_warning, time.monotonic() + _STOPPING / 2)

    def remind(self, steps: Sequence[RunningStep]) -> None:
        """Warns of the steps still running, if a reminder is due."""
        now = time.monotonic()
        if steps and now >= self._next_warning:
            self._next_warning = now + _REMINDER
            log.warning("the shutdown waits for steps that cannot be stopped: %s", describe(steps))


class StallDetector:
    """Notices when steps that should have ended hold all slots of a worker."""

    def __init__(self, limit: int, observer: Observer | None) -> None:
        self._limit = limit
        self._observer = observer
        self.is_stalled = False

    def check(self, steps: Sequence[RunningStep], advice: str) -> None:
        """Reports the start or the end of a stall."""
        expired_before = time.monotonic() - _STOPPING
        overdue = [one for one in steps if one.timeout_at < expired_before or one.is_past_budget]
        was_stalled = self.is_stalled
        self.is_stalled = len(overdue) >= self._limit
        if self.is_stalled and not was_stalled:
            log.error(
                "the worker is stalled: all its %d slots are held by steps past their timeout or "
                "budget: %s. %s",
                self._limit,
                describe(overdue),
                advice,
            )
            workflows = dict.fromkeys(step.workflow for step in overdue)
            notify(self._observer, Stalled(tuple(workflows)))
        elif was_stalled and not self.is_stalled:
            log.info("the worker is no longer stalled")
            notify(self._observer, Unstalled())
