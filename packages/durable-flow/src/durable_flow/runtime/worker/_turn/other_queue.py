"""Keeps a run from beginning in another queue than its message has named.

[RUN-SEND-QUEUE-LATE] If a run is to begin for an unread message that has named another queue, the
    workflow fails permanently before its function is called, and keeps its messages. After `revive`
    it runs in the queue where it is. No crash has that effect.

Reason for RUN-SEND-QUEUE-LATE: A store can only start a finished workflow in another queue, and a
crash between the end and that start would lose the message. Its sender could not be refused,
because the last run might still have read the message.
"""

from durable_core import keys
from durable_core.engines.records import command_line
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime.history._context import missed_queue
from durable_flow.runtime.history._records import NEXT_CONTEXT
from durable_flow.runtime.history._revivals import NEEDS_REVIVE, REVIVED
from durable_flow.runtime.worker._endings.decisions import Fail


async def refuse_other_queue(records: Records) -> Fail | None:
    """Returns a permanent failure if the run belongs in another queue, and nobody has retried."""
    if not records.has_signals or keys.CANCEL in records:
        return None
    queue = missed_queue(records, records.signals.of(NEXT_CONTEXT))
    if queue is None or any(key.startswith(REVIVED) for key in records):
        return None
    # `revive` records its request, which the check above looks for, only if this marker exists.
    if NEEDS_REVIVE not in records:
        await records.note(NEEDS_REVIVE, True)
    workflow = records.workflow
    reason = (
        f"workflow {workflow!r} has not begun its next run: the message has queue={queue!r}, but "
        "came before the last run had ended in another queue. To move it, cancel it, wait for its "
        "result, and send its unread messages again, each with a new once="
    )
    if keys.PARENT not in records:  # a child is not retried once its parent has its result
        reason += f". To run it where it is: `{command_line('retry', workflow)}`"
    return Fail(reason, None)
