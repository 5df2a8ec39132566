"""The worker's side of a child workflow: reports the end to the parent, once. [RUN-CHILD]"""

from collections.abc import Mapping
from contextlib import suppress

from durable_core.backend.crossings import on_behalf_of
from durable_core.contract import Failed, Finished
from durable_core.engines.failures import attach_details, details_of
from durable_core.engines.records import as_noted
from durable_core.errors import Fenced, GiveUp
from durable_core.keys import CANCEL, INPUT, PARENT
from durable_flow.runtime import history
from durable_flow.runtime._operations.family import (
    has_parent_ended,
    is_ending,
    is_left_over,
    report_end,
    wake_parent,
)
from durable_flow.runtime.history._cancellation import cancel_reason
from durable_flow.runtime.history._children import starting_link
from durable_flow.runtime.history._records import last_failure_id, reported_trace
from durable_flow.runtime.history._revivals import is_failure_revived
from durable_flow.runtime.worker._endings.decisions import Decision, Fail, Finish
from durable_flow.runtime.worker._failures.failure_line import RetryRefused
from durable_flow.runtime.worker._features.feature import Feature
from durable_flow.runtime.worker._features.view import TurnView


async def restore_link(turn: TurnView, records: Mapping[str, object]) -> bool:
    """Writes a child's missing link to its parent, from the record of the child's start.

    Returns whether it has written one.

    Clauses: [RUN-CHILD-LINK]
    """
    link = starting_link(turn.workflow, records)
    if link is not None:
        await turn.store.checkpointer.record(turn.lease.turn.holder, PARENT, link)
    return link is not None


class ParentLink(Feature):
    """Takes part in each turn of a child workflow, and reports the child's end to its parent."""

    def __init__(self, turn: TurnView, records: Mapping[str, object]) -> None:
        self._turn = turn
        self._store = turn.store
        self._lease = turn.lease
        self._records = records  # as they were when the turn began
        self._parent = history.parent_of(records)  # set to `None` once it has been notified
        self._is_left_over = False
        self._is_cancelled = CANCEL in records
        self._to_wake: str | None = None  # the parent, if it already has an earlier end on record
        self._has_reported = False

    @property
    def awaits_end(self) -> bool:
        """Whether the parent has yet to be notified."""
        return self._parent is not None

    @property
    def has_reported(self) -> bool:
        """Whether this turn has notified the parent."""
        return self._has_reported

    async def refuse(self) -> Fail | Finish | None:
        """Returns the decision that ends a child which must not run, or `None` if it may run."""
        parent, records = self._parent, self._records
        if parent is None:
            return None
        self._is_left_over = is_left_over(records)
        if CANCEL in records and INPUT not in records:
            # The child's start was interrupted before the input was written, and nobody will
            # complete it. [RUN-CHILD-ORPHAN]
            return Finish.cancelled(cancel_reason(records))
        reported = history.reported_failure(records)
        if reported is None:
            return None
        # A child with a pending cancellation is never refused: it has to run in order to end.
        if not history.is_cancellation_pending(records):
            if self._lease.turn.delivery.lapses and not is_failure_revived(records):
                # The last worker died after it reported the failure to the parent, and before it
                # sent the failure to the store.
                return Fail(reported, None, error=GiveUp(reported), trace=reported_trace(records))
            # A cancelled child may retry its failed cleanup even after the parent has ended,
            # because the parent does not wait for that.
            if not self._is_cancelled and await has_parent_ended(self._store, parent, records):
                why = f" ({parent}, which started it, has ended without it: start another one)"
                reason = reported.removesuffix(why) + why  # an earlier refusal may have added it
                return Fail(reason, None, error=RetryRefused(reason), trace=reported_trace(records))
        # The child runs again, and this record marks the failure that it reported as outdated.
        holder = self._lease.turn.holder
        await self._store.checkpointer.record(holder, history.began_key(holder.token), None)
        return None

    async def announce_end(self, end: Finish | Fail) -> None:
        """Notifies the parent. A failure is first noted in the child's records."""
        if (parent := self._parent) is None:
            return
        if isinstance(end, Finish):
            await self._report(parent, Finished(end.value))
            return
        details = details_of(as_noted(self._turn.notes or {}, Failed(end.reason)))
        holder = self._lease.turn.holder
        key = history.failure_report_key(holder.token)
        record = history.failure_report_record(end.reason, end.trace)
        await self._store.checkpointer.record(holder, key, record)
        is_due_to_parent = self._is_cancelled and await is_ending(self._store, parent)
        failed = Failed(end.reason, cancelled=is_due_to_parent)
        await self._report(parent, attach_details(failed, details))

    async def _report(self, parent: str, ended: Finished[object] | Failed) -> None:
        """Notifies the parent, unless another pass has the child and may end it differently."""
        holder = self._lease.turn.holder
        if await self._store.renew(self._lease.turn) is None:
            raise Fenced(holder.workflow, holder.token)
        if not self._is_left_over or await self._is_awaited(parent):
            record = history.child_end_record(ended)
            with on_behalf_of(self._store.checkpointer, holder):
                failure = await report_end(self._store, parent, holder.workflow, record)
            # The parent keeps only the first failure, so wake it if this is a later end. A later
            # failure may equal the first one, hence the second test.
            if failure is not None and (failure.value != record or last_failure_id(self._records)):
                self._to_wake = parent
        self._parent = None
        self._has_reported = True

    async def follow_up(self, accepted: Decision | None) -> None:
        """Wakes the parent of a revived child, once the store has the end. [RUN-REVIVED-WAKE]

        The parent then need not wait for its next periodic check of the child. After a child's
        first end, this extra wakeup would only cut a backoff of the parent short.
        """
        if accepted is not None and self._to_wake is not None:
            with suppress(Exception):  # the parent also checks on the child by itself
                await wake_parent(self._store, self._to_wake)

    async def _is_awaited(self, parent: str) -> bool:
        """Returns whether the workflow with the parent's id knows this child, or is cancelled.

        The real parent may have been deleted, and its id used again. [RUN-CHILD-DELETED]
        """
        records = await self._store.checkpointer.load(parent)
        workflow = self._lease.turn.holder.workflow
        return CANCEL in records or workflow in history.children(records).values()
