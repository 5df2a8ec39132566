"""Special case: a branch waits for cleanup code that will not run in this pass.

    try:
        await run.step("ship", ship)  # raises once
    finally:
        queue.put_nowait("release")  # for a task whose step is refused, so that it ends
        await queue.join()

The cleanup is postponed until after the retry. Its calls raise the propagating exception, so the
code after them does not run. A branch that waits for that code, at a queue, an event or a future,
would hang, and so gets the exception there. [RUN-CAUGHT-CLEANUP]
Test: `test_a_cleanup_does_not_wait_for_a_task_that_was_held_back`.
"""

from durable_flow.runtime._engine.suspension import Calls
from durable_flow.runtime._introspection.tasks import awaited_by, waits_for_peer

# The seconds before such a wait is ended. Ordinary cleanup code may also wait on a queue or an
# event, for the application, and gets this long to finish.
_PATIENCE = 1.0


class PostponedCleanup:
    """Raises the exception in the branches that hang once a cleanup has been postponed.

    That loses no work, because the pass is repeated in any case: the workflow is retried, or the
    next pass runs the cleanup.
    """

    def __init__(self, calls: Calls, error: BaseException) -> None:
        self._calls = calls
        self._error = error
        self._timer = calls.lane.later(_PATIENCE, self._wake_branches)

    def close(self) -> None:
        """Stops watching."""
        self._timer.cancel()

    def _wake_branches(self) -> None:
        calls = self._calls
        if calls.state.is_over:
            return
        self._timer = calls.lane.later(_PATIENCE, self._wake_branches)
        if calls.executing_keys or calls.lane.is_busy:
            return
        for task in filter(waits_for_peer, list(calls.lane.branches())):
            if (awaited := awaited_by(task)) is not None:
                awaited.set_exception(self._error)
