"""Special case: an exception has ended a task, and no other branch has asked for it yet.

    shipping = asyncio.create_task(ship(run))  # raises once, and its `finally` sets an event
    await ended.wait()
    await run.step("mail", mail)  # may follow from the failure, so the workflow is retried first
    await shipping

Test: `test_the_workflow_recovers`.

Clauses: [RUN-CAUGHT-UNREAD]
"""

import asyncio
from collections.abc import Iterable, Iterator
from weakref import WeakSet

from durable_flow.runtime._engine.lane.lane import Lane
from durable_flow.runtime._introspection.blocks import is_caller_in_try
from durable_flow.runtime._introspection.futures import (
    WAIT_CALLBACK,
    callback_names,
    error_in,
    futures_around,
    has_unretrieved_error,
    waits_around,
)
from durable_flow.runtime._introspection.tasks import Task, errors_in_task_groups

# Done callbacks that only remove a task from a collection. They reveal no more of its failure than
# `task.done()` does.
# Test: `test_a_task_that_only_leaves_its_collection_holds_back_nothing`.
_BOOKKEEPING = frozenset({"set.discard", "set.remove", "list.remove"})


class Unread:
    """Tracks the tasks and futures that may hold an exception which no branch has read.

    `Lane` cannot be asked for them, because it forgets a task once it has ended.
    """

    def __init__(self, lane: Lane) -> None:
        self._lane = lane
        self._futures: WeakSet[object] = WeakSet()

    def follow(self, task: Task) -> None:
        """Notes where an exception of a task may end up."""
        # If the task is tracked already, so are the tasks that created it.
        if task not in self._futures:
            self._futures.update([task, *self._lane.branches()])
        self._futures.update(futures_around(task))

    def errors(self, callers: Iterable[Task]) -> Iterator[Exception]:
        """Returns the unread exceptions in the followed futures, and in unfinished task groups.

        `callers` are the branches that are in a call.
        """
        found = [error_in(future) for future in self._futures if has_unretrieved_error(future)]
        for task in {*self._lane.branches(), *callers}:
            found += errors_in_task_groups(task)
        return (error for error in found if isinstance(error, Exception))


class Visibility:
    """Knows whether other branches may have noticed an error of the running task.

    They may notice it through the effects of a `finally` block, or because an `asyncio.wait` wakes
    up. A `gather` does not count, because it waits for all tasks.

    Attributes:
        was_awaited: Whether a branch or a callback was waiting for the end of the task.
    """

    def __init__(self, task: Task, error: Exception) -> None:
        self._task = task
        self._waits: list[asyncio.Future[object]] = waits_around(task)
        callbacks = set(callback_names(task)) - _BOOKKEEPING
        self.was_awaited: bool = bool(callbacks)
        if self._waits:
            callbacks.remove(WAIT_CALLBACK)
        if callbacks:
            self._gives_sign = not all(name.startswith("gather.") for name in callbacks)
        else:
            self._gives_sign = is_caller_in_try(task, error)

    @property
    def is_unseen(self) -> bool:
        """Whether the error has ended the task, and can be noticed only by asking that task.

            asyncio.create_task(run.step("ship", ship))  # raises
            await run.step("mail", mail)

        "mail" cannot follow from that error, and so need not wait for the retry of "ship".
        Test: `test_a_task_that_only_leaves_its_collection_holds_back_nothing`.
        """
        if self._gives_sign or any(wait.done() for wait in self._waits):
            return False
        return has_unretrieved_error(self._task)
