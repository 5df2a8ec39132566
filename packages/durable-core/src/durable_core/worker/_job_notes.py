"""Notes what is needed later to withdraw a job, or to run a cancelled one again.

An undisturbed job gets no such note. `durable_flow.jobs._withdrawing` and `_rerunning` read them.
"""

from durable_core._engine.records.records import Records
from durable_core.history._jobs import CANCELLED_JOB, LOST_WORKER
from durable_core.worker._decisions import Decision, Finish
from durable_core.worker._settings import queue_of_pass


async def note_for_operators(records: Records, decision: Decision, *, lapses: int) -> None:
    """Notes what the decision makes the store forget: the queue, or the lease expiries."""
    if isinstance(decision, Finish):
        if decision.ending == "cancelled" and CANCELLED_JOB not in records:
            await records.note(CANCELLED_JOB, queue_of_pass.get())
    elif lapses and LOST_WORKER not in records:
        await records.note(LOST_WORKER, None)
