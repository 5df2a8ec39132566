"""The work to do before `Again` removes the records of an iteration.

    await run.receive("requests", int, after=None)  # and never replies
    return Again(state)

The callers would wait until their timeouts.
Test: `test_a_request_that_a_restart_removes_gets_no_reply`.
"""

from durable_core.contract import Durable
from durable_core.engines.failures import log
from durable_flow.runtime._engine.cancellation.children import cancel_children
from durable_flow.runtime._engine.passes.active_pass import ActivePass
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime._engine.waits.requests import drop_requests, unanswered_requests
from durable_flow.runtime._operations.family import PARENT_BEGAN_AGAIN


async def prepare_restart(
    durable: Durable | None,
    records: Records,
    active: ActivePass | None,
    after: str | None,
) -> None:
    """Cancels the children, and answers the requests up to `after`, which the restart removes.

    This work comes before `Again` removes the records, and can be repeated.

    Clauses: [RUN-CHILD-ORPHAN] [RUN-ASK-DROPPED]
    """
    requests = unanswered_requests(records, after or "")
    has_children = records.may_have_children
    has_effects = bool(requests) or has_children
    if active is not None and has_effects:
        # Record the empty reads first, so that a repeat of this pass reads no further messages.
        await active.record_empty_reads()
    if durable is not None and has_children:
        await cancel_children(durable, records, PARENT_BEGAN_AGAIN)
    if requests:
        await drop_requests(records, requests, "has begun again")
        log.warning(
            "%s: began again without replying to %d of its requests, whose callers get NoReply",
            records.workflow,
            len(requests),
        )
