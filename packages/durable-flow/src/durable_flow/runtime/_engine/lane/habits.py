"""Warns of habits of asyncio that go wrong in a workflow. No warning changes a run.

`cancellation.skipped` has the workflow.

[RUN-HABIT-TESTED] Each crash test gives these warnings too, whatever the process has logged. They
    fail no test, even where warnings are errors.
"""

from collections.abc import Callable

from durable_core.engines.failures import is_first, log


class Habits:
    """The warnings of one pass. A test tool gets each through `when_found`."""

    def __init__(self) -> None:
        self.when_found: Callable[[str], None] | None = None

    def warn(self, place: str, message: str) -> None:
        """Logs a message, unless this process has warned of that place."""
        if self.when_found is not None:
            self.when_found(message)
        if is_first("habit", place):
            log.warning("%s", message)
