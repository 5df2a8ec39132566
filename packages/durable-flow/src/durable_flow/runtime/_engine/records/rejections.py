"""Recorded results that a library found unusable, such as a malformed answer of a model.

    reply = await run.step("ask", ask_model)  # recorded
    return Invoice.model_validate_json(reply)  # raises, and each retry would get the same reply

Tests: `test_rejected_results_count_as_failures_and_not_as_progress`,
`test_a_result_that_the_body_has_acted_on_is_not_rejected`.

[RUN-REJECT] A result added to `run.rejections` is rejected for later passes if the current pass
    fails before the workflow makes another call. A worker counts rejected results as consecutive
    failures, although each is a new record.
"""

from durable_flow.runtime import history
from durable_flow.runtime._engine.records.records import Records


class Rejections:
    """Lets a library repeat a step, under another name, whose result has made a pass fail.

    A rejection is recorded only if the pass fails before the workflow makes another call. A
    workflow that caught the error and continued has acted on the result, so later passes have to
    see the same result.

    The rejection's record also begins a new round of attempts, so rejections are only for steps
    without `retry`.
    """

    def __init__(self, records: Records) -> None:
        self._records = records
        # The attempt number of each rejected result, by step. The workflow's next call clears this.
        self.pending: dict[str, int] = {}

    def __contains__(self, key: str) -> bool:
        """Returns whether an earlier pass rejected the result of the step."""
        records = self._records
        return any(records[record] is None for record in history.attempt_keys(records, key))

    def add(self, key: str, attempt: int) -> None:
        """Rejects a step's result. `attempt` counts the tries to get a usable one so far."""
        self.pending[key] = attempt

    def withdraw(self) -> None:
        """Drops the pending rejections, because the workflow has made another call."""
        self.pending.clear()

    @property
    def failures(self) -> int:
        """How many results in a row were unusable.

        Each was a new record, but a worker must not take that for progress.
        """
        return max(self.pending.values(), default=0)

    async def record(self) -> None:
        """Records the rejections, because the pass has failed."""
        for key in sorted(self.pending):
            if key not in self:
                await self._records.record(history.next_attempt_key(self._records, key), None)
