"""Records that a step in a shield begins, whether or not the workflow is cancelled.

    await run.step("pack", pack)  # `cancel` comes meanwhile, and the pass does not notice it
    await asyncio.shield(run.step("ship", ship))  # the worker dies before the reply

Without a record the next pass would raise `Cancelled` at "ship", and refund a shipped order.
Tests: `test_cancel_shield_marks.py`.

[RUN-CANCEL-SHIELD-BEGUN] Before the first attempt of a step in a shield of the application, the
    pass records a marker. A shield with such a step has begun. Any other shield outside a cleanup
    does not begin after `cancel`, unless a step has failed since, or the last pass was cut off or
    has failed: a worker of 0.15 writes no marker.
"""

from durable_core._engine.branches import branch
from durable_core._engine.cancellation.strays import own_shielded_scopes
from durable_core._introspection.cleanup_blocks import is_only_framework, waiting_frames
from durable_core._introspection.futures import has_shield
from durable_core._introspection.tasks import Task, awaited_futures


def is_in_own_shield(running: Task) -> bool:
    """Returns whether the application has shielded the running task, or a living ancestor.

    Each step asks, so this does without `Strays`, which follows tasks only after a cancellation.
    """
    place = branch.get(None)
    while place is not None and (creator := place.living_creator()) is not None:
        task = place.living_task
        if task and has_shield(task) and not _is_awaited_by_framework(task, creator.living_task):
            return True
        place = creator
    return bool(own_shielded_scopes(running))


def _is_awaited_by_framework(task: Task, creator: Task | None) -> bool:
    if creator is None or task not in awaited_futures(creator):
        return False
    return is_only_framework(waiting_frames(creator)[:1])
