"""Notes what is needed later to withdraw a job, or to run a cancelled one again.

An undisturbed job gets no such note. `durable_flow.jobs._withdrawing` and `_rerunning` read them.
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
    """The part of a job whose turn does not complete it."""

    def __init__(self, turn: TurnView, records: TurnNotes) -> None:
        self._turn = turn
        self._records = records

    def adjust_backoff(
        self, again_in: timedelta | None, failures: int, error: BaseException | None
    ) -> timedelta | None:
        """A cancelled job has no cleanup for which to wait at a limit. [RUN-WORK-CLOSED-LIMIT]"""
        return None if CANCEL in self._records and is_of_closed_limit(error) else again_in

    async def prepare(self, decision: Decision) -> Decision:
        """Notes what the store will forget: the queue, a lease expiry, or an unrecorded failure."""
        lapses = self._turn.lease.turn.delivery.lapses
        if isinstance(decision, Finish):
            if decision.ending == "cancelled" and CANCELLED_JOB not in self._records:
                await self._records.note(CANCELLED_JOB, self._turn.queue)
        elif isinstance(decision, HandBack):
            if decision.ending == "lost" and not lapses:  # or the store has counted a loss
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
            with suppress(Exception, Fenced):  # a marker must not keep the decision from the store
                await records.checkpointer.record(records.claim.holder, key, None)
