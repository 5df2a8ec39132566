"""`run.ask`: the calls that a workflow makes to ask an entity.

[RUN-ENTITY-RUN-ASK] `run.ask` sends one message for each name and iteration, under a `once` that
    depends on nothing else but the workflow's id, and holds no slot while it waits. It records the
    reply, after the calls of `then`, and neither retention nor an erasure takes that away. A
    request that is refused or skipped raises `Refused`, which is also a `GiveUp` here. A step, a
    request and its children cannot ask. The reply is also heard while another branch runs a step.
[RUN-ENTITY-RUN-ASK-ANSWERED] A `run.ask` that has begun gets its answer, although the workflow is
    cancelled, has passed its deadline, or undoes the saga around the call. One that has not begun
    by then sends nothing. If a timeout or a `TaskGroup` abandons it in a saga, that is logged.
"""

from datetime import datetime

from durable_core import GiveUp, errors
from durable_core.contract import Finished
from durable_core.engines.records import command_line
from durable_flow.entities import _errors
from durable_flow.entities._from_workflows import EntityCall
from durable_flow.entities._questions import OpenQuestion, asked_in_request
from durable_flow.entities._records.answers import read_answer
from durable_flow.entities._records.roles import role_of


class Refused(_errors.Refused, GiveUp):
    """The `Refused` of `run.ask`. It is also a `GiveUp`, so it undoes a saga.

    It has the same name as its base class, because `Undone.kind` shows that name.
    """


class NoReply(errors.NoReply):
    """The `NoReply` of `run.ask`. It does not undo a saga, as the message may have taken effect.

    The refund of a transfer that has arrived would create money.
    """

    asker: str

    def __str__(self) -> str:
        return (
            f"{super().__str__()}, and a retry does not ask again. Check whether the message took "
            f"effect: if not, `{command_line('cancel', self.asker)}` runs the undos"
        )


class WorkflowAsk(EntityCall):
    """One call of `run.ask`, in one pass."""

    method = "ask"
    _advice_in_step = "ask there, and pass the reply to the step"

    def _check_caller(self) -> None:
        if role_of(self.hooks.notes) == "request":
            raise asked_in_request(self._run.workflow, self.name, self._run.workflow)
        super()._check_caller()

    def _create_step(self, since: datetime) -> OpenQuestion:
        return OpenQuestion(self, since)

    async def reply(self) -> object:
        """Returns the stored form of the reply. Raises: `Refused`, `NoReply`."""
        await self.make()
        # Read the record, and not the step's result, whose parser drops the value's metadata.
        answer = read_answer(self.letter.request, self.hooks.notes[self.name])
        if isinstance(answer, Finished):
            return answer.value
        if answer.why == "deleted":
            raise NoReply(answer.request, "was deleted", self._run.workflow)
        # Always give a reason, since a failed workflow shows nothing else of a `GiveUp`.
        reason = answer.reason or f"the request of {self.name!r} was {answer.why}"
        raise Refused(answer.request, reason, cancelled=answer.why == "skipped")
