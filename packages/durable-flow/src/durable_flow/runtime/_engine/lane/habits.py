"""Warns of common asyncio idioms that go wrong in a workflow. No warning changes a run.

`cancellation.skipped` shows an example.

[RUN-HABIT-TESTED] Each crash test gives these warnings too, whatever the process has logged. They
    fail no test, even where warnings are errors.
"""

from collections.abc import Callable

from durable_core.engines.failures import is_first, log


class Habits:
    """Logs one pass's warnings about asyncio idioms. Test tools use `call_when_found`."""

    def __init__(self) -> None:
        self._when_found: Callable[[str], None] | None = None

    def call_when_found(self, report: Callable[[str], None]) -> None:
        """Sets a callback that gets every warning, even one that this process has logged."""
        self._when_found = report

    def warn(self, place: str, message: str) -> None:
        """Logs a warning, once per process for each `place` in the source code."""
        if self._when_found is not None:
            self._when_found(message)
        if is_first("habit", place):
            log.warning("%s", message)
