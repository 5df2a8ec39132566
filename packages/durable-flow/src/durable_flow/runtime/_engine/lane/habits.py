"""Warns of habits of asyncio that go wrong in a workflow. No warning changes a run.

`cancellation.skipped` has the workflow.

[RUN-HABIT-TESTED] Each crash test gives these warnings too, whatever the process has logged. They
    fail no test, even where warnings are errors.
"""

from collections.abc import Callable

from durable_core.engines.failures import is_first, log


class Habits:
    """The warnings of one pass. A test tool gets each through `call_when_found`."""

    def __init__(self) -> None:
        self._when_found: Callable[[str], None] | None = None

    def call_when_found(self, report: Callable[[str], None]) -> None:
        """Has each message reported, also if this process has logged it before."""
        self._when_found = report

    def warn(self, place: str, message: str) -> None:
        """Logs a message, unless this process has warned of that place."""
        if self._when_found is not None:
            self._when_found(message)
        if is_first("habit", place):
            log.warning("%s", message)
