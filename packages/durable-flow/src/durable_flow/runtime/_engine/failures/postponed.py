"""Special case: a branch waits for code behind a call of a postponed cleanup. [RUN-CAUGHT-CLEANUP]

    try:
        await run.step("ship", ship)  # raises once
    finally:
        queue.put_nowait("release")  # for a task whose step is refused, so that it ends
        await queue.join()

The calls of such a cleanup raise the exception that is passing through, so the code after the calls
does not run. A branch that waits for a sign of that code, at a queue, an event or a future, gets
the exception there. Test: `test_a_cleanup_does_not_wait_for_a_task_that_was_held_back`.
"""

from durable_flow.runtime._engine.suspension import Calls
from durable_flow.runtime._introspection.tasks import awaited_by, waits_for_peer

_PATIENCE = 1.0  # seconds for plain cleanup, which may wait for the application in the same way


class PostponedCleanup:
    """Watches a pass from the first refused call until the pass is over.

    The pass is over in any case: the workflow is retried, or the next pass runs the cleanup.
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
