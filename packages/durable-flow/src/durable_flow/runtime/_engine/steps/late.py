"""Warns of a step that was running at the return, and whose failure fails the workflow.

    asyncio.create_task(run.step("mail", mail))  # raises after "pack" has ended
    await run.step("pack", pack)

Test: `test_a_step_that_fails_after_the_return_is_logged`.

[RUN-STEP-LATE-FAILURE] If a step's failure after the workflow function has returned fails the
    workflow, the worker warns, once for each line.
"""

from durable_core.backend import sizes
from durable_flow.runtime._engine.replay import Replay
from durable_flow.runtime._failure_report import failed_steps_in


class LateSteps:
    """The steps of one pass that have failed after the function has returned."""

    def __init__(self, replay: Replay) -> None:
        self._replay = replay
        self._failed: dict[str, str] = {}  # the source line of each failed step, by its name

    def add_failure(self, key: str) -> None:
        """Remembers the line at which a step raises in the running task."""
        self._failed[key] = self._replay.cleanups.line_to_report()

    def warn_of_failure(self, error: BaseException) -> None:
        """Warns of each step that failed after the return, and so caused `error`."""
        for key in failed_steps_in(error) if self._failed else ():
            if (line := self._failed.get(key)) is not None:
                sizes.warn_once(
                    self._replay.workflow,
                    f"late step in {line}",
                    f"step {key!r} in {line} failed after the workflow function had returned, "
                    "which fails the workflow",
                    "Before the return, cancel its task to stop it, or await the task if it has to "
                    "finish",
                )
