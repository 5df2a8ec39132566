"""Finds the cleanups that still wait when the workflow function has ended.

    async def rent(run, name):
        try:
            await run.awaiting(f"done {name}", bool)
        finally:
            await run.sleep(f"drain {name}", HOUR)
            await run.step(f"give back {name}", give_back, name)

    await asyncio.gather(rent(run, "a"), rent(run, "b"))  # raises as soon as "a" has cleaned up

Tests: `test_cancel_skipped_cleanup.py`.

[RUN-CANCEL-SIBLING-WAITS] A cancelled workflow does not end while a branch that handles its
    cancellation waits: for a sleep, a signal, a message or a child. It does not wait for a task
    that such a cleanup has left behind, nor for a shield or a fallback in the background.
"""

import asyncio

from durable_core.engines.failures import leaves
from durable_core.errors import Cancelled
from durable_flow.runtime._engine.branches import branch
from durable_flow.runtime._engine.cancellation.cleanups import Cleanups
from durable_flow.runtime._engine.suspension import Call, Calls
from durable_flow.runtime._engine.suspension.call import is_gate
from durable_flow.runtime._introspection.tasks import Task, exceptions_handled_by, tasks_awaited_by


def calls_in_cleanups(calls: Calls, cleanups: Cleanups) -> set[Call]:
    """Returns the waiting calls of the branches that handle a cancellation, and of their tasks.

        finally:
            await asyncio.wait_for(run.awaiting("returned", bool), 60)

    The pass does not suspend as usual, so this also has such a timeout wake the workflow.
    Test: `test_the_workflow_waits_for_the_cleanup_of_its_slower_branch`.
    """
    cleaning = set(filter(_handles_cancellation, calls.lane.paths()))
    awaited = set[Task]().union(*map(tasks_awaited_by, cleaning))

    def is_part_of_cleanup(task: Task) -> bool:
        # `awaited` lacks the task in a shield
        is_helper = cleanups.is_created_in_cleanup(task) and _has_creator_in(task, cleaning)
        return is_helper or task in awaited

    waits = calls.all_waits().items()
    found = {call for call, wait in waits if not is_gate(wait) and is_part_of_cleanup(call.task)}
    if found and calls.order is not None:
        for timer in calls.lane.timers.pending.values():
            if timer.task is not None and is_part_of_cleanup(timer.task):
                calls.order.deadlines.is_over_after_end(timer)
    return found


def _handles_cancellation(task: Task) -> bool:
    errors = (leaf for error in exceptions_handled_by(task) for leaf in leaves(error))
    return any(isinstance(error, Cancelled | asyncio.CancelledError) for error in errors)


def _has_creator_in(task: Task, tasks: set[Task]) -> bool:
    place = task.get_context().get(branch)
    return place is not None and not tasks.isdisjoint(place.living_ancestors())
