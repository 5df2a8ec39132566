"""Which timers of asyncio are around a call, in its own task and in those that await it."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from durable_core._engine.introspection import Task, Timer, awaited_futures, timers_in


def awaiters_among(branches: Collection[Task]) -> dict[object, Task]:
    """Returns the branches by what they await."""
    return {awaited: branch for branch in branches for awaited in awaited_futures(branch)}


def timers_around(task: Task | None, awaiters: Mapping[object, Task]) -> list[Timer]:
    """Returns the timers that can cancel a task, the outermost first."""
    if task is None:
        return []
    chain = [task]
    while (outer := awaiters.get(chain[-1])) is not None and outer not in chain:
        chain.append(outer)
    return [timer for one in reversed(chain) for timer in timers_in(one) if timer.cancels]


def in_timeout(waiting: Collection[Task], branches: Collection[Task]) -> Collection[Task]:
    """Returns the waiting tasks that are in a timeout; all, if it is around an awaiter."""
    if inside := [task for task in waiting if _is_timed(task)]:
        return inside
    found, others = set[object](waiting), set(branches) - set(waiting)
    while found:  # who awaits these, then who awaits those, and so on outwards
        awaiters = {task for task in others if not found.isdisjoint(awaited_futures(task))}
        if any(map(_is_timed, awaiters)):
            return waiting
        found, others = set[object](awaiters), others - awaiters
    return ()


def _is_timed(task: Task) -> bool:
    return any(timer.cancels and not timer.has_fired for timer in timers_in(task))
