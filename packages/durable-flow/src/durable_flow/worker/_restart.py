"""Ends the process when its store needs a restart, even if a step never returns."""

import threading
from collections.abc import Callable, Generator
from contextlib import contextmanager

from durable_core.events import log
from durable_flow.worker._exit import exit_now

_TIME_TO_EXIT = 10.0  # seconds after the grace period; a worker takes up to 5 to give up its turns


@contextmanager
def exit_countdown(grace: float) -> Generator[Callable[[], None]]:
    """Yields a function that gives the block the grace period to end, and then ends the process.

    After a signal the sender kills a process that takes too long. Here nobody would.
    """
    timer = threading.Timer(grace + _TIME_TO_EXIT, _exit)
    timer.daemon = True

    def begin() -> None:
        if not timer.is_alive():
            timer.start()

    try:
        yield begin
    finally:
        timer.cancel()


def _exit() -> None:
    log.error("the process ends with steps that are still running, because it needs a restart")
    exit_now(1)
