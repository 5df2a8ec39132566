"""Special case: a done callback that is not the workflow's reads the exception of a step.

    invoicing = asyncio.create_task(run.step("invoice", invoice))  # raises once
    with suppress(TimeoutError):
        await asyncio.wait_for(asyncio.shield(invoicing), 5)
    await run.step("pack", pack)

`shield` leaves a callback on that task, which logs the exception. Once asyncio has marked the
exception as retrieved, the workflow would count as having caught it, and get no retry.
Tests: `test_onlookers.py`.

[RUN-LOOP-ONLOOKER] A done callback of a task factory, a monitoring tool or a cancelled `shield`
    neither awaits a task nor retrieves its exception.
"""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass

from durable_flow.runtime._introspection.futures import callbacks_of, is_shield_log, peeking
from durable_flow.runtime._introspection.tasks import Task


@dataclass(frozen=True, slots=True)
class Onlooker:
    """Wraps a tool's done callback, so that it does not mark the exception as retrieved.

    Like the lane's own callbacks, it is left out of `callback_names`.
    """

    callback: Callable[[asyncio.Future[object]], object]

    def __call__(self, future: asyncio.Future[object]) -> None:
        # Skip `shield`'s logging callback: the worker decides whether a step's exception is logged.
        if not is_shield_log(self.callback):
            with peeking(future):
                self.callback(future)


def mark_onlookers(task: Task) -> None:
    """Wraps a new task's done callbacks in `Onlooker`: only a task factory can have added them."""
    for callback, context in callbacks_of(task):
        task.remove_done_callback(callback)
        task.add_done_callback(Onlooker(callback), context=context)
