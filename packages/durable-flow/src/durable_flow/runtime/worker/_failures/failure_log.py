"""Logs each failure of one turn once, with the context variables of the failed attempt.

[RUN-WORK-BOUND] The failure of an attempt is logged with the attempt's context variables as of when
    the exception left the step function, inside the step contexts. No other failure is logged with
    those variables. Data that a workflow function gives to Sentry is on no report of another
    workflow.
[RUN-WORK-ONE-REPORT] If the last attempt of a step makes the workflow fail immediately, both
    failures are one log record. If the workflow goes on, the attempt has a separate log record.
[RUN-WORK-LOG-CLEANUP] If a retry is refused for a step that has followed the failure, the log names
    both, also without messages, and ends with `durable show` instead of `durable retry`.
"""

import asyncio
from collections.abc import Iterator
from contextvars import Context, copy_context
from datetime import timedelta
from functools import partial

from durable_core.contract import Delivery
from durable_core.engines.failures import is_exception_group, log, reason_of
from durable_core.engines.steps import requested_delay
from durable_core.errors import EffectTorn, OutcomeUnknown, StepFailed
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime._failure_report import failed_steps_in
from durable_flow.runtime._operations.cautions import may_have_been_acted_on
from durable_flow.runtime.hooks._policies import StepPolicies
from durable_flow.runtime.worker._failures.failure_line import log_failure
from durable_flow.runtime.worker._settings import WorkerSettings, may_log_messages

# How many failed attempts keep their context variables. A workflow may catch any number of failures
# in one pass.
_MOST_KEPT = 1_000
# How many seconds the log of a step's last attempt is deferred, so that it can be merged with the
# failure of the pass.
_PATIENCE = 5.0


class FailureLog:
    """Logs the failures of one turn.

    Exceptions are keyed by `id`, because they may be unhashable, or equal and yet distinct.
    """

    def __init__(self, settings: WorkerSettings, delivery: Delivery) -> None:
        self._settings = settings
        self._delivery = delivery
        self.caution = ""  # a warning for whoever retries the workflow
        self.refusal = ""  # why a retry would not run the failed step again
        self.records: Records | None = None  # set once the turn has loaded them
        self.policies: StepPolicies | None = None  # set once the turn has begun a pass
        self._bound: dict[int, tuple[BaseException, Context]] = {}
        # The last attempts of steps whose log is deferred, by the label of the attempt.
        self._last_attempts: dict[str, tuple[Exception, Context]] = {}
        self._timer: asyncio.TimerHandle | None = None

    def keep_bound(self, error: BaseException, bound: Context) -> None:
        """Remembers the context variables of the attempt that has raised an error."""
        self._bound[id(error)] = error, bound
        if len(self._bound) > _MOST_KEPT:
            del self._bound[next(iter(self._bound))]

    def log_attempt(self, label: str, error: Exception, again_in: timedelta | None) -> None:
        """Logs a failed attempt of a step with `retry`. The last attempt's log is deferred."""
        bound = self._bound_for(error)
        if again_in is not None:
            self._bound.pop(id(error), None)
            self._log(bound, reason_of(error), error, again_in, step=label)
            self._warn_if_cut(label, error, again_in)
            return
        self._last_attempts[label] = error, bound
        if self._timer is None:
            self._timer = asyncio.get_running_loop().call_later(_PATIENCE, self._log_last_attempts)

    def log_background(
        self, label: str, error: Exception, again_in: timedelta | None, without_retry: str
    ) -> None:
        """Logs the failure of a step in a background task."""
        bound = self._bound_for(error)
        self._log(bound, reason_of(error), error, again_in, step=label, without_retry=without_retry)
        self._warn_if_worker_cuts(label, error, again_in)

    def end_pass(self) -> None:
        """Stops the timer, so that deferred logs wait until the turn is acknowledged."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _may_retry_harm(self, error: BaseException | None) -> bool:
        """Returns whether a retry could repeat work, or redo work that was compensated.

        The compensation may have happened in this workflow or in a parent.
        """
        if self.caution or self.refusal or isinstance(error, OutcomeUnknown | EffectTorn):
            return True
        if self.records is None:
            return False
        failed = set[str]() if error is None else set(failed_steps_in(error))
        return may_have_been_acted_on(self.records, failed)

    def log_pass(
        self, reason: str, error: BaseException | None, again_in: timedelta | None
    ) -> None:
        """Logs a failed pass. If a step's last attempt caused it, both share one log record."""
        raised = None
        causes = set(map(id, _causes_of(error, is_explicit=True)))
        for label, (last, _) in self._last_attempts.items():
            if id(last) in causes:
                raised = last if isinstance(error, StepFailed) else None
                del self._last_attempts[label]
                break
        self._log_last_attempts()
        self._log(self._bound_for(error), reason, error, again_in, raised=raised)
        self._warn_if_worker_cuts("the workflow", error, again_in)

    def close(self) -> None:
        """Logs the remaining failures, and drops the exceptions, whose frames refer to the pass."""
        self._log_last_attempts()
        self._bound.clear()
        self.records = None

    def _log_last_attempts(self) -> None:
        self.end_pass()
        waiting, self._last_attempts = self._last_attempts, {}
        for label, (error, bound) in waiting.items():
            self._log(bound, reason_of(error), error, None, step=label)

    def _bound_for(self, error: BaseException | None) -> Context:
        for cause in _causes_of(error, is_explicit=False):
            if id(cause) in self._bound:
                return self._bound[id(cause)][1]
        return copy_context()

    def _warn_if_worker_cuts(
        self, label: str, error: BaseException | None, again_in: timedelta | None
    ) -> None:
        """Warns if the worker's retry policy allows less delay than the exception asks for.

        It compares with the policy's maximum, because a deadline can shorten `again_in` too.
        """
        most = getattr(self._settings.retry, "most", None)  # a custom policy may lack `most`
        if error is not None and again_in is not None and most is not None:
            self._warn_if_cut(label, error, max(most, again_in), policy="the worker's")

    def _warn_if_cut(
        self, label: str, error: BaseException, delay: timedelta, policy: str = "its"
    ) -> None:
        """Warns if a retry comes sooner than the exception's `retry_after` asks for."""
        asked = requested_delay(error)
        if asked > delay.total_seconds():
            log.warning(
                "%s: %s has failed with retry_after=%s, which is cut to %g s. To wait that long, "
                "raise `most` in %s Retry",
                self._delivery.workflow,
                label,
                asked,
                delay.total_seconds(),
                policy,
                extra={"durable_workflow": self._delivery.workflow},
            )

    def _log(
        self,
        bound: Context,
        reason: str,
        error: BaseException | None,
        again_in: timedelta | None,
        *,
        step: str = "",
        without_retry: str = "not tried again",
        raised: BaseException | None = None,
    ) -> None:
        is_permanent = again_in is None and not step
        emit = partial(
            log_failure,
            self._delivery,
            reason,
            error,
            again_in,
            raised=raised,
            may_retry_harm=is_permanent and self._may_retry_harm(error),
            policies=self.policies,
        )
        messages = may_log_messages(self._settings)
        is_in_reason = messages and self.refusal in reason
        cautions = [self.caution, "" if is_in_reason else self.refusal]
        caution = "" if step else "; ".join(filter(None, cautions))
        bound.copy().run(
            emit, messages=messages, step=step, without_retry=without_retry, caution=caution
        )


def _causes_of(error: BaseException | None, *, is_explicit: bool) -> Iterator[BaseException]:
    """Yields an error and its chain of causes.

    With `is_explicit` only `raise … from` counts, and otherwise `__context__` too. An exception
    group leads on to its first exception, which is the one that the log shows.
    """
    seen: set[int] = set()
    while error is not None and id(error) not in seen:
        seen.add(id(error))
        yield error
        if is_exception_group(error):
            error = error.exceptions[0]
        elif is_explicit or error.__cause__ is not None:
            error = error.__cause__
        else:
            error = error.__context__
