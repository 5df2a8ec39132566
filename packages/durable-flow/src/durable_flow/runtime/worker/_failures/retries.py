"""Decides whether and when a failed turn is retried.

[RUN-WORK-RETRY] A failure is retried with exponential backoff and jitter, up to a limit of
    consecutive failures; then the workflow fails permanently with the reason, in at most 4 000
    characters. After a pass that recorded anything new the count begins at one. `GiveUp`,
    `give_up_on`, errors that every pass would raise and mistakes in the code are never retried. Nor
    is an exception group of only such errors.
"""

import os
from collections.abc import Sequence
from datetime import timedelta

from durable_core import keys
from durable_core.engines.failures import (
    MAX_REASON,
    innermost_file,
    is_exception_group,
    is_marked_final,
    trace_of,
)
from durable_core.engines.steps import report_if_stuck
from durable_core.errors import SAME_EVERY_PASS, Held, NotParsed
from durable_flow.runtime import events
from durable_flow.runtime._engine.passes import WorkerPass
from durable_flow.runtime._failure_report import failed_steps_in
from durable_flow.runtime._operations.cautions import LOST_CAUTION, fails_with_lost_attempt
from durable_flow.runtime.history._refusals import FIRST_REFUSAL, Refusal
from durable_flow.runtime.history._revivals import has_failed_before
from durable_flow.runtime.worker._endings.decisions import Fail, is_bad_call
from durable_flow.runtime.worker._failures.failure_log import FailureLog
from durable_flow.runtime.worker._failures.held import FIRST_DELAY
from durable_flow.runtime.worker._features import (
    Feature,
    TurnView,
    backoff_of_features,
    is_waived,
    pick_at_end,
)
from durable_flow.runtime.worker._settings import WorkerSettings

_CORE = os.path.dirname(events.__file__), os.path.dirname(keys.__file__)


class Retries:
    """Decides whether and when the failures of one turn are retried.

    Attributes:
        active: The turn's pass, while it has one.
        is_early: Whether a message or a signal has cut the last backoff short, so that a failure of
            this pass uses up no attempt. [RUN-WORK-ARRIVAL]
    """

    active: WorkerPass | None = None
    is_early: bool = False

    def __init__(self, turn: TurnView, features: Sequence[Feature], log: FailureLog) -> None:
        self._turn = turn
        self._settings = turn.settings
        self._workflow = turn.workflow
        self._features = features
        self._log = log

    def decide(self, reason: str, error: BaseException | None = None) -> Fail:
        """Returns the decision for a failure. [RUN-WORK-RETRY]"""
        failures = self._count_failures()
        if isinstance(error, Held):  # [RUN-HELD]
            attempt = failures + self.is_early
            return Fail(reason, FIRST_DELAY, attempt, error, trace_of(error), is_waived=True)
        again_in = backoff_after(self._settings, failures, error, self._workflow)
        refusal = None if self.active is None else self.active.refusal_of(error)
        if self.active is not None and self.active.has_final_failure:  # [RUN-CAUGHT-FINAL]
            if again_in is not None and (advice := self.active.advice):
                reason = f"{reason[: MAX_REASON - len(advice) - 2]}. {advice}"
            again_in = None
        if refusal is not None and refusal.keeps_function_from_running:  # [RUN-ORDER-KEPT]
            reason = reason if again_in is None else refusal.add_to(reason, MAX_REASON)
            again_in = None
        waived = again_in is not None and is_waived(error)
        for feature in *pick_at_end(self._turn, "failed"), *self._features:
            again_in = feature.adjust_backoff(again_in, failures, error)

        if waived:
            failures = max(0, failures - (0 if self.is_early else 1))
        elif again_in is None:
            self._note_lost_attempt(reason, error)
            # A saga that was undone needs no report here: its own failure says so.
            if refusal is not None and refusal.may_force:
                reason = self._report_refusal(refusal, reason)
        elif not self.is_early:
            kind = reason if error is None else type(error).__name__
            report_if_stuck(self._settings.retry, self._workflow, "the workflow", failures, kind)
        # `trace_of` removes this library's frames from the traceback, so it has to come after
        # `backoff_after`, which needs them.
        trace = "" if error is None else trace_of(error)
        return Fail(
            reason, again_in, failures + 1, error, trace, is_early=self.is_early, is_waived=waived
        )

    def will_retry(self, error: BaseException) -> bool:
        """Returns whether the workflow would be retried if the pass ended with this error now."""
        failures = self._count_failures()
        return backoff_after(self._settings, failures, error, self._workflow) is not None

    def _report_refusal(self, refusal: Refusal, reason: str) -> str:
        """Notes for the log why a retry would be refused, and returns the reason to store.

        The refusal is added to the reason only after a retry, because the application may show the
        reason of a first failure to its users.
        """
        self._log.refusal = refusal.reason
        records = dict[str, object]() if self.active is None else self.active.records.loaded
        is_retried = FIRST_REFUSAL in records or has_failed_before(records)
        return refusal.add_to(reason, MAX_REASON) if is_retried else reason

    def _note_lost_attempt(self, reason: str, error: BaseException | None) -> None:
        if self.active is None or error is None:
            return
        failed = {*failed_steps_in(error), *self.active.just_failed}
        if fails_with_lost_attempt(self.active.records, reason, failed):
            self._log.caution = "; ".join(filter(None, [LOST_CAUTION, self._log.caution]))

    def _count_failures(self) -> int:
        """Counts the failures in a row since the last progress, without expired leases."""
        delivery = self._turn.lease.turn.delivery
        failures = max(1, delivery.attempt - delivery.lapses)
        if self.active is None:
            return failures
        if self.active.records.is_new:
            failures = 1
        elif self.is_early:
            failures -= 1
        return max(failures, self.active.rejected_results)


def backoff_after(
    settings: WorkerSettings, failures: int, error: BaseException | None, workflow: str = ""
) -> timedelta | None:
    """Returns when to retry after so many failures in a row, or `None` to give up."""
    if (again_in := backoff_of_features(settings, failures, error, workflow)) is not None:
        return again_in
    if error is not None and _is_final(error, tuple(settings.give_up_on)):
        return None
    return settings.retry.again_in(failures, error)


def _is_final(error: BaseException, give_up_on: tuple[type[BaseException], ...]) -> bool:
    """Returns whether an error is non-retryable, as a group is if all its exceptions are."""
    if is_exception_group(error):
        return all(_is_final(inner, give_up_on) for inner in error.exceptions)
    if is_marked_final(error) or isinstance(error, give_up_on):
        return True
    if isinstance(error, NotParsed):
        # A value that was just produced will never parse. But another version of the code may be
        # able to read an older record.
        return error.fresh
    return isinstance(error, SAME_EVERY_PASS) or is_bad_call(error) or _is_bad_argument(error)


def _is_bad_argument(error: BaseException) -> bool:
    """Returns whether this library refused an argument, as in `run.sleep("x", 5)`."""
    if not isinstance(error, (TypeError, ValueError)) or is_waived(error):
        return False
    return innermost_file(error).startswith(_CORE)
