"""The branches of a workflow function (its *body*): the tasks that were created in it."""

import asyncio
from collections.abc import Collection
from contextvars import ContextVar
from weakref import ref

from durable_core._engine.introspection import Task as Task
from durable_core._engine.introspection import (
    awaited_by,
    awaited_futures,
    blocked_at,
    context_of,
    is_in_task_group,
)

scope: ContextVar[object] = ContextVar("durable_scope", default=None)
"""Where code runs: the mark of a pass in its branches, and the name of the call inside a call."""

running: ContextVar[ref[object] | None] = ContextVar("durable_run", default=None)
"""The run of the body.

A weak reference: a task that an effect leaves behind, as a connection pool does, keeps this
forever.
"""


def branches_of(mark: object) -> list[Task]:
    """Returns the tasks of a body that have not ended."""
    return [task for task in asyncio.all_tasks() if context_of(task).get(scope) is mark]


def waits_outside(task: Task, branches: Collection[Task]) -> bool:
    """Returns whether a task waits for something other than a branch or a primitive.

    In general we cannot know what will wake a task. So this recognizes the usual ways to wait for a
    branch, and treats all others as outside. If that is wrong, the pass only waits longer than
    needed: no branch is stopped too early.
    """
    if awaited_by(task) is None:
        return True
    if blocked_at(task) is not None or is_in_task_group(task):
        return False
    return not all(future in branches for future in awaited_futures(task))
