"""Finds the tasks that may await a task, without looking at all tasks.

`asyncio.capture_call_graph` cannot do this. For a task in `gather` or `shield`, it names the task
that has called that function, and misses another task that awaits the resulting future. It also
recurses without end if the inner task awaits that caller.
Test: `test_a_task_that_awaits_the_gather_of_another_is_found`.
"""

import asyncio
from functools import partial
from typing import cast

from durable_flow.runtime._introspection import futures
from durable_flow.runtime._introspection.tasks import Task

_PASSING_ON = (*futures.PASS_OUTWARDS, futures.WAIT_CALLBACK)
_OF_NO_AWAITER = ("shield.<locals>._outer_done_callback", "_discard_awaited_by")


def possible_awaiters(task: Task) -> set[Task] | None:
    """Returns the task and all that may wait for it, or `None` if a callback is not understood.

    It follows the done callbacks upwards, through `gather`, `shield`, `wait` and task groups.
    """
    seen: set[object] = set()
    pending: list[object] = [task]
    while pending:
        future = pending.pop()
        if future in seen:
            continue
        if not hasattr(future, "_callbacks"):
            return None
        seen.add(future)
        pending += [*futures.futures_around(future), *futures.waits_around(future)]
        for callback, _ in futures.callbacks_of(future):
            if (woken := _woken_by(callback)) is not None:
                pending.append(woken)
            elif not (futures.is_onlooker(callback) or _is_known(callback)):
                return None
    return {cast("Task", one) for one in seen if isinstance(one, asyncio.Task)}


def _woken_by(callback: object) -> object:
    """Returns the task or the future that a callback wakes, if its `__self__` shows that."""
    owner: object = getattr(callback, "__self__", None)
    if isinstance(owner, asyncio.TaskGroup):
        return getattr(owner, "_parent_task", None)
    return owner if asyncio.isfuture(owner) else None


def _is_known(callback: object) -> bool:
    """Returns whether a callback is ours, or one that `futures_around` or `waits_around` reads."""
    if isinstance(callback, partial):
        callback = cast("partial[object]", callback).func
    is_ours = str(getattr(callback, "__module__", "")).startswith(
        ("durable_core.", "durable_flow.")
    )
    return is_ours or getattr(callback, "__qualname__", "") in (*_PASSING_ON, *_OF_NO_AWAITER)
