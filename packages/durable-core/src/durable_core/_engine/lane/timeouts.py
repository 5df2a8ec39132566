"""Finds the timers of asyncio around a call, in its own task and in those that await it.

A limit: a replay may take another path at a cancel scope of anyio whose deadline had passed before
the scope was entered. A step's `timeout=` has no such limit.
"""

from collections.abc import Collection, Mapping

from durable_core._engine.lane.lane import Lane
from durable_core._engine.lane.timers import Timer
from durable_core._introspection.tasks import Task, awaited_futures


def timers_in(lane: Lane, task: Task) -> list[Timer]:
    """Returns the timeouts that a task is inside, the outermost first."""
    return [timer for timer in lane.timers.set_by(task) if timer.kind in ("timeout", "wait")]


def awaiters_among(branches: Collection[Task]) -> dict[object, Task]:
    """Returns the branches by what they await."""
    return {awaited: branch for branch in branches for awaited in awaited_futures(branch)}


def timers_around(lane: Lane, task: Task, awaiters: Mapping[object, Task]) -> list[Timer]:
    """Returns the timers that can cancel a task, the outermost first."""
    chain = [task]
    while (outer := awaiters.get(chain[-1])) is not None and outer not in chain:
        chain.append(outer)
    timers = (timer for one in reversed(chain) for timer in lane.timers.set_by(one))
    return [timer for timer in timers if timer.kind == "timeout"]
