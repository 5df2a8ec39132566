"""Runs a cancelled job again under its id, which is its idempotency key.

[RUN-JOB-RERUN] A job that has ended as cancelled begins anew in one commit: in its queue, with its
    arguments, context, tags and priority, and without its delay and deadline. The new run keeps
    the records of the cancelled one in a message, and reads its last checkpoint. Concurrent calls
    start one run. A job whose function has a recorded result is refused.
"""

from collections.abc import Mapping
from typing import cast

from durable_core import Store, keys
from durable_core.contract import Start, Tags, offers
from durable_core.engines.stores import copying
from durable_core.errors import Misconfigured
from durable_flow.jobs._records.notes import CANCELLED_JOB
from durable_flow.jobs._records.reruns import rerun_message
from durable_flow.jobs._records.withdrawals import why_not_rerun
from durable_flow.runtime._interface.clients import refuse_real_store, starter_of
from durable_flow.runtime._interface.records import start_without_options
from durable_flow.runtime.history.starts import StartNote, start_note
lazy from durable_flow.runtime._interface.histories import Inspection


def refusal(workflow: str, why: str) -> Misconfigured:
    """Returns the error for a reason of `why_not_rerun`."""
    return Misconfigured(f"{workflow} was cancelled, and cannot run again: {why}")


async def rerun(store: Store, job: str) -> bool:
    """Returns whether the job had ended as cancelled. Raises: `Misconfigured`."""
    refuse_real_store(store)
    history = await store.checkpointer.history(job)
    records = {key: written.value for key, written in history.items()}
    if not Inspection(records).cancellation.has_ended_workflow:
        return False
    if why := why_not_rerun(job, records):
        raise refusal(job, why)
    start = await _start_like(store, job, records)
    message = rerun_message(records)  # only a message can restart a finished workflow
    once = f"durable:rerun/{history[keys.OUTCOME].token}"
    with copying():
        await starter_of(store, "running a cancelled job again").deliver_or_start(
            start, message, once=once
        )
    return True


async def _start_like(store: Store, job: str, records: Mapping[str, object]) -> Start:
    ahead = start_note(records).ahead
    others = start_without_options(job, records).get(keys.STARTED, {})
    note = cast("dict[str, object]", others) | (StartNote(ahead=ahead).as_record() or {})
    return Start(
        job,
        records[keys.INPUT],
        queue=str(records[CANCELLED_JOB] or ""),
        ahead=ahead,
        tags=await store.tags_of(job) if offers(store, Tags) else {},
        note=note or None,
    )
