"""Retries a step that has failed in a background task, while the rest of the workflow waits.

    reminder = asyncio.create_task(run.step("remind", remind))  # raises
    await run.awaiting("approved", bool)

The exception has no record, so every pass runs the step again. The worker only has to wake the
workflow. See `test_background.py`.

[RUN-CAUGHT-BACKGROUND] If a workflow waits while a step's unrecorded exception has ended a task,
    the failure is logged, and the workflow runs again after the worker's backoff. Such a failure
    never fails the workflow: after the last attempt the step runs whenever something else wakes the
    workflow. If the workflow returns, a failure for which no branch was waiting is logged. So is a
    failure that is a lease duration old when another branch begins a call.
"""

from dataclasses import replace
from datetime import datetime

from durable_core.engines.failures import reason_of, trace_of
from durable_flow.runtime._engine.passes import WorkerPass
from durable_flow.runtime.history._times import background_due, background_key, background_retries
from durable_flow.runtime.worker._endings.decisions import Pause
from durable_flow.runtime.worker._failures.failure_log import FailureLog
from durable_flow.runtime.worker._failures.retries import backoff_after
from durable_flow.runtime.worker._settings import WorkerSettings


class BackgroundRetries:
    """Logs and retries the steps that have failed in the background tasks of one pass.

    The store counts no attempts of a waiting workflow. So each retry is counted by a record, which
    holds the time at which the retry is due.
    """

    def __init__(self, settings: WorkerSettings, failures: FailureLog, active: WorkerPass) -> None:
        self._settings = settings
        self._failures = failures
        self._records = active.records
        self._errors = active.take_background_failures()

    def log_at_end(self) -> None:
        """Logs the failures of a workflow that has returned."""
        for step, error in self._errors.items():
            self._log(step, error, None, "the workflow has returned, so it is not tried again")

    async def schedule(self, pause: Pause) -> Pause:
        """Logs the failures, and shortens the pause so that it ends by the first retry."""
        for step, error in self._errors.items():
            due = await self._fix_next_attempt(step, error)
            self._log(step, error, due, "not tried again until something wakes the workflow")
            if due is None:
                continue
            pause = replace(pause, due=due if pause.due is None else min(due, pause.due))
            if pause.reason is None:
                reason = self._settings.sealer.seal(
                    f"step {step!r}: {reason_of(error)}", f"step {step!r}: {type(error).__name__}: "
                )
                pause = replace(pause, reason=reason, trace=trace_of(error))
        return pause

    async def _fix_next_attempt(self, step: str, error: Exception) -> datetime | None:
        """Records and returns when a step is retried, or returns `None` if no attempt is left."""
        records = self._records
        now = records.claim.now()
        retries = background_retries(records, step)
        if retries:
            due = background_due(records, step, retries)
            if due > now:  # something else has woken the workflow, which costs no attempt
                return due
        again_in = backoff_after(self._settings, retries + 1, error)
        if again_in is None:
            return None
        await records.note(background_key(step, retries + 1), (now + again_in).isoformat())
        return now + again_in

    def _log(self, step: str, error: Exception, due: datetime | None, otherwise: str) -> None:
        again_in = None if due is None else due - self._records.claim.now()
        label = f"step {step!r} in a background task"
        self._failures.log_background(label, error, again_in, otherwise)
