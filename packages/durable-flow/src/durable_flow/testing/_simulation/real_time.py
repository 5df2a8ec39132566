"""What a simulation needs of real time, which a test may have frozen."""

import asyncio
import inspect
import os
import sys
import threading
import time
from collections.abc import Callable, Generator
from contextlib import suppress
from functools import partial
from pathlib import Path

from durable_core.frozen import contextmanager

_PROGRESS_EVERY = 10.0  # seconds
_TERMINAL = Path("CON" if sys.platform == "win32" else "/dev/tty")

# freezegun replaces `time.monotonic` in the globals of every module, but not inside a `partial`.
if sys.platform == "win32":
    _real_seconds = partial(time.monotonic)
else:
    _real_seconds = partial(time.clock_gettime, time.CLOCK_MONOTONIC)


@contextmanager
def running_loop_clock() -> Generator[None]:
    """Lets the event loop's timers fire while `time.monotonic` is frozen.

    A worker polls for a cancellation by them, and each limit on a hanging step is one.
    """
    loop = asyncio.get_running_loop()
    if getattr(loop.time, "__func__", None) is not asyncio.BaseEventLoop.time:
        yield  # the loop has a clock of its own, as uvloop has
        return
    began = _real_seconds()

    def now() -> float:
        is_replaced = not inspect.isbuiltin(time.monotonic)
        return time.monotonic() + (_real_seconds() - began if is_replaced else 0)

    vars(loop)["time"] = now
    try:
        yield
    finally:
        del vars(loop)["time"]


@contextmanager
def showing_progress(describe: Callable[[], str]) -> Generator[None]:
    """Prints a line every ten seconds, from a thread, since a step may block the event loop."""
    ended = threading.Event()

    def show() -> None:
        while not ended.wait(_PROGRESS_EVERY):
            _print(describe())

    thread = threading.Thread(target=show, name="progress of simulate", daemon=True)
    thread.start()
    try:
        yield
    finally:
        ended.set()
        thread.join(_PROGRESS_EVERY)


def _print(line: str) -> None:
    """Prints a line around `capsys`, on which a test may assert.

    Under pytest it also writes to the terminal, because pytest withholds stderr until a failure.
    """
    with suppress(OSError, ValueError):  # stderr is closed, or there is no terminal
        print(line, file=sys.__stderr__, flush=True)
        if "PYTEST_CURRENT_TEST" in os.environ and not os.isatty(2):
            _TERMINAL.write_text(f"\n{line} ")
