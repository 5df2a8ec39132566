"""Implements `Relay`, through which the thread of a `def` workflow makes calls.

It extends `ReadAhead`, and lets the worker's cache inspect the thread's frames, which no task
shows.
"""

import asyncio
from collections.abc import Collection
from functools import partial
from types import FrameType
from typing import Never

from durable_flow.runtime._engine.passes import ActivePass
from durable_flow.runtime._engine.passes.read_ahead import ReadAhead
from durable_flow.runtime._introspection.callers import frame_above
from durable_flow.runtime._introspection.futures import share_with_thread
from durable_flow.runtime._introspection.tasks import Task
from durable_flow.runtime._introspection.unwinding import obstacle_in, obstacle_in_thread
from durable_flow.runtime.hooks._relay import FindObstacle, Obstacle


class ThreadRelay(ReadAhead[Never]):
    """Connects the thread of one `def` workflow to its pass."""

    def __init__(self, active: ActivePass[Never], find_obstacle: FindObstacle, module: str) -> None:
        super().__init__(active)
        self.loop = asyncio.get_running_loop()
        self._find_obstacle = find_obstacle
        self._module = module
        self._caller: FrameType | None = None
        if (keeping := active._keeping) is not None:  # pyright: ignore[reportPrivateUsage]
            keeping.watch_thread(self._obstacle_among)

    def note_caller(self) -> None:
        super().note_caller()
        self._caller = frame_above(2)

    def new_wakeup(self) -> asyncio.Future[None]:
        # Use a bare future. A task that waits at an asyncio queue or event would count as idle, and
        # the pass could suspend while the thread is still working.
        wakeup: asyncio.Future[None] = self.loop.create_future()
        share_with_thread(wakeup)
        return wakeup

    def close(self) -> None:
        self._caller = None

    def _obstacle_among(self, tasks: Collection[Task]) -> Obstacle | None:
        return self._find_obstacle(partial(self._guarded_line, tasks))

    def _guarded_line(self, tasks: Collection[Task]) -> str | None:
        in_thread = obstacle_in_thread(self._caller, self._module)
        in_tasks = (obstacle_in(task, passed_on_by=self._module) for task in tasks)
        return in_thread or next(filter(None, in_tasks), None)
