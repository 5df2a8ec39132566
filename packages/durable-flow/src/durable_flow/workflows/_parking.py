"""Whether the cache may keep a plain workflow, whose thread then stays *parked* at a wait.

[RUN-BLOCKING-CACHED] A plain workflow is cached only with `cached=True`, and then like an async one
    without `defer_cleanup`. The workflow is replayed while it waits in parallel after a failed
    call, and if its thread has taken a connection of Django or SQLAlchemy. An event loop has at
    most 32 parked threads, and further workflows are replayed. From 500 records on, the log names
    such a reason once for each function.
"""

import asyncio
import traceback
from collections.abc import Collection
from itertools import takewhile
from types import FrameType
from weakref import WeakKeyDictionary

from durable_core._flow.engine import Obstacle
from durable_core._flow.introspection import obstacle_among, suspended_frames
from durable_core._flow.sagas import Task
from durable_flow.workflows._orm_connections import ConnectionWatch

# A container may limit threads. And `faulthandler`, which `--kill-after` uses, shows only the
# newest 100, of which steps take 50 by default.
_MOST_THREADS = 32
_RELAY = "durable_flow.workflows._workflow_thread"  # its blocks only pass a suspension on

_OR_AGAIN = "or return `Again` to begin a new history"
_NOT_ASKED = Obstacle("a plain `def` is not cached", f"Write @workflow(cached=True), {_OR_AGAIN}")
_HAS_CONNECTION = Obstacle(
    "the function's thread has a database connection", f"Move its queries into steps, {_OR_AGAIN}"
)
_IS_FULL = Obstacle(
    f"this process has cached {_MOST_THREADS} plain workflows already",
    f"Run more processes, {_OR_AGAIN}",
)

_parked: WeakKeyDictionary[asyncio.AbstractEventLoop, set["Parking"]] = WeakKeyDictionary()


def never_park(_tasks: Collection[Task]) -> Obstacle:
    """Is `Parking.find_obstacle` for a workflow without `cached=True`."""
    return _NOT_ASKED


class Parking:
    """One thread, which counts as parked from its first cached wait until its end."""

    def __init__(self) -> None:
        self._caller: FrameType | None = None
        self._connections = ConnectionWatch()
        self._has_connection = False
        self._parked = _parked.setdefault(asyncio.get_running_loop(), set())

    def note_call(self, caller: FrameType) -> None:
        """In the thread: notes where it is about to block."""
        self._caller = caller
        self._has_connection = self._connections.may_be_connected()

    def find_obstacle(self, tasks: Collection[Task]) -> Obstacle | None:
        """Returns why the workflow has to be replayed, and otherwise counts it as parked."""
        if self._has_connection:
            return _HAS_CONNECTION
        lines = [self._guarded_line(), *map(_guarded_line_in, tasks)]
        if line := next(filter(None, lines), None):
            return Obstacle.around(line, _OR_AGAIN)
        if len(self._parked) >= _MOST_THREADS and self not in self._parked:
            return _IS_FULL
        self._parked.add(self)
        return None

    def leave(self) -> None:
        """Notes that the thread ends."""
        self._caller = None
        self._parked.discard(self)

    def _guarded_line(self) -> str | None:
        """Returns the line of the thread at which a suspension would run code, if any."""
        stack = (frame for frame, _ in traceback.walk_stack(self._caller))
        return obstacle_among((frame, 0) for frame in takewhile(_is_of_workflow, stack))


def _guarded_line_in(task: Task) -> str | None:
    """Returns the same for an async part of the workflow."""
    frames = suspended_frames(task)
    if frames is None:
        return task.get_name()
    return obstacle_among((frame, groups) for frame, groups in frames if _is_of_workflow(frame))


def _is_of_workflow(frame: FrameType) -> bool:
    return frame.f_globals.get("__name__") != _RELAY
