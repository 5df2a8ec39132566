"""Records what is needed later to withdraw a job, or to run a cancelled one again.

A job that simply succeeds gets no such record. `durable_flow.jobs._withdrawing` and `_rerunning`
read them.
"""

from contextlib import suppress
from datetime import timedelta

from durable_core.errors import Fenced
from durable_core.keys import CANCEL
from durable_flow.jobs._records.notes import AT_CLOSED_LIMIT, CANCELLED_JOB, TRIED
from durable_flow.runtime._interface.holds import is_of_closed_limit
from durable_flow.runtime._interface.turns import (
    Decision,
    Fail,
    Feature,
    Finish,
    HandBack,
    TurnNotes,
    TurnView,
)


class JobNotes(Feature):
    """Writes markers at the end of a turn in which a job has not completed."""

    def __init__(self, turn: TurnView, records: TurnNotes) -> None:
        self._turn = turn
        self._records = records

    def adjust_backoff(
        self, again_in: timedelta | None, failures: int, error: BaseException | None
    ) -> timedelta | None:
        """Stops a cancelled job from waiting at a limit of 0, since it has no cleanup to run.

        Clauses: [RUN-WORK-CLOSED-LIMIT]
        """
        return None if CANCEL in self._records and is_of_closed_limit(error) else again_in

    async def prepare(self, decision: Decision) -> Decision:
        """Notes what the store will forget: the queue, a lease expiry, or an unrecorded failure."""
        lapses = self._turn.lease.turn.delivery.lapses
        if isinstance(decision, Finish):
            if decision.ending == "cancelled" and CANCELLED_JOB not in self._records:
                await self._records.note(CANCELLED_JOB, self._turn.queue)
        elif isinstance(decision, HandBack):
            # With `lapses`, the store has counted a lost worker, which shows that the job has
            # begun.
            if decision.ending == "lost" and not lapses:
                await self._note_tried()
        elif lapses:
            await self._note_tried()
        elif isinstance(decision, Fail) and is_of_closed_limit(decision.error):
            await self._mark(AT_CLOSED_LIMIT)
        elif isinstance(decision, Fail):
            await self._note_tried()
        return decision

    async def _note_tried(self) -> None:
        """Notes that the job's function may have begun, unless the records show that."""
        if not self._records.has_failures:
            await self._mark(TRIED)

    async def _mark(self, key: str) -> None:
        records = self._records
        if key not in records:
            # A failed marker must not keep the worker from storing how the turn has ended.
            with suppress(Exception, Fenced):
                await records.checkpointer.record(records.claim.holder, key, None)
