"""`run.send`: a workflow's message to an entity, for whose handling it does not wait.

[RUN-ENTITY-RUN-SEND] `run.send` sends one message for each name and iteration, as a crossing, and
    returns once the store has it. A call that has begun is completed, although the workflow is
    cancelled or undoes the saga around it. One that has not begun by then sends nothing. If a
    deleted workflow with this id has sent another message, and that request is still stored, the
    call raises `OnceReused`.
"""

from datetime import datetime

from durable_core._flow.engine import check_claim
from durable_flow.entities._from_workflows import EntityCall, Posting


class WorkflowSend(EntityCall):
    """One call of `run.send`, in one pass."""

    method = "send"
    _advice_in_step = "send there, after the step"

    def _create_step(self, since: datetime) -> Posting:
        return _Sending(self, since)


class _Sending(Posting):
    async def attempt(self) -> None:
        """Posts a repeat too, which the key drops: a failover may lose the request that it saw."""
        if not self._active.has_real_children:  # a test tool has no entity
            return
        if not await self._has_request():
            await self._check_line()
        await check_claim(self._records)
        await self._post()
