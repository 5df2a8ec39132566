"""Notes what is needed later to withdraw a job, or to run a cancelled one again.

An undisturbed job gets no such note. `durable_flow.jobs._withdrawing` and `_rerunning` read them.
"""

from contextlib import suppress

from durable_core._engine.records.records import Records
from durable_core._marks import is_of_closed_limit
from durable_core.errors import Fenced
from durable_core.history._jobs import AT_CLOSED_LIMIT, CANCELLED_JOB, TRIED
from durable_core.worker._decisions import Decision, Fail, Finish
from durable_core.worker._settings import queue_of_pass


async def note_for_operators(records: Records, decision: Decision, *, lapses: int) -> None:
    """Notes what the store will forget: the queue, a lease expiry, or an unrecorded failure."""
    if isinstance(decision, Finish):
        if decision.ending == "cancelled" and CANCELLED_JOB not in records:
            await records.note(CANCELLED_JOB, queue_of_pass.get())
        return
    is_closed = isinstance(decision, Fail) and is_of_closed_limit(decision.error)
    has_failed = isinstance(decision, Fail) and not is_closed
    if lapses or has_failed:
        await note_tried(records)
    elif is_closed:
        await _mark(records, AT_CLOSED_LIMIT)


async def note_tried(records: Records) -> None:
    """Notes that the job's function may have begun, unless the records show that."""
    if not records.has_failures:
        await _mark(records, TRIED)


async def _mark(records: Records, key: str) -> None:
    if key not in records:
        with suppress(Exception, Fenced):  # a marker must not keep the decision from the store
            await records.checkpointer.record(records.claim.holder, key, None)
