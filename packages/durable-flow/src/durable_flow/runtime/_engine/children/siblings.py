"""Delays a child's failure until the steps running beside it in a `gather` or group have ended.

    try:
        await asyncio.gather(run.step("book", book), run.child("pay", ...))  # "pay" fails first
    except StepFailed:
        await run.step("undo", undo)  # must follow "book"

Test: `test_a_compensation_follows_the_steps_beside_a_failed_child`.

[RUN-CHILD-SIBLINGS] A child's failure that would end a `gather` or a task group is raised only when
    the other branches of the `gather` or group have ended or wait. The failure is not delayed if an
    `except` block on the way handles it, nor in `asyncio.wait` or with `return_exceptions`.
"""

from collections.abc import Collection

from durable_core.errors import StepFailed
from durable_flow.runtime._engine.suspension import Calls
from durable_flow.runtime._introspection.cleanup_blocks import waiting_frames
from durable_flow.runtime._introspection.futures import has_error_gathered
from durable_flow.runtime._introspection.tasks import (
    Task,
    awaited_futures,
    is_in_wait,
    members_of_groups,
    tasks_awaited_by,
)
from durable_flow.runtime._introspection.unwinding import classes_handled


def has_working_siblings(calls: Calls, task: Task) -> bool:
    """Returns whether `StepFailed` in a task would leave behind or cancel branches that work."""
    waiting = {call.task for call in calls.all_waits()}
    siblings = _siblings_of(calls, task) - waiting
    is_between_calls = bool(siblings) and not calls.lane.is_quiet
    return is_between_calls or not siblings.isdisjoint(calls.callers)


def _siblings_of(calls: Calls, failing: Task) -> set[Task]:
    """Follows `StepFailed` outwards, and returns the tasks that it leaves behind or cancels."""
    branches = {*calls.lane.branches(), *calls.callers}
    siblings: set[Task] = set()
    way: set[Task] = set()
    task: Task | None = failing
    while task is not None and task not in way and not _handles_failure(task):
        way.add(task)
        siblings |= _tasks_below(task)
        if (task := _next_to_raise(task, branches)) is not None:
            is_in_group = not way.isdisjoint(members_of_groups(task))
            siblings |= _tasks_below(task) if is_in_group else tasks_awaited_by(task)
    # Leave out the tasks that the error propagates through, unless they are in a call: the owner of
    # a task group may be in a step of its own.
    return siblings - way.difference(calls.callers) - {failing}


def _handles_failure(task: Task) -> bool:
    """Returns whether an `except` block in a task would handle `StepFailed`.

    In a task with a task group, a block that also catches `ExceptionGroup` does not count, since it
    may be around the group.
    """
    classes = [one for frame in waiting_frames(task) for one in classes_handled(frame)]
    if members_of_groups(task):
        classes = [one for one in classes if not issubclass(ExceptionGroup, one)]
    return issubclass(StepFailed, tuple(classes))


def _next_to_raise(task: Task, branches: Collection[Task]) -> Task | None:
    """Returns the branch to which an error of a task propagates, if any."""
    for branch in branches:
        if task in members_of_groups(branch):
            return branch
        if task in awaited_futures(branch) and not (is_in_wait(branch) or has_error_gathered(task)):
            return branch
    return None


def _tasks_below(task: Task) -> set[Task]:
    """Returns a task, all that it waits for, and the same for the members of its task groups."""
    return tasks_awaited_by(task).union(*map(_tasks_below, members_of_groups(task)))
