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

    A shutdown requeues the step without counting an attempt, so the step would stop one worker
    after the other.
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
    """Calls a patched `asyncio.run` once, before the worker's event loop is running.

    `nest_asyncio` patches the loop inside its `asyncio.run`, which would break a running loop.
    """
    if asyncio.run is not asyncio.runners.run:
        asyncio.run(sleep(0))
