"""The task of a workflow function, which sees the function's gathers and timeouts.

asyncio has no interface for either, so this module relies on two details of it. The future of a
gather has its tasks in `_children`, and a timeout asks its task for `cancelling()` as it begins.
Tests: `test_refusals.py`.
"""

import asyncio
import inspect
import math
from collections.abc import Awaitable, Callable, Generator, Sequence
from functools import partial
from types import coroutine
from typing import cast, override

from durable_core._engine.calls import Call, Request
from durable_core.contract import T_co

type Gathered = dict[asyncio.Task[object], Request]
"""The calls of a gather, in the order of its arguments."""

type RunGather = Callable[[asyncio.Future[object], Gathered], Awaitable[None]]


class FunctionTask(asyncio.Task[T_co]):
    """Notes the timeouts that begin in this task, such as `asyncio.timeout` and `wait_for`."""

    _scopes: tuple[object, ...] = ()

    @override
    def cancelling(self) -> int:
        frame = inspect.currentframe()
        if frame is not None and frame.f_back is not None:
            self._scopes = (*filter(_is_open, self._scopes), frame.f_back.f_locals.get("self"))
        del frame  # avoids a reference cycle, which would keep the callers' variables
        return super().cancelling()

    @property
    def is_in_timeout(self) -> bool:
        """Whether a timer may cancel what the task awaits next."""
        return any(map(_has_deadline, filter(_is_open, self._scopes)))


def _is_open(scope: object) -> bool:
    if not isinstance(scope, asyncio.Timeout):
        return getattr(scope, "_active", False) is True  # for a cancel scope of anyio
    # Rescheduling to the same time changes nothing, but raises outside the `async with` block.
    try:
        scope.reschedule(scope.when())
    except RuntimeError:
        return False
    return True


def _has_deadline(scope: object) -> bool:
    if isinstance(scope, asyncio.Timeout):
        return scope.when() is not None
    return getattr(scope, "deadline", math.inf) != math.inf


@coroutine
def watch_gathers[T](function: Awaitable[T], run_gather: RunGather) -> Generator[object, None, T]:
    """Awaits the function, and hands each gather of direct `Run` calls to `run_gather`."""
    running = function.__await__()
    resume: Callable[[], object] = running.__next__
    while True:
        try:
            awaited = resume()
        except StopIteration as end:
            return cast("T", end.value)  # the value is the function's result
        try:
            if calls := _find_calls(awaited):
                # The cast holds because `_find_calls` finds calls only in the future of a gather.
                gather = cast("asyncio.Future[object]", awaited)
                yield from run_gather(gather, calls).__await__()
            else:
                yield awaited
        except BaseException as error:
            resume = partial(running.throw, error)
        else:
            resume = running.__next__


def _find_calls(awaited: object) -> Gathered:
    """Returns the calls of a gather, or an empty dict unless all its tasks are `Run` calls.

    If asyncio renames `_children`, every gather is refused, and none runs incorrectly.
    """
    children: Sequence[asyncio.Task[object]] = getattr(awaited, "_children", ())
    calls: Gathered = {}
    for task in children:
        call = getattr(task, "get_coro", object)()  # a gather may have a plain future
        if not isinstance(call, Call):
            return {}
        calls[task] = call.request
    return calls
