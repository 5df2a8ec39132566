"""The branches of a cached workflow that have not run since it was cached. [RUN-CACHE-COST]

    async def book(name):
        return await asyncio.create_task(run.child(name, ...))

    await asyncio.gather(*map(book, names))  # thousands

These branches are skipped in the check for idleness. Otherwise the end of each child would make the
engine inspect all the other branches, and every task that `gather` awaits.
Test: `test_a_wakeup_costs_the_same_among_more_calls`.
"""

import asyncio
from collections.abc import Iterable
from contextvars import Context
from weakref import ref

from durable_flow.runtime._introspection.tasks import Task


class Resting:
    """Divides the tasks of a lane into those that are known to wait, and all others.

    Attributes:
        tasks: The resting tasks. Nothing but the workflow itself can wake one.
        others: All other tasks, with their contexts. Some may have ended.
    """

    def __init__(self, others: dict[ref[Task], Context]) -> None:
        self.tasks: dict[Task, Context] = {}
        self.others = others

    def add(self, tasks: Iterable[Task]) -> None:
        """Marks tasks as resting, except foreign task types, whose wakeup would go unnoticed."""
        for task in tasks:
            is_of_asyncio = isinstance(task, asyncio.Task)  # pyright: ignore[reportUnnecessaryIsInstance] - a task factory may differ
            if is_of_asyncio and (context := self.others.pop(ref(task), None)) is not None:
                self.tasks[task] = context

    def add_awake(self, task: Task, context: Context) -> None:
        """Registers a task that may be running."""
        self.others[ref(task)] = context

    def drop_awake(self, task: Task) -> None:
        """Removes a task that `add_awake` has registered."""
        self.others.pop(ref(task), None)

    def wake_owner_of(self, function: object) -> None:
        """If a scheduled callback belongs to a resting task, moves that task back to `others`."""
        owner: object = getattr(function, "__self__", None)
        if isinstance(owner, asyncio.Task):
            task: Task = owner  # pyright: ignore[reportUnknownVariableType] - any result
            if (context := self.tasks.pop(task, None)) is not None:
                self.others[ref(task)] = context
