"""Keeps a done callback's read of an exception apart from the workflow's own.

Clauses: [RUN-CANCEL-BRANCHES] [RUN-CANCEL-RACE]

asyncio has one flag for both. A callback that logs the failures of a background task would set it,
and the workflow would seem to know of a `Cancelled` that it has never seen. So a callback gets the
exception without the flag being set.
"""

import asyncio
from collections.abc import Callable
from functools import partial

from durable_core._engine.branches import Task
from durable_core._engine.introspection import error_in, is_called_for_awaiter

_METHODS = ("result", "exception")


class Readers:
    """Notes who calls `result` and `exception` of the tasks that `Cancelled` may end.

    Attributes:
        tasks: Those tasks. Their two methods are wrapped until `forget`.
        read_by_callback: Those whose exceptions a done callback has read.
    """

    def __init__(self) -> None:
        self.tasks: set[Task] = set()
        self.read_by_callback: set[Task] = set()

    def watch(self, task: Task) -> None:
        """Begins to note who reads a task."""
        if task not in self.tasks:
            self.tasks.add(task)
            for name in _METHODS:
                setattr(task, name, partial(self._read, task, name, getattr(task, name)))

    def _read(self, task: Task, name: str, method: Callable[[], object]) -> object:
        is_branch = asyncio.current_task(task.get_loop()) is not None or is_called_for_awaiter()
        if is_branch or (error := error_in(task)) is None:
            return method()
        self.read_by_callback.add(task)
        if name == "result":
            raise error
        return error

    def forget(self) -> None:
        """Restores the methods, and lets go of the tasks, whose frames refer to the pass."""
        for task in self.tasks:
            for name in _METHODS:
                delattr(task, name)
        for task in self.read_by_callback:
            task.exception()  # or asyncio would log it as never retrieved
        self.tasks.clear()
        self.read_by_callback.clear()
