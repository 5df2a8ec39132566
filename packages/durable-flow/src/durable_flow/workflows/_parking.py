"""Decides whether a plain `def` workflow may be cached, with its thread blocked (*parked*).

[RUN-BLOCKING-CACHED] A plain workflow is cached only with `cached=True`, and then like an async one
    without `defer_cleanup`. The workflow is replayed while it waits in parallel after a failed
    call, and if its thread has taken a connection of Django or SQLAlchemy. An event loop has at
    most 32 parked threads, and further workflows are replayed. From 500 records on, the log names
    such a reason once for each function.
"""

import asyncio
from collections.abc import Callable
from weakref import WeakKeyDictionary

from durable_flow.runtime._interface.passes import Obstacle
from durable_flow.workflows._orm_connections import ConnectionWatch

# A container may limit threads. And `faulthandler`, which `--kill-after` uses, shows only the
# newest 100, of which steps take 50 by default.
_MOST_THREADS = 32

_OR_AGAIN = "or return `Again` to begin a new history"
_NOT_ASKED = Obstacle("a plain `def` is not cached", f"Write @workflow(cached=True), {_OR_AGAIN}")
_HAS_CONNECTION = Obstacle(
    "the function's thread has a database connection", f"Move its queries into steps, {_OR_AGAIN}"
)
_IS_FULL = Obstacle(
    f"this process has cached {_MOST_THREADS} plain workflows already",
    f"Run more processes, {_OR_AGAIN}",
)

_parked: WeakKeyDictionary[asyncio.AbstractEventLoop, set[Parking]] = WeakKeyDictionary()


def never_park(_find_guarded_line: Callable[[], str | None]) -> Obstacle:
    """Always refuses to cache. Replaces `Parking.find_obstacle` without `cached=True`."""
    return _NOT_ASKED


class Parking:
    """Counts a workflow's thread against `_MOST_THREADS`, from its first cached wait to its end."""

    def __init__(self) -> None:
        self._connections = ConnectionWatch()
        self._has_connection = False
        self._parked = _parked.setdefault(asyncio.get_running_loop(), set())

    def note_call(self) -> None:
        """Checks for a database connection. The workflow's thread calls this before it blocks."""
        self._has_connection = self._connections.may_be_connected()

    def find_obstacle(self, find_guarded_line: Callable[[], str | None]) -> Obstacle | None:
        """Returns why the workflow cannot be cached, or counts its thread and returns `None`."""
        if self._has_connection:
            return _HAS_CONNECTION
        if (guarded_line := find_guarded_line()) is not None:
            return Obstacle.around(guarded_line, _OR_AGAIN)
        if len(self._parked) >= _MOST_THREADS and self not in self._parked:
            return _IS_FULL
        self._parked.add(self)
        return None

    def leave(self) -> None:
        """Stops counting the thread, which ends."""
        self._parked.discard(self)
