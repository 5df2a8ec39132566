"""Warns of a step whose retry makes parallel steps start over.

    await asyncio.gather(run.step("upload", upload), run.step("mail", mail))  # "mail" raises

Without `retry`, the worker retries the whole workflow, and the end of the pass interrupts "upload".
Test: `test_a_failure_that_interrupts_another_step_is_logged`.

[RUN-STEP-NEIGHBOURS] If the workflow is retried for the failure of a step without `retry`, and a
    step function was interrupted after that failure, the worker warns, once for each line.
"""

from dataclasses import dataclass

from durable_core.backend import sizes
from durable_flow.runtime._engine.replay import Replay
from durable_flow.runtime._failure_report import failed_steps_in


@dataclass(frozen=True, slots=True)
class _Failure:
    """A step's last failure. `earlier` is how many steps had been interrupted before it."""

    line: str
    earlier: int


class Neighbours:
    """The failures of steps without `retry` in one pass, and the steps interrupted since."""

    def __init__(self, replay: Replay) -> None:
        self._replay = replay
        self._failures: dict[str, _Failure] = {}
        self._interrupted: list[str] = []

    def add_failure(self, key: str) -> None:
        """Remembers the source line at which a step without `retry` has failed."""
        line = self._replay.cleanups.line_to_report()
        self._failures[key] = _Failure(line, len(self._interrupted))

    def add_interrupted(self, key: str) -> None:
        """Adds a step that was cancelled while running. The function may have returned anyway."""
        if self._failures and self._replay.records.result_of(key) is None:
            self._interrupted.append(key)

    def warn(self, error: BaseException) -> None:
        """Logs the step for which the workflow is retried, if it has interrupted another."""
        for key in failed_steps_in(error) if self._interrupted else ():
            failure = self._failures.get(key)
            if failure is not None and failure.earlier < len(self._interrupted):
                sizes.warn_once(
                    self._replay.workflow,
                    f"interrupting step in {failure.line}",
                    f"the failure of step {key!r} in {failure.line} has interrupted step "
                    f"{self._interrupted[failure.earlier]!r}, which starts over when the workflow "
                    "is retried",
                    f"To retry only {key!r}, give it retry=, or retry inside its function",
                )
                return
