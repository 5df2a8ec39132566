"""Starts what follows the end of a job: its failure handler, or the next run of a `waiting_key`.

The workflow function cannot start the handler: the function does not run at all once the workflow
counts as killing its process, and does not know which errors the worker retries.

The handler is a workflow with the id `<name>:on_failure/<key>/<token>`. The handler's input has
`workflow`, `reason`, `cancelled`, `error` and `details`, and the handler has the workflow's
context. The handler is started before the store has the end, so no crash loses the handler, and
with a delay, which the worker ends as soon as the store has the end.

[RUN-WORK-BAD-END] The handler runs once for each permanent failure or cancellation, also if the
    worker is cut off at the end. To cancel a workflow that has failed is no further bad end.
[RUN-WORK-HANDLER-FIRST] The handler gets the place in the queue that its workflow has had, and so
    does a workflow whose next turn only ends it as cancelled: it has waited for its turn once.
[RUN-JOB-WAITING-KEY-REPEATED] The worker warns of each failed run with `waiting_key` and
    `count_lost` that runs again without a request of `revive`, as after a `delay` that has stalled.

Tests: `test_job_failures.py` and `test_job_failure_order.py` of `durable-flow`.
"""

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from datetime import datetime, timedelta
from typing import Protocol

from durable_core import keys
from durable_core.contract import (
    Catalog,
    Durable,
    Failed,
    Finished,
    Prioritizer,
    Start,
    Starter,
    offers,
)
from durable_core.engines.failures import log, trace_of
from durable_core.engines.records import as_noted
from durable_core.engines.stores import copying, prefers
from durable_core.errors import GiveUp, Misconfigured, SchemaMismatch, StepFailed
from durable_flow.jobs._records.handlers import (
    handler_id,
    handler_input,
)
from durable_flow.jobs._worker.later_calls import follow_run, join_equal_calls
from durable_flow.runtime._interface.context import with_context
from durable_flow.runtime._interface.later_runs import has_waiting_key, waiting_calls
from durable_flow.runtime._interface.turns import (
    Decision,
    Fail,
    Feature,
    Finish,
    HandBack,
    Pause,
    TurnNotes,
    TurnView,
    WorkflowFunction,
)
from durable_flow.runtime.client import status
from durable_flow.runtime.history import History, read_outcome
from durable_flow.runtime.history.bad_ends import (
    BadEnd,
    bad_end_key,
    count_bad_ends,
    open_bad_end,
    revival_key,
)
from durable_flow.runtime.history.starts import start_note


class Handled(Protocol):
    """A workflow function with a failure handler for some or all keys, which only a job has."""

    def failure_handler[E](self, store: Durable[E], key: str, /) -> WorkflowFunction[E] | None:
        """Returns the handler's function. `key` is the part after the name in either id."""
        ...

    def failure_details(self, records: History, /) -> object:
        """Returns the details for the handler, because the records may be gone by then."""
        ...


class JobLink(Feature):
    """One turn's duties to a job's failure handler, and to the next run of a `waiting_key`."""

    def __init__(self, turn: TurnView, records: TurnNotes, handled: Handled) -> None:
        self._turn = turn
        self._handled = handled
        self._store = turn.store
        self._records = records
        self._delivery = turn.lease.turn.delivery
        self._started: Start | None = None
        self._is_handled = False  # whether an earlier turn has stored this failure already
        self._has_waiting_key = has_waiting_key(turn.workflow) and start_note(records).by_message

    @property
    def has_reported(self) -> bool:
        """Whether the records show a failure or a cancellation that the store may still lack."""
        return open_bad_end(self._records) is not None

    async def admit(self) -> Fail | None:
        """Fails a job again, without running it, if its recorded failure still stands.

        That is so if a worker died before storing the failure, or a later `delay` has revived it.
        """
        records, delivery = self._records, self._delivery
        end = open_bad_end(records)
        if end is None or end.cancelled:
            return None
        # A cancelled job does not run again, so its failure needs no second handler.
        if keys.CANCEL in records:
            self._is_handled = not delivery.lapses
            return None
        may_be_unstored = bool(delivery.lapses) and not self._turn.is_revived
        # A `delay` with a `waiting_key` revives the job to get a new run, not to repeat the failed
        # one.
        if may_be_unstored or (self._has_waiting_key and waiting_calls(records)):
            self._is_handled = not may_be_unstored
            return Fail(end.reason, None, error=GiveUp(end.reason))
        if self._has_waiting_key and self._turn.has_tried_since_revival:
            log.warning(
                "%s: repeats a failed run with count_lost, for store.revive() or for a delay() "
                "that has stalled. If the job must never repeat, use key= and not waiting_key=",
                records.workflow,
            )
        await records.note(revival_key(count_bad_ends(records)), None)
        return None

    async def prepare(self, decision: Decision) -> Decision:
        """Resets the attempts of a job that fails permanently, and only then reports the decision.

        In the other order, a job with `count_lost` would fail without a pass after a crash in
        between, and would need two revivals.

        Test: `test_one_revival_suffices_after_a_crash_at_any_write`.
        """
        turn = self._turn
        if (
            isinstance(decision, Fail)
            and decision.is_permanent
            and turn.has_run
            and turn.has_counted_steps
        ):
            await turn.reset_attempts(decision.error)
        await self.report(decision)
        return decision

    async def report(self, decision: Decision) -> None:
        """Starts the handler if the job fails permanently or is cancelled. Safe to repeat."""
        records = self._records
        is_urgent = await self._is_cancelled_next(decision)
        # Reset the priority of a cancelled run, or the `waiting_key`'s next run would inherit it.
        may_be_inherited = self._has_waiting_key and keys.CANCEL in records
        if (is_urgent or may_be_inherited) and offers(self._store, Prioritizer):
            ahead = start_note(records).ahead
            if is_urgent:
                is_at_deadline = isinstance(decision, Pause) and decision.due == records.deadline
                due = records.deadline if is_at_deadline else None
                ahead = await self._ahead(due, is_cancelled=True)
            with suppress(SchemaMismatch):  # a store that is not migrated has no priorities
                await self._store.prioritize(records.workflow, ahead)
        failed = _bad_end_in(decision)
        has_handler = self._is_handled or self._started is not None
        if failed is None or has_handler or keys.INPUT not in records:
            return
        holder = records.claim.holder
        end = open_bad_end(records)
        if end is None:
            end = BadEnd(failed.reason, failed.cancelled, handler_id(holder.workflow, holder.token))
            record = end.as_record() | {"error": _describe_error(decision)}
            with copying():
                await records.note(bad_end_key(count_bad_ends(records) + 1), record)
        with records.crossing():
            self._started = await self._start_handler(end)

    async def _is_cancelled_next(self, decision: Decision) -> bool:
        """Returns whether the job's next turn will only end it, for a cancellation or deadline."""
        records = self._records
        if not isinstance(decision, Pause | HandBack):
            return False
        # The job is not waiting for a retry.
        if isinstance(decision, HandBack) or decision.reason is None:
            return keys.CANCEL in records
        if decision.due == records.deadline:
            # A run of a `waiting_key` may succeed, and the next run would inherit its priority.
            return not self._has_waiting_key
        # Read again: the attempt may have failed before the pass saw the cancellation.
        newer = await records.checkpointer.load(records.workflow, skip=len(records.loaded))
        return keys.CANCEL in newer

    async def _ahead(self, due: datetime | None = None, *, is_cancelled: bool) -> timedelta:
        """Returns the priority that gives a wakeup at `due` (or now) the job's queue position.

        That is the position of this turn. A cancellation takes several turns, whose deliveries do
        not show that they were moved forward, so it uses the position of the job's start. A lease
        duration is added, because the wakeup is written later, and the backlog may begin just after
        the job.
        """
        place = self._delivery.due
        if is_cancelled and offers(self._store, Catalog):
            listed = await status(self._store, self._records.workflow)
            place = place if listed is None or listed.first is None else min(place, listed.first)
        waited = (due or self._records.claim.now()) - place
        ahead = start_note(self._records).ahead + waited + self._store.scheduler.lease
        return min(max(ahead, timedelta(0)), keys.MAX_DURATION)

    async def _start_handler(self, end: BadEnd) -> Start:
        records = self._records
        details = self._handled.failure_details(records)
        value = handler_input(records.workflow, records, end, details)
        lease = self._store.scheduler.lease
        note = with_context(None, records.context) or None
        ahead = await self._ahead(is_cancelled=end.cancelled)
        start = Start(end.handler, value, delay=lease, ahead=ahead, note=note)
        if prefers(self._store, Starter, to="arrive"):
            with copying():
                try:
                    await self._store.start_many([start])
                except SchemaMismatch:  # a store that nobody has migrated has no priorities
                    await self._store.start_many([replace(start, ahead=timedelta(0))])
        else:
            if note is not None:
                await self._store.checkpointer.supply(end.handler, keys.STARTED, note)
            await self._make_due(start)
        return start

    async def follow_up(self, accepted: Decision | None) -> None:
        """Ends the handler's delay, once the store has the end.

        If a failover has lost the handler since, it has lost the end too, and the job may yet
        succeed. So this must not start the handler anew. [RUN-CROSSING]
        """
        if accepted is None or (start := self._started) is None:
            return
        with suppress(Exception):  # after an error, the handler just starts when its delay is over
            try:
                await self._make_due(start, asked=True)
            except Misconfigured:  # the store does not support `asked=True`
                await self._make_due(start)

    async def replace_end(self, end: Finish | Fail) -> Finish | Fail | None:
        """Returns the end of a `waiting_key`'s run, or what a later call puts in its place.

        No store refuses a failure for a call that comes after this. The failure handler then
        revives the job, and the job's next turn comes here again.
        """
        if not self._has_waiting_key:
            return None
        if isinstance(end, Finish):
            return await follow_run(self._turn, self._records, Finished(end.value)) or end
        if self._turn.has_run:
            await join_equal_calls(self._records)
        await self._records.refresh()
        failed = as_noted(self._records, Failed(end.reason))
        instead = await follow_run(self._turn, self._records, failed)
        if instead is not None and not self._is_handled:
            self._turn.passed_over = end
        return instead or end

    async def narrow_to_failed_run(
        self, parts: list[Mapping[str, object]]
    ) -> list[Mapping[str, object]]:
        """Returns the records in which to find a failed job's waiters, or none after a new call.

        After a new call, `follow_run` tells the waiters of this run from those of the next.
        """
        if not self._has_waiting_key:
            return parts
        with suppress(Exception):  # a waiter that is not notified also polls
            latest = await self._store.checkpointer.load(self._records.workflow)
            is_same_run = latest.get(keys.LIFE) == self._records.life
            if is_same_run and not waiting_calls(latest):
                return [latest]
        return []

    async def _make_due(self, start: Start, *, asked: bool = False) -> None:
        # If `start_many` has started the handler, it has its priority already.
        has_priority = prefers(self._store, Starter, to="arrive")
        ahead = timedelta(0) if has_priority else start.ahead
        with copying():
            await self._store.arrive(
                start.workflow, keys.INPUT, start.value, asked=asked, ahead=ahead
            )


def _bad_end_in(decision: Decision) -> Failed | None:
    if isinstance(decision, Fail) and decision.is_permanent:
        return Failed(decision.reason)
    ended = read_outcome(decision.value) if isinstance(decision, Finish) else None
    return ended if isinstance(ended, Failed) else None


def _describe_error(decision: Decision) -> dict[str, str] | None:
    """Returns the type and the traceback of the exception behind a bad end, if any."""
    if not isinstance(decision, Fail) or (error := decision.error) is None:
        return None
    if not isinstance(error, StepFailed):
        return {"type": type(error).__name__, "trace": trace_of(error)}
    raised = error.__cause__  # `None` if the worker has died since the last attempt
    return {"type": error.kind, "trace": "" if raised is None else trace_of(raised)}
