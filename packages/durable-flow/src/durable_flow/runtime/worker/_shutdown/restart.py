"""Ends the process when its store needs a restart, even if a step never returns."""

import threading

from durable_flow.runtime.events import log
from durable_flow.runtime.worker._shutdown.exit import exit_now

# Seconds that the process gets to exit after the grace period. A worker takes up to 5 to give up
# its turns.
_TIME_TO_EXIT = 10.0


def begin_exit_countdown(grace: float) -> None:
    """Ends the process if it has not ended by itself soon after the grace period.

    After a signal, the sender kills a process that takes too long. When the store needs a restart,
    nobody would. The timer is never cancelled, because Python's exit waits for the threads that
    steps have left.
    """
    timer = threading.Timer(grace + _TIME_TO_EXIT, _exit)
    timer.daemon = True
    timer.start()


def _exit() -> None:
    log.error("the process ends with steps that are still running, because it needs a restart")
    exit_now(1)
