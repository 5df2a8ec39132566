"""Runs a worker process's event loop, which the application may patch or break."""

import asyncio
from asyncio.tasks import sleep
from collections.abc import Coroutine
from inspect import CORO_CLOSED, getcoroutinestate

from durable_flow.runtime.events import log
from durable_flow.worker._exit import exit_now


def run_or_crash[T](runner: asyncio.Runner, main: Coroutine[object, object, T]) -> T:
    """Runs `main`, and ends the process if the loop ends before `main` does.

    Closing the runner would wait for the steps in threads, whose leases nobody renews any more.
    """
    _let_libraries_patch_loop()
    try:
        return runner.run(main)
    except Exception:
        if getcoroutinestate(main) == CORO_CLOSED:
            raise
        log.exception(
            "the event loop was stopped or broken, which counts as a crash: look for a step or job "
            "that calls loop.stop() or nest_asyncio.apply()"
        )
        exit_now(1)


def _let_libraries_patch_loop() -> None:
    """`nest_asyncio` patches a loop in its own `asyncio.run`, and breaks one that is running."""
    if asyncio.run is not asyncio.runners.run:
        asyncio.run(sleep(0))
