"""Finds the calls in background tasks, which should not be the first to raise `Cancelled`.

    reminders = asyncio.create_task(remind(run))
    try:
        await approve(run)
    finally:
        reminders.cancel()
        with suppress(asyncio.CancelledError):
            await reminders  # had `Cancelled` ended that task, it would be raised here
        await run.step("release", release)

Test: `test_a_background_task_that_the_cleanup_ends_does_not_cut_it_short`.

[RUN-CANCEL-BACKGROUND] The first `Cancelled` goes to a call for which the workflow function waits,
    directly or through tasks, unless `Cancelled` would enter a block of another task.
"""

from collections.abc import Collection

from durable_core.errors import Cancelled
from durable_flow.runtime._engine.suspension import Calls
from durable_flow.runtime._introspection.cleanup_blocks import waiting_frames
from durable_flow.runtime._introspection.tasks import tasks_awaited_by
from durable_flow.runtime._introspection.unwinding import may_run_code


def calls_in_background(calls: Calls, cancelled: Cancelled) -> Collection[str]:
    """Returns the waiting calls of the tasks that the workflow function does not await.

    One of them is chosen to raise `Cancelled` only if no other call waits. The result is empty if a
    background task has code that `Cancelled` would run, such as a `finally` block.
    """
    foreground = tasks_awaited_by(calls.main_task)
    waiting = calls.all_waits()
    background = {*calls.lane.branches(), *(call.task for call in waiting)} - foreground
    if any(may_run_code(frame, cancelled) for task in background for frame in waiting_frames(task)):
        return ()
    return {call.key for call in waiting if call.task in background}
