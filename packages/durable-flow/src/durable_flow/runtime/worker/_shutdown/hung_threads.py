"""Keeps the threads that async steps have left behind from holding up the end of the process."""

import math
import time
from typing import Never

from durable_flow.runtime._failure_report import name_step
from durable_flow.runtime.events import log
from durable_flow.runtime.worker import Worker
from durable_flow.runtime.worker._controls import left_threads_of
from durable_flow.runtime.worker._shutdown.exit import exit_now
from durable_flow.runtime.worker._shutdown.running import label_of
from durable_flow.runtime.worker.supervision import RunningStep

_POLL = 0.05  # seconds
# Seconds that hung threads get in a process that is being replaced. The supervisor kills the
# process after ten.
_IN_REPLACED_PROCESS = 5.0


def hung_at(step: RunningStep) -> float:
    """Returns when a step should have ended: at its timeout, or when it was cancelled."""
    return min(step.timeout_at, step.cancelled_at)


def hung_threads(worker: Worker[Never]) -> list[RunningStep]:
    """Returns the ended steps that have a thread past their timeout or cancellation."""
    now = time.monotonic()
    return [step for step in left_threads_of(worker).steps if hung_at(step) <= now]


def exit_if_threads_hang(worker: Worker[Never], kill_after: float | None) -> None:
    """Gives hung threads the rest of the grace period, after the worker has stopped.

    Python would wait for the threads indefinitely, and nothing records the results.
    """
    until = left_threads_of(worker).grace.ends
    if until == math.inf:
        until = time.monotonic() + _IN_REPLACED_PROCESS
    while hung := hung_threads(worker):
        killed_at = math.inf if kill_after is None else min(map(hung_at, hung)) + kill_after
        if time.monotonic() >= min(until, killed_at):
            names = ", ".join(
                f"{step.workflow} ({name_step(step.key, label_of(step))})" for step in hung
            )
            log.warning("the process ends with hung threads, left behind by %s", names)
            exit_now(0)
        time.sleep(_POLL)
