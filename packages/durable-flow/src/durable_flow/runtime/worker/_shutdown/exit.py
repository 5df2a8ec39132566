"""Ends the process without waiting for its threads."""

import atexit
import os
import sys
import threading
from contextlib import suppress
from typing import NoReturn

EXIT_HANDLERS = 2.5  # seconds that the `atexit` handlers get at most


def exit_now(status: int, *, within: float = EXIT_HANDLERS) -> NoReturn:
    """Gives the exit handlers `within` seconds, and ends the process.

    Sentry and OpenTelemetry send from a thread, and flush in `atexit`, which `os._exit` skips. A
    handler may wait for a lock that a hung thread holds, so the handlers get a separate thread.
    """
    try:
        handlers = threading.Thread(target=_run_exit_handlers, name="durable exit", daemon=True)
        handlers.start()
        handlers.join(within)
    finally:
        os._exit(status)


def _run_exit_handlers() -> None:
    flush_streams()
    # The exit handler of `multiprocessing` would wait for the subprocesses of a hung step, and keep
    # the other handlers from running.
    if joins := getattr(sys.modules.get("multiprocessing.util"), "_exit_function", None):
        atexit.unregister(joins)
    atexit._run_exitfuncs()  # pyright: ignore[reportPrivateUsage]
    flush_streams()


def flush_streams() -> None:
    """Writes what `print` has buffered."""
    for stream in filter(None, (sys.stdout, sys.stderr)):
        with suppress(OSError, ValueError):
            stream.flush()
