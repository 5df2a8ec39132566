"""Applies the delay and the deadline that a workflow was started with.

[RUN-START-DELAY] The workflow function does not run before the delay is over, whatever wakes the
    workflow. Only a cancellation ends the delay early. A delay given as a moment ends then, by the
    store's clock.
[RUN-START-DEADLINE] At the deadline the workflow is cancelled: also during a sleep, a wait or a
    retry, and after `Again`. A duration counts from the end of the delay.
"""

from dataclasses import replace
from datetime import datetime, timedelta

from durable_core import keys
from durable_core.contract import Wait
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime.history._context import begins_by_message, is_deadline_lifted
from durable_flow.runtime.history._records import NEXT_CONTEXT
from durable_flow.runtime.history._times import moment_at
from durable_flow.runtime.history.starts import start_note
from durable_flow.runtime.worker._endings.decisions import Decision, Fail, Pause


async def apply_start_options(records: Records) -> Pause | None:
    """Sets `records.deadline`, and returns a pause if the start delay is not over yet."""
    if keys.CANCEL in records:
        return None
    signals = records.signals.of(NEXT_CONTEXT) if records.has_signals else []
    begins = begins_by_message(records, signals)  # [RUN-SEND-OPTIONS]
    note = start_note(records)
    if note.delay or note.begins is not None or note.deadline is not None:
        started = await _started_at(records)
        if not is_deadline_lifted(records, signals):  # [RUN-SEND-AFRESH]
            records.deadline = note.deadline_after(started)
        if records.is_overdue:
            await records.cancel_for_deadline()
            return None
        if begins is None and note.begins_after(started) > started:
            begins = note.begins_after(started)
    if begins is None or begins <= records.claim.now():
        return None
    return Pause(begins, (Wait("time", "delayed start", begins),), "sleeping")


async def _started_at(records: Records) -> datetime:
    """Returns when the workflow was started.

    The time is saved in a record of its own, because `history` has to read every record to find it.
    """
    if keys.STARTED_AT not in records:
        workflow = records.workflow
        history = await records.claim.insist(None, lambda: records.checkpointer.history(workflow))
        written = history.get(keys.STARTED)  # missing if the workflow was just deleted
        started = records.claim.now() if written is None else written.at
        await records.note(keys.STARTED_AT, started.isoformat())
    return moment_at(records, keys.STARTED_AT)


def not_before(decision: Decision, delay: timedelta, now: datetime) -> Decision:
    """Returns a decision whose next attempt or timer is not due before a delay is over."""
    if isinstance(decision, Pause) and decision.due is not None:
        return replace(decision, due=max(decision.due, now + delay))
    if isinstance(decision, Fail) and decision.again_in is not None:
        return replace(decision, again_in=max(decision.again_in, delay))
    return decision


def wake_by_deadline(decision: Decision, records: Records) -> Decision:
    """Returns a decision after which the workflow runs again at the deadline, at the latest."""
    deadline = records.deadline
    if deadline is None or keys.CANCEL in records:
        return decision
    if isinstance(decision, Pause):
        return replace(decision, due=min(decision.due or deadline, deadline))
    if isinstance(decision, Fail) and decision.again_in is not None:
        left = max(deadline - records.claim.now(), timedelta.resolution)
        return replace(decision, again_in=min(decision.again_in, left))
    return decision
