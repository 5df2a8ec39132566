"""Knows whether the workflow has read the exception of a task, or only a done callback has.

Clauses: [RUN-CANCEL-BRANCHES] [RUN-CANCEL-RACE]

asyncio has one flag for both. A callback that logs the failures of a background task sets it, and
the workflow would then seem to know of a `Cancelled` that it has never seen.
"""

import asyncio
from collections.abc import Callable
from functools import partial

from durable_core._engine.branches import Task
from durable_core._engine.introspection import (
    error_in,
    has_unretrieved_error,
    is_called_by_asyncio,
    was_raised_by_awaiter,
)

_METHODS = ("result", "exception")


class Readers:
    """Notes who calls `result` and `exception` of the tasks that `Cancelled` may end.

    Attributes:
        tasks: Those tasks. Their two methods are wrapped until `forget`.
    """

    def __init__(self) -> None:
        self.tasks: set[Task] = set()
        self._by_branch: set[object] = set()
        self._by_callback: set[object] = set()

    def watch(self, task: Task) -> None:
        """Begins to note who reads a task."""
        if task not in self.tasks:
            self.tasks.add(task)
            for name in _METHODS:
                setattr(task, name, partial(self._read, task, getattr(task, name)))

    def _read(self, task: Task, method: Callable[[], object]) -> object:
        # `gather` and the like read it for the branch that awaits them
        is_branch = asyncio.current_task(task.get_loop()) is not None or is_called_by_asyncio()
        if error_in(task) is not None:
            (self._by_branch if is_branch else self._by_callback).add(task)
        return method()

    def is_read(self, task: asyncio.Future[object]) -> bool:
        """Returns whether an ended task holds no exception that is new to the workflow."""
        if task in self._by_callback and task not in self._by_branch:
            return was_raised_by_awaiter(task)  # `await` calls neither method
        return not has_unretrieved_error(task)

    def forget(self) -> None:
        """Restores the methods, and lets go of the tasks, whose frames refer to the pass."""
        for task in self.tasks:
            for name in _METHODS:
                delattr(task, name)
        self.tasks.clear()
        self._by_branch.clear()
        self._by_callback.clear()
