"""Special case: the workflow function fails permanently while a branch is inside a `try`.

    async def rent():
        try:
            await run.awaiting("done", bool)
        finally:
            await run.step("give back", give_back)

    await asyncio.gather(rent(), check_stock())  # `check_stock` raises `GiveUp`

`gather` leaves `rent` running, and after the end of the pass no step can begin.
Tests: `test_siblings.py`.

[RUN-SIBLING-CLEANUP] If the function raises `GiveUp` while another branch has a cleanup ahead, the
    tasks outside shields are cancelled as by a `TaskGroup`, and the workflow waits for them. The
    same holds for a cancelled workflow that fails without a call to raise `Cancelled`. A failure of
    such a cleanup replaces the function's. After any other failure the branches stay where they
    are, for a retry or a cancellation.
"""

from asyncio.tasks import wait
from collections.abc import Collection

from durable_core.engines.failures import leaves, may_be_bug
from durable_core.errors import Cancelled, GiveUp
from durable_flow.runtime._engine.branches import branch
from durable_flow.runtime._engine.cancellation.failed_calls import failed_calls
from durable_flow.runtime._engine.replay import Replay
from durable_flow.runtime._introspection.cleanup_blocks import waiting_frames
from durable_flow.runtime._introspection.futures import has_shield, retrieve_error
from durable_flow.runtime._introspection.tasks import Task, tasks_below
from durable_flow.runtime._introspection.unwinding import obstacle_in


async def end_siblings(replay: Replay, error: BaseException, *, may_be_outdated: bool) -> None:
    """Cancels the other branches so that they clean up, if `error` ends the workflow for good.

    Call this from the main task, while it handles `error`.
    """
    calls = replay.calls
    if calls.state.is_over or not _is_final(replay, error, may_be_outdated=may_be_outdated):
        return
    tasks = _unshielded({*calls.lane.branches(), *replay.order.callers()} - {calls.current_task()})
    if not any(map(obstacle_in, tasks)):
        return
    replay.abandoned.mark_function_failed()
    for task in tasks:
        # If the error may be a bug, mark the task: once its cleanup has run, a retry with fixed
        # code must not go on as if it had not. [RUN-RETRY-HANDLER]
        task.get_context()[branch].follows_bug |= may_be_bug(next(leaves(error)))
        # In a cancelled workflow the task gets `CancelledError` instead of `Cancelled`, so note its
        # `except Cancelled` blocks as skipped. [RUN-CANCEL-REFUSED]
        if replay.cancellation.is_noticed:
            replay.cancellation.unreached.collect_from(waiting_frames(task))
    protected = replay.cleanups.protected
    before = set(protected)
    try:
        await _cancel_from_above(tasks)
    finally:
        endings = [retrieve_error(task) for task in tasks if task.done()]
    calls.state.raise_if_over()
    if replay.failures.is_postponing:  # the next pass runs the branches' cleanup
        return
    for ending in endings:
        if isinstance(ending, (Exception, Cancelled)) and ending is not error:
            raise ending
    # These cleanup steps ran after the function had ended, so they have not delayed a cancellation
    # of it.
    for step in protected.keys() - before:
        replay.cleanups.unprotect(step)


def _is_final(replay: Replay, error: BaseException, *, may_be_outdated: bool) -> bool:
    cancellation = replay.cancellation
    if cancellation.is_delivered:
        return False
    if all(isinstance(leaf, GiveUp) for leaf in leaves(error)):
        return True
    if not cancellation.is_known_from_start or may_be_outdated or replay.failures.errors:
        return False
    if not isinstance(error, (Exception, Cancelled)) or cancellation.cleanups.has_failed(error):
        return False
    told = failed_calls(
        cancellation,
        replay.records,
        error,
        replay.called,
        replay.revivable.just_failed,
        may_be_outdated=False,
    )
    return not told


def _unshielded(tasks: Collection[Task]) -> list[Task]:
    """Returns the tasks outside shields, the oldest first."""
    shielded = {below for task in filter(has_shield, tasks) for below in tasks_below(task)}
    others = (task for task in tasks if task not in shielded)
    return sorted(others, key=lambda task: task.get_context()[branch].created_at)


async def _cancel_from_above(tasks: list[Task]) -> None:
    """Cancels each task once, since a second cancellation would interrupt its cleanup.

    A task passes its cancellation on to what it awaits, but not through `asyncio.wait`.
    Test: `test_nested_branches_clean_up_once`.
    """
    while living := [task for task in tasks if not task.done()]:
        below = {one for task in living for one in tasks_below(task) - {task}}
        uppermost = [task for task in living if task not in below] or living
        for task in uppermost:
            if not task.cancelling():
                task.cancel()
        await wait(uppermost)
