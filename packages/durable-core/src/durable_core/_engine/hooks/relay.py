"""Implements `Relay`: adds to `ReadAhead` the frames that the cache cannot see in a task."""

import asyncio
import sys
import traceback
from collections.abc import Collection
from itertools import takewhile
from types import FrameType
from typing import Never

from durable_core._engine.passes import ActivePass
from durable_core._engine.passes.read_ahead import ReadAhead
from durable_core._introspection.tasks import Task, suspended_frames
from durable_core._introspection.unwinding import obstacle_among
from durable_core.hooks._relay import FindObstacle, Obstacle


class ThreadRelay(ReadAhead[Never]):
    """The relay of one thread."""

    def __init__(self, active: ActivePass[Never], find_obstacle: FindObstacle, module: str) -> None:
        super().__init__(active)
        self.loop = asyncio.get_running_loop()
        self._find_obstacle = find_obstacle
        self._module = module
        self._caller: FrameType | None = None
        if (keeping := active._keeping) is not None:  # pyright: ignore[reportPrivateUsage]
            if keeping.obstacle_in_thread is not None:  # which knows the frames of another thread
                active.calls.never_keep()
            keeping.obstacle_in_thread = self._obstacle_among

    def note_caller(self) -> None:
        super().note_caller()
        self._caller = sys._getframe(2)  # pyright: ignore[reportPrivateUsage]

    def new_wakeup(self) -> asyncio.Future[None]:
        # Not a queue or an event of asyncio: the engine takes a task that waits at one for idle.
        wakeup: asyncio.Future[None] = self.loop.create_future()
        # Otherwise the engine walks the objects of the pass, to learn that the thread has it.
        setattr(wakeup, "_durable_shared", True)  # noqa: B010
        return wakeup

    def close(self) -> None:
        self._caller = None

    def _obstacle_among(self, tasks: Collection[Task]) -> Obstacle | None:
        lines = [self._guarded_line(), *map(self._guarded_line_in, tasks)]
        return self._find_obstacle(next(filter(None, lines), None))

    def _guarded_line(self) -> str | None:
        """Returns the line of the thread at which a suspension would run code, if any."""
        stack = (frame for frame, _ in traceback.walk_stack(self._caller))
        return obstacle_among((frame, 0) for frame in takewhile(self._is_of_workflow, stack))

    def _guarded_line_in(self, task: Task) -> str | None:
        """Returns the same for an async part of the workflow."""
        frames = suspended_frames(task)
        if frames is None:
            return task.get_name()
        return obstacle_among(pair for pair in frames if self._is_of_workflow(pair[0]))

    def _is_of_workflow(self, frame: FrameType) -> bool:
        return frame.f_globals.get("__name__") != self._module
