"""Finds an `except asyncio.CancelledError` that was skipped, because it misses `Cancelled`.

    try:
        await run.awaiting("shipped", bool)
    except asyncio.CancelledError:
        await run.step("refund", refund)  # `cancel` does not run this

Test: `test_a_skipped_cleanup_is_logged_once`.

[RUN-HABIT-SKIPPED] If `Cancelled` passes an `except asyncio.CancelledError` that awaits something,
    the worker warns, once for each handler and process. There is no warning if the function also
    catches `Cancelled` there, if the handler may serve the workflow's own timeout or
    `task.cancel()`, or if it belongs to a registered framework.
[RUN-CANCEL-PASSED-BY] If such a handler calls a step or a child, or sends to another workflow, the
    workflow also stays failed. So it does if the handler names a function or a method that does
    so. The reason has the handler's line, and the ways on.
"""

from durable_core.engines.failures import leaves
from durable_core.errors import Cancelled
from durable_flow.runtime._engine.lane.habits import Habits
from durable_flow.runtime._introspection.habits import SkippedHandlers


class SkippedCleanups:
    """Warns of the `except asyncio.CancelledError` blocks that `Cancelled` skips in one pass.

    Attributes:
        with_work: The line of the first such block that would have begun a step or a child.
    """

    def __init__(self, workflow: str, habits: Habits) -> None:
        self._workflow = workflow
        self._habits = habits
        self.handlers = SkippedHandlers()
        self.with_work: str | None = None

    def report(self, error: BaseException | None) -> None:
        """If `error` is or contains `Cancelled`, warns of the handlers that it has skipped."""
        if error is None or not any(isinstance(leaf, Cancelled) for leaf in leaves(error)):
            return
        for handler in self.handlers.passed_by(error):
            place = handler.line
            if self.with_work is None and handler.may_begin_work:
                self.with_work = place
            self._habits.warn(
                place,
                f"{self._workflow}: cancel has skipped the `except asyncio.CancelledError` in "
                f"{place}, because it raises durable_core.Cancelled. Catch that too (around a "
                "TaskGroup with `except*`), or clean up in `finally`",
            )
