"""`run.ask`: the calls that a workflow makes to ask an entity.

Two reads of the clock decide whether the question is asked. A cancellation can land at the first,
which is outside the shield, and the second proves to a replay that the shield has begun. The step
that follows has the name of the call. It sends the message, and snoozes until it has the answer.

[RUN-ENTITY-RUN-ASK] `run.ask` sends one message for each name and iteration, under a `once` that
    depends on nothing else but the workflow's id, and holds no slot while it waits. It records the
    reply, after the calls of `then`, and neither retention nor an erasure takes that away. A
    request that is refused or skipped raises `Refused`, which is also a `GiveUp` here. A step, a
    request and its children cannot ask. The reply is also heard while another branch runs a step.
[RUN-ENTITY-RUN-ASK-ANSWERED] A `run.ask` that has begun gets its answer, although the workflow is
    cancelled, has passed its deadline, or undoes the saga around the call. One that has not begun
    by then sends nothing. If a timeout or a `TaskGroup` abandons it in a saga, that is logged.
"""

import asyncio
from typing import Never

from durable_core import GiveUp, Retry, Run, errors, keys
from durable_core._flow import attempting, copying
from durable_core._flow.engine import SagaPass, internal_step, policies_of, records_of
from durable_core._flow.history import command_line, role_of
from durable_core._flow.introspection import retrieve_error
from durable_core._flow.values import deferring_refusals
from durable_core.contract import Finished
from durable_core.errors import DuplicateStep, Misconfigured
from durable_core.events import log
from durable_flow._history.answers import question_of, read_answer
from durable_flow._saga.block import entered
from durable_flow.entities import _errors
from durable_flow.entities._address import Address
from durable_flow.entities._messages import stored_message
from durable_flow.entities._questions import OpenQuestion, asked_in_request
from durable_flow.workflows import Key


class Refused(_errors.Refused, GiveUp):
    """As a `GiveUp`, this undoes a saga. It has the name of its base, for `Undone.kind`."""


class NoReply(errors.NoReply):
    """This undoes no saga, because the refund of a transfer that has arrived would create money."""

    asker: str

    def __str__(self) -> str:
        return (
            f"{super().__str__()}, and a retry does not ask again. Check whether the message took "
            f"effect: if not, `{command_line('cancel', self.asker)}` runs the undos"
        )


class WorkflowAsk:
    """One call of `run.ask`, in one pass."""

    def __init__(
        self, run: Run[Never], name: str, address: Address, key: Key, message: object
    ) -> None:
        """Checks the arguments before anything is recorded."""
        self._run = run
        self._name = name
        self._records = records_of(run)
        keys.check_own_key(run.workflow, name)
        if role_of(self._records) == "request":
            raise asked_in_request(run.workflow, name, run.workflow)
        self._refuse_in_step()
        with deferring_refusals() as self._refusals:
            # The undo of a saga may send under the idempotency key of the call itself.
            self._letter = address.letter(key, message, run.idempotency_key(f"{name} (asks)"))
        self._messages = address.messages
        self._check_size()

    def _refuse_in_step(self) -> None:
        workflow = self._run.workflow
        if (step := attempting.get()) is not None and step.workflow == workflow:
            raise Misconfigured(
                f"step {step.step!r} of workflow {workflow!r} calls run.ask({self._name!r}, ...), "
                "which only the workflow function can do: ask there, and pass the reply to the "
                "step. An undo can call the entity's send()"
            )

    def _check_size(self) -> None:
        """The step that sends is exempt from the limit for a value, since it copies the reply."""
        records, letter = self._records, self._letter
        if self._name not in records and question_of(records, self._name) is None:
            stored_message(records.checkpointer, letter.line, keys.INBOX, letter.message)

    async def reply(self) -> object:
        """Returns the stored form of the reply. Raises: `Refused`, `NoReply`."""
        begins = f"{self._name} (begins)"
        self._records.hooks.last_ask = begins, self._name
        try:
            await self._run.now(begins)
        except DuplicateStep:
            raise DuplicateStep(self._run.workflow, self._name) from None
        if self._refusals and f"{keys.CLOCK}{self._name} (begun)" not in self._records:
            raise self._refusals[0]
        answering = asyncio.create_task(self._record_answer())
        answering.add_done_callback(retrieve_error)
        try:
            await asyncio.shield(answering)
        except asyncio.CancelledError:
            self._warn_if_abandoned()
            raise
        # The record has the metadata that the step's parser drops.
        answer = read_answer(self._letter.request, self._records[self._name])
        if isinstance(answer, Finished):
            return answer.value
        if answer.why == "deleted":
            raise NoReply(answer.request, "was deleted", self._run.workflow)
        # The reason of a `GiveUp` is all that a failed workflow shows.
        reason = answer.reason or f"the request of {self._name!r} was {answer.why}"
        raise Refused(answer.request, reason, cancelled=answer.why == "skipped")

    async def _record_answer(self) -> None:
        run, name = self._run, self._name
        since = await run.now(f"{name} (begun)")
        self._spare_from_sagas()
        question = OpenQuestion(SagaPass(run), name, self._letter, self._messages, since)
        policies_of(run)[name] = question

        @internal_step
        async def ask() -> object:
            return await question.attempt()

        with copying():
            await run.step(name, ask, retry=Retry.forever())

    def _spare_from_sagas(self) -> None:
        """Lets the step go on while a saga around it stops for the failure of another branch."""
        for block in entered.get():
            block.spared.add(self._name)

    def _warn_if_abandoned(self) -> None:
        if any(not block.active.is_over for block in entered.get()):
            log.warning(
                "%s: a timeout or a TaskGroup has abandoned %r, whose message may still be "
                "handled, so its saga misses an undo that follows the call. Use asyncio.gather, "
                "and the workflow's deadline=",
                self._run.workflow,
                self._name,
            )
