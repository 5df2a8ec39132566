"""Finds the timers of asyncio around a call, in its own task and in those that await it.

A limit: a replay may take another path at a cancel scope of anyio whose deadline had passed before
the scope was entered. A step's `timeout=` has no such limit.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

from durable_core._engine.lane.lane import Lane
from durable_core._engine.lane.timers import Timer
from durable_core._introspection.tasks import Task, awaited_futures


def timers_in(lane: Lane, task: Task) -> list[Timer]:
    """Returns the timeouts that a task is inside, the outermost first."""
    return [timer for timer in lane.timers.set_by(task) if timer.kind in ("timeout", "wait")]


def _timeouts_in(lane: Lane, task: Task) -> list[Timer]:
    return [timer for timer in lane.timers.set_by(task) if timer.kind == "timeout"]


def awaiters_among(branches: Collection[Task]) -> dict[object, Task]:
    """Returns the branches by what they await."""
    return {awaited: branch for branch in branches for awaited in awaited_futures(branch)}


def timers_around(lane: Lane, task: Task | None, awaiters: Mapping[object, Task]) -> list[Timer]:
    """Returns the timers that can cancel a task, the outermost first."""
    if task is None:
        return []
    chain = [task]
    while (outer := awaiters.get(chain[-1])) is not None and outer not in chain:
        chain.append(outer)
    return [timer for one in reversed(chain) for timer in _timeouts_in(lane, one)]


def in_timeout(
    lane: Lane, waiting: Collection[Task], branches: Collection[Task]
) -> Collection[Task]:
    """Returns the waiting tasks that are in a timeout; all, if it is around an awaiter.

        async with asyncio.timeout(60):
            await asyncio.gather(run.awaiting("paid", bool))

    The timer belongs to the outer task, and the wait to the task that `gather` has created. If the
    pass suspended, the timeout would never fire, so the wait has to raise `Misconfigured`.
    Test: `test_suspend_timed_a_timeout_that_would_never_fire_is_an_error`.
    """
    if not lane.timers.pending:
        return ()
    if inside := [task for task in waiting if _timeouts_in(lane, task)]:
        return inside
    found, others = set[object](waiting), set(branches) - set(waiting)
    while found:  # who awaits these, then who awaits those, and so on outwards
        awaiters = {task for task in others if not found.isdisjoint(awaited_futures(task))}
        if any(_timeouts_in(lane, task) for task in awaiters):
            return waiting
        found, others = set[object](awaiters), others - awaiters
    return ()
