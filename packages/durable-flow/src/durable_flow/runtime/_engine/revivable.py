"""`Revivable`: decides which failed calls get new attempts when a failed workflow is retried."""

from collections.abc import Iterable
from datetime import datetime

from durable_core import keys
from durable_core.engines.records import step_failed
from durable_flow.runtime import history
from durable_flow.runtime._engine.cancellation.cancellation import Cancellation
from durable_flow.runtime._engine.cancellation.failed_calls import exhausted_cleanups
from durable_flow.runtime._engine.failures.failures import Failures
from durable_flow.runtime._engine.failures.followers import Followers, is_repeatable
from durable_flow.runtime._engine.failures.refusals import find_refusal
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime._engine.records.revival import (
    record_refusal,
    record_revivable,
    reserve_for_revive,
)
from durable_flow.runtime._failure_report import failed_steps_in
from durable_flow.runtime.history._refusals import Refusal


class Revivable:
    """Tracks the failed calls of one pass, to give them new attempts if they fail the workflow.

    Attributes:
        just_failed: The calls that have failed permanently since the workflow's last call.
        looks: When each call that waits for a revived child next checks for its end.
            [RUN-REVIVED-LOOK]
    """

    def __init__(
        self, records: Records, cancellation: Cancellation, failures: Failures, followers: Followers
    ) -> None:
        self._records = records
        self._cancellation = cancellation
        self._failures = failures
        self._followers = followers
        self.just_failed: set[str] = set()
        self.looks: dict[str, datetime] = {}
        # The failed calls of `run.children` that are not revived: see `exclude`.
        self._replaced: frozenset[str] = frozenset()
        # The steps with `count_lost` whose last call was cancelled.
        self._interrupted: set[str] = set()

    # While the pass runs

    def add(self, *calls: str) -> None:
        """Adds calls that have failed permanently."""
        self.just_failed.update(calls)

    def error_from(self, key: str, record: object) -> Exception:
        """Returns the exception for a recorded failure. A permanent one goes into `just_failed`."""
        if (caught := self._failures.replayed(key, record)) is not None:
            return caught
        self.just_failed.add(key)
        return step_failed(self._records.workflow, key, record)

    def clear(self) -> None:
        """Drops the failed calls, because the workflow has continued after them."""
        self.just_failed.clear()

    def exclude(self, call: str) -> None:
        """Keeps a failed call of `run.children` from being revived, as others may use its slots."""
        self._replaced |= {call}

    def include(self, calls: Iterable[str]) -> None:
        """Undoes `exclude`."""
        self._replaced = self._replaced.difference(calls)

    def mark_interrupted(self, step: str) -> None:
        """Marks a step with `count_lost` whose last call was cancelled."""
        self._interrupted.add(step)

    def unmark_interrupted(self, step: str) -> None:
        """Undoes `mark_interrupted`, because the step has ended with an error."""
        self._interrupted.discard(step)

    def plan_look(self, call: str, at: datetime) -> None:
        """Sets when a call next checks whether its revived child has ended."""
        self.looks[call] = at

    def cancel_look(self, call: str) -> None:
        """Undoes `plan_look`."""
        self.looks.pop(call, None)

    # When the workflow fails

    def refusal_of(self, error: BaseException | None) -> Refusal | None:
        """Returns why a retry must not repeat the calls that failed the workflow, or `None`."""
        if error is None:
            return None
        return find_refusal(self._records, self._followers, error)

    async def reset_attempts(self, error: BaseException | None, reason: str = "") -> None:
        """Resets the attempts of the calls that made the workflow fail, for a revival.

            await run.step("ship", ship, retry=RETRY)  # uses up its attempts

        Without the reset, a revived workflow would only replay the failure.
        Test: `test_who_revives_a_workflow_gives_the_step_all_its_attempts_again`.

        The attempts are not reset if a step or a child has followed, which may have undone what the
        step relies on. `reason` is the one with which the workflow fails.

        Clauses: [RUN-STEP-RETRY] [RUN-CHILD] [RUN-CANCEL-CLEANUP] [RUN-RETRY-FOLLOWED]
        """
        records = self._records
        refusal = self.refusal_of(error)
        unrefused = self._followers.unrefused
        just_failed = self.just_failed - self._replaced
        failed = set(
            unrefused(just_failed | exhausted_cleanups(self._cancellation, records, error))
        )
        final = unrefused(self._failures.final_steps)
        is_undone = refusal is not None and not refusal.may_force
        left_behind = set[str]() if is_undone else self._left_behind(error) - failed - set(final)
        reserved = await reserve_for_revive(records, failed, self._interrupted, left_behind)
        noted = [*final, *sorted(reserved.difference(final))]
        await record_refusal(records, refusal, reason, noted)
        for key in sorted(failed - reserved):
            if history.exhausted_key(records, key) or keys.CHILD + key in records:
                await records.record(history.next_attempt_key(records, key), None)
        await record_revivable(records, noted)

    def _left_behind(self, error: BaseException | None) -> set[str]:
        """Returns the failed calls of an error after which the workflow has only slept or waited.

        A cancellation has to replay these failures to reach those waits. So their attempts are
        reset only by `revive`.
        Test: `test_a_retry_runs_a_call_that_no_step_has_followed`.
        """
        if error is None or keys.CANCEL in self._records:
            return set()
        unrefused = self._followers.unrefused(failed_steps_in(error))
        return {call for call in unrefused if is_repeatable(self._records, call)}
