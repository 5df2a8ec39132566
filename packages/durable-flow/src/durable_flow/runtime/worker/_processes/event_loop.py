"""Runs a worker process's event loop, which the application may patch or break."""

import asyncio
from asyncio.tasks import sleep
from collections.abc import Coroutine
from inspect import CORO_CLOSED, getcoroutinestate
from typing import override

from durable_flow.runtime._operations.carrying import attempting
from durable_flow.runtime.events import log
from durable_flow.runtime.worker._shutdown.exit import exit_now


def run_or_crash[T](runner: asyncio.Runner, main: Coroutine[object, object, T]) -> T:
    """Runs `main`, and ends the process if the loop ends before `main` does.

    Closing the runner would wait for the steps in threads, whose leases nobody renews any more.
    """
    _let_libraries_patch_loop()
    tripwire = runner.get_loop().create_task(_wait_on_tripwire())
    try:
        return runner.run(main)
    except Exception, SystemExit:
        if getcoroutinestate(main) == CORO_CLOSED:
            raise
        log.exception(
            "the event loop was stopped or broken, which counts as a crash: look for a step or job "
            "that calls loop.stop(), nest_asyncio.apply(), or sys.exit() in a task"
        )
        exit_now(1)
    finally:
        tripwire.cancel()


class _Tripwire(asyncio.Future[None]):
    """Ends the process if a step cancels all tasks, before the worker takes that for a shutdown.

    A shutdown requeues the step without counting, so it would end one worker after the other.
    """

    @override
    def cancel(self, msg: object = None) -> bool:
        if (attempt := attempting.get()) is None:
            return super().cancel(msg)
        log.error(
            "%s: step %r has cancelled the worker's tasks, which counts as a crash: cancel only "
            "the tasks that it has started, not asyncio.all_tasks()",
            attempt.workflow,
            attempt.step,
            stack_info=True,
        )
        exit_now(1)


async def _wait_on_tripwire() -> None:
    await _Tripwire()


def _let_libraries_patch_loop() -> None:
    """`nest_asyncio` patches a loop in its own `asyncio.run`, and breaks one that is running."""
    if asyncio.run is not asyncio.runners.run:
        asyncio.run(sleep(0))
