"""`Starts`: how a key's workflow starts the request for a message or a timer as a workflow."""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import datetime, timedelta
from functools import partial
from typing import cast

from durable_core import keys
from durable_core.contract import Start, Starter, Wait
from durable_core.engines.stores import copying, load_at_least
from durable_core.errors import Fenced, Misconfigured, NotEncodable
from durable_flow.entities._declaration import Declaration
from durable_flow.entities._erasing.receipts import delete_request
from durable_flow.entities._line.turns import message_of, timer_of
from durable_flow.entities._records.forms import (
    Ending,
    Message,
    Report,
    RequestInput,
    Saved,
    Turn,
    timer_in,
    turn_key,
)
from durable_flow.entities._records.roles import (
    ENDING,
    REPORT,
    is_skipped,
    report_address,
    request_note,
    role_of,
    skipped_ending,
)
from durable_flow.entities._request.calls import with_answer
from durable_flow.entities._sending.messages import digest
from durable_flow.runtime._interface.context import context_at, with_context
from durable_flow.runtime.events import log
from durable_flow.runtime.history import History
from durable_flow.runtime.hooks.note import Notes
lazy from durable_flow.runtime._interface.turns import DirectTurn

# A request's report wakes the key's workflow. It also polls, at intervals within these bounds, in
# case the request has finished without an `ENDING` record, and so sends no report.
_FIRST_LOOK, _LAST_LOOK = timedelta(minutes=1), timedelta(hours=6)


class Starts:
    """Starts the requests of one pass of a key's workflow.

    `follows_loss` says that a worker was lost on this key, perhaps because a request hung.
    """

    def __init__(self, declaration: Declaration, worker: DirectTurn, *, follows_loss: bool) -> None:
        self._declaration = declaration
        self._messages = declaration.messages
        self._follows_loss = follows_loss
        self._records = worker.notes
        self._worker = worker

    async def start(self, turn: Turn, saved: Saved | None) -> bool:
        """Starts the request of a turn.

        Returns false if its id was taken, as for a repeat. The turn's report is then recorded here.
        """
        start = describe_start(
            self._declaration, self._records, turn, saved, follows_loss=self._follows_loss
        )
        try:
            stored = await self._write_start(start)
        except NotEncodable as refused:
            stored = await self._start_ended(start, refused.reason)
        if not isinstance(stored, dict) or "ticket" not in stored:
            raise Misconfigured(
                f"the entity cannot start its request {start.workflow!r}, because another "
                "workflow has that id: delete that workflow"
            )
        first = cast("RequestInput", stored)  # from `describe_start`
        if first["ticket"] == turn["ticket"]:
            return True
        if "timer" in turn:
            report = self._report_for_timer(turn, saved, first)
        else:
            report = await self._report_for_message(turn, first)
        if report is None:
            await delete_request(self._worker.store, self._records, start.workflow)
            return await self.start(turn, saved)
        await self._records.note(REPORT + turn["ticket"], report)
        return False

    # The next two methods are for a request id that is taken by the request with the input `first`.
    # They return the turn's report, or `None` if the existing request should be replaced.

    def _report_for_timer(
        self, turn: Turn, saved: Saved | None, first: RequestInput
    ) -> Report | None:
        timer = timer_of(turn, saved)
        # A sender has used this id as a `once`, so the timer gets another id.
        if "timer" not in first:
            timer["id"] = digest(f"{timer['id']} {first['ticket']}")
            return Report(saved=saved)
        if first["ticket"] != timer.get("skipped"):  # a newer pass has started the request
            raise Fenced(self._records.workflow, self._records.claim.holder.token)
        return None

    async def _report_for_message(self, turn: Turn, first: RequestInput) -> Report | None:
        request, message = turn["request"], first.get("message")
        if message is not None and await self._was_mistyped(request, message):
            return None
        own = message_of(self._records, turn)
        if message is None or not self._messages.are_equal(message, own):
            log.warning("%s: ignores a different message with the same once=", request)
        return Report()

    async def _was_mistyped(self, request: str, message: Message) -> bool:
        """Returns whether `durable send` sent this message, and an operator then skipped it.

        Such a message must not block the real one with the same `once`.
        """
        return message.get("by_hand", False) and is_skipped(await self._read(request, [ENDING]))

    async def _write_start(self, start: Start) -> object:
        """Starts a request, and returns the stored input: an older one if the id was taken."""

        async def write() -> object:
            await self._records.check_claim()
            with copying():
                (written,) = await cast("Starter", self._worker.store).start_many([start])
            return written.value

        return await self._records.claim.insist(None, write)

    async def _start_ended(self, start: Start, cause: str) -> object:
        """Starts a request as refused or skipped, because the store cannot hold its input.

        The request gets its ending before its start, so that no worker runs it without the state.
        """
        records, request = self._records, start.workflow
        if keys.INPUT in (earlier := await self._read(request, [keys.INPUT])):
            return earlier[keys.INPUT]
        given = cast("RequestInput", start.value).copy()  # from `describe_start`
        timer = timer_in(given)
        reason = f"the store cannot hold it in one record with the state: {cause}"
        outcome = {"refused": reason}
        report = with_answer(Report(refused=reason), request, given, outcome)
        ending: object = Ending(outcome=outcome, report=report)
        if timer is not None:  # a timer cannot be refused, so it is skipped
            ending = skipped_ending(reason)
        await records.check_claim()
        supply = partial(records.checkpointer.supply, request, ENDING, ending)
        await records.claim.insist(None, supply)
        log.error("%s: does not run, and leaves the state as it was: %s", request, reason)
        given["saved"] = None if timer is None else Saved(state=None, timers=[timer])
        with suppress(NotEncodable):  # keep the message if possible: `ask` compares it with its own
            return await self._write_start(replace(start, value=given))
        given.update({"saved": None, "message": Message(value=None)})
        return await self._write_start(replace(start, value=given))

    async def _read(self, request: str, wanted: Sequence[str]) -> Mapping[str, object]:
        read = partial(load_at_least, self._records.checkpointer, request, wanted)
        return await self._records.claim.insist(None, read)


def describe_start(
    declaration: Declaration,
    records: Notes,
    turn: Turn,
    saved: Saved | None,
    *,
    follows_loss: bool = False,
) -> Start:
    """Returns the id, the input and the start note of the request for a turn."""
    given = RequestInput(ticket=turn["ticket"], at=turn["at"], saved=saved)
    if declaration.caller is None:
        given["steps"] = False
    if follows_loss:
        given["follows_loss"] = True
    if "entry" in turn:
        given["message"] = message_of(records, turn)
        context = context_at(records, turn["entry"])
    else:
        timer = timer_of(turn, saved)
        given["timer"] = timer["id"]
        context = timer.get("context", {})
    note = request_note(records.workflow, turn_key(turn), turn["ticket"])
    return Start(turn["request"], given, note=with_context(note, context))


def is_request_of(turn: Turn, request: History) -> bool:
    """Returns whether `request` holds the records of the request that `turn` has started."""
    return role_of(request) == "request" and report_address(request)[1] == REPORT + turn["ticket"]


def wait_for(turn: Turn, now: datetime) -> Wait:
    """Returns the wait of a key's workflow for its open request, with a time to poll it."""
    age = now - datetime.fromisoformat(turn["since"])
    return Wait("child", turn["request"], now + min(max(age, _FIRST_LOOK), _LAST_LOOK))
