"""The timers of asyncio that a body has set around its calls: `timeout`, `wait_for`, and `wait`
with a timeout.

They are found in the frames of its tasks, which is the only place where asyncio keeps them.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass

from durable_core._engine.branches import (
    Task,
    awaited_futures,
    frame_of,
    is_library,
    managers_of,
    running_in,
)


@dataclass(frozen=True, slots=True)
class Timer:
    """An `asyncio.Timeout`, or the future that the timer of `wait` sets; before Python 3.12 also
    that of `wait_for`.

    `when` is its deadline by the event loop's clock. `cancels` says whether it cancels what it is
    around.
    """

    of: asyncio.Timeout | asyncio.Future[None]
    when: float
    cancels: bool = True

    @property
    def has_fired(self) -> bool:
        """Whether its time is over."""
        return self.of.expired() if isinstance(self.of, asyncio.Timeout) else self.of.done()

    def fire(self) -> None:
        """Ends its time now."""
        if isinstance(self.of, asyncio.Timeout):
            self.of.reschedule(asyncio.get_running_loop().time())
        else:
            self.of.set_result(None)


def timers_in(task: Task) -> Iterator[Timer]:
    """Returns the timers that a suspended task is inside, the outermost first."""
    for running in running_in(task):
        for manager in managers_of(running):
            if isinstance(manager, asyncio.Timeout) and (when := manager.when()) is not None:
                yield Timer(manager, when)
        frame = frame_of(running)
        name = None if frame is None or not is_library(frame) else frame.f_code.co_qualname
        if (
            frame is not None
            and name in ("wait_for", "_wait")
            and frame.f_locals.get("timeout_handle") is not None
        ):
            yield Timer(
                frame.f_locals["waiter"],
                frame.f_locals["timeout_handle"].when(),
                cancels=name == "wait_for",
            )


def awaiters_among(branches: Collection[Task]) -> dict[object, Task]:
    """Returns the branches by what they await."""
    return {awaited: branch for branch in branches for awaited in awaited_futures(branch)}


def timers_around(task: Task | None, awaiters: Mapping[object, Task]) -> list[Timer]:
    """Returns the timers that can cancel a task: those of the branches that await it, the outermost
    first, and its own.
    """
    if task is None:
        return []
    chain = [task]
    while (outer := awaiters.get(chain[-1])) is not None and outer not in chain:
        chain.append(outer)
    return [timer for one in reversed(chain) for timer in timers_in(one) if timer.cancels]


def in_timeout(waiting: Collection[Task], branches: Collection[Task]) -> Collection[Task]:
    """Returns which waiting tasks are inside a timeout: all of them, when it is around another
    branch that awaits them.
    """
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
