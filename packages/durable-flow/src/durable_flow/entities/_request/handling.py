"""`Handling`: calls an entity's function with one message or timer, and makes the report."""

# pyright: reportPrivateUsage=false

import inspect
import logging
from contextvars import copy_context
from copy import deepcopy
from datetime import datetime
from typing import NamedTuple, cast

from durable_core import GiveUp, keys
from durable_core.engines.records import command_line
from durable_core.engines.steps import final_member
from durable_core.errors import Misconfigured
from durable_core.parsing import as_declared
from durable_flow._values.narrowing import note_loss
from durable_flow.entities._current import CurrentRequest
from durable_flow.entities._declaration import Declaration
from durable_flow.entities._errors import BadKey
from durable_flow.entities._records.forms import (
    FIRST_STATE,
    Message,
    Report,
    RequestInput,
    Saved,
    Timer,
    has_begun_work,
    timer_in,
)
from durable_flow.entities._request.calls import describe_erasure, with_answer
from durable_flow.entities._request.draft import RequestNotes
from durable_flow.entities._state.states import OpenState
from durable_flow.entities._state.timers import left_to_other_code
from durable_flow.runtime import Again
from durable_flow.runtime.events import log


class Handled(NamedTuple):
    """How a request has ended."""

    outcome: object
    report: Report  # for the key's workflow
    targets: list[object]  # the job, workflow or entity of each `then` call in `report`


class Handling:
    """One call of a function with `steps=False`. `Request` adds what steps and failures need."""

    def __init__(
        self, records: RequestNotes, declaration: Declaration, *, may_log_messages: bool
    ) -> None:
        self._declaration = declaration
        self._may_log_messages = may_log_messages
        self._records = records
        # The key's workflow has written this input.
        self._given = cast("RequestInput", records[keys.INPUT])
        self._timer = timer_in(self._given)
        self._put_off: Timer | None = None  # `_timer` postponed, if this code does not list it

    async def handle(self) -> Handled:
        """Calls the entity's function, and returns the outcome and the report."""
        outcome, report, targets = await self._handle()
        report = with_answer(report, self._records.workflow, self._given, outcome)
        return Handled(outcome, report, targets)

    def _has_begun_work(self) -> bool:
        return has_begun_work(self._records)

    async def _handle(self) -> Handled:
        declaration = self._declaration
        # Read a fresh copy, since the function may change parts that parsing does not copy.
        saved = cast("RequestInput", self._records[keys.INPUT])["saved"]
        state = None
        if declaration.states is not None:
            state = await declaration.states.open(self._records, saved)
        arrived_at = datetime.fromisoformat(self._given["at"])
        current = CurrentRequest(self._records, arrived_at, declaration.queue_of_calls)
        try:
            reply = await self._call(current, state)
        except Exception as error:
            if (reason := self._refusal_in(error)) is None:
                raise
            self._log_refusal(reason)
            return Handled({"refused": reason}, {"refused": reason}, [])
        finally:
            current._is_over = True
        outcome = self._records.as_stored(keys.OUTCOME, reply)
        return Handled(outcome, self._report(current, state), current._targets)

    async def _call(self, current: CurrentRequest, state: OpenState | None) -> object:
        """Calls the function, and returns the stored form of its reply."""
        declaration = self._declaration
        if (message := self._message()) is None:
            return None
        args = [declaration.messages.unwrap(self._records.workflow, message)]
        declaration.messages.warn_of_lost_fields(message, args[0], self._records.workflow)
        if state is not None:
            args.append(state.value)
        return await self._call_function(current, args)

    async def _call_function(self, current: CurrentRequest, args: list[object]) -> object:
        current._now = max(current.arrived_at, self._records.claim.now())
        reply = copy_context().run(self._declaration.function, current, *args)
        if inspect.iscoroutine(reply):  # from a decorator that hides an `async def`
            reply.close()
            raise Misconfigured(
                f"entity {self._records.workflow!r} has steps=False, and has returned a coroutine: "
                "write a plain `def`, or leave out steps=False"
            )
        return self._as_reply(reply)

    def _as_reply(self, reply: object) -> object:
        kind = type(reply)
        if issubclass(kind, (Again, GiveUp)):
            raise Misconfigured(
                f"entity {self._records.workflow!r} has returned {kind.__name__}: change the "
                "state in place and return a reply, or raise GiveUp"
            )
        declared = self._declaration.reply_type
        return note_loss(self._records.checkpointer, declared, reply, as_declared(declared, reply))

    def _message(self) -> Message | None:
        """Returns the message, or `None` for a timer that a deploy has dropped.

        Clauses: [RUN-ENTITY-DEPLOY]
        """
        timer = self._timer
        saved = self._given["saved"]
        if timer is None or saved is None:
            return self._given.get("message")
        records = self._records
        state = records.get(FIRST_STATE, saved["state"])
        if has_begun_work(records) or self._declaration.timers.is_listed(records, state, timer):
            return deepcopy(timer["message"])  # the function may change its argument
        self._put_off = left_to_other_code(timer, self._given["ticket"], records.claim.now())
        if self._put_off is None:
            log.warning(
                "%s: this code does not list the timer, so it does not fire. If a deploy is under "
                "way, send the key a message afterwards",
                records.workflow,
            )
        return None

    def _refusal_in(self, error: Exception) -> str | None:
        """Returns the reason if an exception refuses the message."""
        if self._timer is not None:
            return None
        cause = final_member(error) or error
        if isinstance(cause, GiveUp):
            return str(cause.reason)
        return str(cause) if isinstance(cause, BadKey) and not self._has_begun_work() else None

    def _log_refusal(self, reason: str) -> None:
        """Logs a refusal. The reason may quote user data, so `may_log_messages` must allow it."""
        workflow = self._records.workflow
        if not self._may_log_messages:
            reason = f"see `{command_line('show', workflow)}`"
        is_heard = "asker" in self._given.get("message", {})  # a `run.ask` gets the refusal
        log.log(
            logging.INFO if is_heard else logging.WARNING,
            "%s: is refused, and leaves the state as it was: %s",
            workflow,
            reason or "no reason was given",
        )

    def _report(self, current: CurrentRequest, state: OpenState | None) -> Report:
        report = Report()
        if current._calls:
            report["then"] = current._calls
            report["context"] = self._records.context
        if current._erases:
            erasure = describe_erasure(self._records.workflow, self._given["ticket"])
            report["then"] = [*current._calls, erasure]
        if current._ends_entity:
            report["saved"] = None
        elif state is not None:
            report["saved"] = self._saved(state)
        elif self._given["saved"] is not None:  # a deploy has removed the state parameter
            report["saved"] = {**self._given["saved"], "timers": self._kept()}
        return report

    def _kept(self) -> list[Timer]:
        return [] if self._put_off is None else [self._put_off]

    def _saved(self, state: OpenState) -> Saved | None:
        """Returns the state and the timers to store.

        Returns `None` for an unchanged new state, so that a read-only message stores none.
        """
        declaration = self._declaration
        assert declaration.states is not None
        stored = declaration.states.close(self._records, state)
        timers = declaration.timers.after_request(self._records, stored, self._given, self._timer)
        timers += self._kept()
        is_unused = state.is_unchanged_default(stored) and not timers
        return None if is_unused else declaration.states.as_saved(stored, timers)
