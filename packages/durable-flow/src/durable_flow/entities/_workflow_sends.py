"""`run.send`: a workflow's message to an entity, for whose handling it does not wait.

[RUN-ENTITY-RUN-SEND] `run.send` sends one message for each name and iteration, as a crossing, and
    returns once the store has it. A call that has begun is completed, although the workflow is
    cancelled or undoes the saga around it. One that has not begun by then sends nothing. If a
    deleted workflow with this id has sent another message, and that request is still stored, the
    call raises `OnceReused`. While the key's backlog is full the step is retried, but no limit
    applies to a request that sends to its own key.
"""

from dataclasses import replace
from datetime import datetime

from durable_core import keys
from durable_core.errors import TooLarge
from durable_flow.entities._from_workflows import EntityCall, Posting
from durable_flow.entities._records.forms import line_of
from durable_flow.entities._records.roles import role_of
from durable_flow.runtime.hooks.note import Notes


class WorkflowSend(EntityCall):
    """One call of `run.send`, in one pass."""

    method = "send"
    _advice_in_step = "send there, after the step"

    def _create_step(self, since: datetime) -> Posting:
        return _Sending(self, since)


class BacklogFull(Exception):
    """Replaces the `TooLarge` of a full backlog, so that the step is retried.

    After a crash, that error may come although the message was sent.
    """


class _Sending(Posting):
    def __init__(self, call: EntityCall, since: datetime) -> None:
        super().__init__(call, since)
        records = self._records
        if role_of(records) == "request" and line_of(records.workflow) == call.letter.line:
            self._letter = replace(call.letter, is_to_itself=True)

    async def failure_for(self, _records: Notes, raised: BaseException, /) -> BaseException:
        line = self._letter.line
        if isinstance(raised, TooLarge) and (raised.workflow, raised.key) == (line, keys.INBOX):
            return BacklogFull(str(raised))
        return raised

    async def attempt(self) -> None:
        """Sends the message, even if its request exists, since a failover may lose that request.

        The key drops the message if it is a repeat.
        """
        if self._is_isolated:  # a test tool runs this workflow alone, without the entity
            return
        if not await self._has_request():
            await self._check_line()
        await self._records.check_claim()
        await self._post()
