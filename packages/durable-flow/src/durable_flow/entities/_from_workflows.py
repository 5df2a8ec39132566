"""What `run.ask` and `run.send` share: when the message is sent, and how.

A call that has begun is completed despite a cancellation, so its step runs in `asyncio.shield`.
Two recorded reads of the clock decide whether the call begins. A cancellation can be raised at the
first, which is outside the shield. The second proves to a replay that the shielded part has begun.
The step that follows has the name of the call.
"""

import asyncio
from abc import ABC, abstractmethod
from collections.abc import Mapping
from contextlib import nullcontext
from datetime import datetime
from typing import Never, cast

from durable_core import Retry, keys
from durable_core.contract import Durable
from durable_core.engines.stores import copying, load_at_least
from durable_core.errors import DuplicateStep, Misconfigured
from durable_flow._saga.block import entered
from durable_flow.context._carry import starts_carry
from durable_flow.entities._errors import OnceReused
from durable_flow.entities._records.answers import begun_name, question_of
from durable_flow.entities._records.forms import RequestInput
from durable_flow.entities._records.roles import role_of
from durable_flow.entities._sending.address import Address
from durable_flow.entities._sending.messages import stored_message
from durable_flow.runtime import Run
from durable_flow.runtime._interface.passes import retrieve_error, trusted_hooks, unnoticed
from durable_flow.runtime._interface.steps import FlowPolicy, attempting
from durable_flow.runtime._interface.values import deferring_refusals
from durable_flow.runtime.events import log
from durable_flow.runtime.history import History
from durable_flow.runtime.hooks.attempt import internal_step
from durable_flow.workflows import Key


class EntityCall(ABC):
    """One call of `run.ask` or `run.send`, in one pass.

    Attributes:
        context: The context that a `carrying` block has chosen for a message that is yet to go.
    """

    method: str  # the name of the method of `Run`: "ask" or "send"
    _advice_in_step: str

    def __init__(
        self, run: Run[Never], name: str, address: Address, key: Key, message: object
    ) -> None:
        """Checks the arguments before anything is recorded."""
        self._run = run
        self.name = name
        self.hooks = trusted_hooks(run)
        records = self.hooks.notes
        keys.check_own_key(run.workflow, name)
        self._check_caller()
        with deferring_refusals() as self._refusals:
            # The suffix keeps this id apart from the call's own idempotency key, which the undo of
            # a saga may use as its `once`.
            once = run.idempotency_key(f"{name} ({self.method}s)")
            self.letter = letter = address.letter(key, message, once)
        self.messages = address.messages
        self.context: Mapping[str, object] | None = None
        if name not in records and question_of(records, name) is None:
            # Check the message now: the step is exempt from the size limit for values, since it may
            # copy a reply.
            stored_message(records.checkpointer, letter.line, keys.INBOX, letter.message)
            self.context = trusted_hooks(run).turns.chosen_context(letter.line)

    def __str__(self) -> str:
        return f"run.{self.method}({self.name!r}, ...)"

    @abstractmethod
    def _create_step(self, since: datetime) -> Posting: ...

    def _check_caller(self) -> None:
        workflow = self._run.workflow
        if (step := attempting.get()) is not None and step.workflow == workflow:
            raise Misconfigured(
                f"step {step.step!r} of workflow {workflow!r} calls {self}, which only the "
                f"workflow function can do: {self._advice_in_step}. An undo can call the entity's "
                "send()"
            )

    @unnoticed
    async def make(self) -> None:
        """Returns once the step has its record. A cancellation waits for a call that has begun."""
        begins = f"{self.name} (begins)"
        trusted_hooks(self._run).turns.name_in_log(begins, self.name)
        try:
            await self._run.now(begins)
        except DuplicateStep:
            raise DuplicateStep(self._run.workflow, self.name) from None
        if self._refusals and keys.CLOCK + begun_name(self.name) not in self.hooks.notes:
            raise self._refusals[0]
        stepping = asyncio.create_task(self._run_step())
        stepping.add_done_callback(retrieve_error)
        try:
            await asyncio.shield(stepping)
        except asyncio.CancelledError:
            self._warn_if_abandoned()
            raise

    @unnoticed
    async def _run_step(self) -> None:
        run, name = self._run, self.name
        since = await run.now(begun_name(name))
        self._spare_from_sagas()
        posting = self._create_step(since)
        self.hooks.attempts.set_policy(name, posting)

        @internal_step
        async def attempt() -> object:
            return await posting.attempt()

        with copying():
            await run.step(name, attempt, retry=Retry.forever())

    def _spare_from_sagas(self) -> None:
        """Lets the step go on while a saga around it stops for the failure of another branch."""
        for block in entered.get():
            block.spared.add(self.name)

    def _warn_if_abandoned(self) -> None:
        if any(not block.active.is_over for block in entered.get()):
            log.warning(
                "%s: a timeout or a TaskGroup has abandoned %r, whose message may still be "
                "handled, so its saga misses an undo that follows the call. Use asyncio.gather, "
                "and the workflow's deadline=",
                self._run.workflow,
                self.name,
            )


class Posting(FlowPolicy, ABC):
    """The step that sends the message of a `run.ask` or `run.send`, and that step's policy.

    `since` is the recorded time at which the call began.
    """

    has_marked_shield = True  # the call's second clock read records that it is shielded

    def __init__(self, call: EntityCall, since: datetime) -> None:
        self._call = str(call)
        self._is_isolated = call.hooks.waits.is_isolated
        self._records = call.hooks.notes
        self._name = call.name
        self._letter = call.letter
        self._messages = call.messages
        self._context = call.context
        self._since = since

    @abstractmethod
    async def attempt(self) -> object:
        """Returns the result of the step."""

    @property
    def _store(self) -> Durable[Never]:
        store = self._records.claim.store
        if not hasattr(store, "deliver_or_start"):
            raise Misconfigured(
                f"{self._call} of {self._records.workflow!r} needs a worker whose store can hold "
                "entities, such as SQLite, Postgres or Redis, and not a split store"
            )
        return cast("Durable[Never]", store)

    async def _read(self, workflow: str, *wanted: str) -> History:
        return await load_at_least(self._store.checkpointer, workflow, [keys.STARTED, *wanted])

    async def _post(self, *, is_new: bool = False) -> str:
        context = self._context
        chosen = nullcontext() if context is None else starts_carry(lambda _workflow: context)
        with chosen, self._records.crossing():
            return await self._letter.post(self._store, is_new=is_new)

    async def _check_line(self) -> None:
        """Raises if an ordinary workflow has the key's id: it would never handle the message."""
        line = self._letter.line
        # Read the input only if needed: that of a key's workflow holds the whole state.
        if role_of(await self._read(line)) == "line":
            return
        records = await self._read(line, keys.INPUT, keys.OUTCOME)
        if keys.INPUT in records and keys.OUTCOME not in records and role_of(records) != "line":
            raise Misconfigured(
                f"{self._call} of {self._records.workflow!r} has sent nothing, because the id "
                f"{line!r} belongs to a workflow that is no entity: end or delete that workflow "
                "and retry this one, or rename the entity"
            )

    async def _has_request(self) -> bool:
        """Returns whether the entity already has a request for this message.

        Raises: `OnceReused`.
        """
        receipt = await self._read(self._letter.request, keys.INPUT)
        if role_of(receipt) != "request":
            return False
        # The key's workflow has written this input.
        given = cast("RequestInput", receipt[keys.INPUT])
        if datetime.fromisoformat(given["at"]) < self._since:
            self._check_older_request(given)
        return True

    def _check_older_request(self, given: RequestInput) -> None:
        """Checks that a request from before this call has the same message, and warns.

        A deleted workflow with this id has sent that message, or this workflow before a failover.
        """
        letter = self._letter
        try:
            self._messages.check_repeat(
                self._store.checkpointer, letter.request, given.get("message"), letter.message
            )
        except OnceReused as error:
            error.add_note(f"An earlier {self._records.workflow!r} has sent it: use a new id")
            raise
        log.warning(
            "%s: %r sends nothing, and counts as a repeat of %r, which an earlier run with this id "
            "has sent",
            self._records.workflow,
            self._name,
            letter.request,
        )
