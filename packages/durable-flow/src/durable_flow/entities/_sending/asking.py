"""`ask`: sends a message, and waits until its request has finished.

[RUN-ENTITY-ASK] `ask` returns the reply of the first message with its `once`, and does not wait for
    later requests. It raises `OnceReused` if that message is different. A step that asks its own
    key gets `Misconfigured`.
"""

import asyncio
from asyncio.tasks import sleep
from collections.abc import Mapping, Sequence
from datetime import timedelta
from typing import Never, cast

from durable_core import keys
from durable_core.contract import Durable, Failed, Watchable, Watcher, offers
from durable_core.engines.records import command_line
from durable_core.engines.stores import clock_for_waits, load_at_least
from durable_core.errors import Misconfigured, NoReply
from durable_flow.entities._erasing.unread_replies import mark_as_read
from durable_flow.entities._errors import Refused
from durable_flow.entities._records.forms import Ending, Line, RequestInput, calls_key
from durable_flow.entities._records.roles import (
    ENDING,
    REPORT,
    is_skipped,
    report_address,
    role_of,
)
from durable_flow.entities._records.unhandled import has_had_its_turn
from durable_flow.entities._sending.address import Letter
from durable_flow.entities._sending.messages import Messages
from durable_flow.runtime._interface.steps import attempting

_RECHECK = 2.0  # seconds between two checks for a delete, which no store announces
_POLL = 0.25  # seconds between two polls for other changes that no store announces
_FIRST_POLL = 0.002
_SLOWEST = 30.0  # the most seconds between two polls; the interval grows as a call waits
_LEAST_FOR_POST = 5.0  # seconds that the send may always take, even with a shorter timeout
_IN_A_STEP = (
    ". A step or a job that asks keeps its slot of the worker, and the entity needs one too: in a "
    "workflow write `await run.ask(name, entity, key, message)`, and give a job a limit= below "
    "the worker's concurrency"
)
# No workflow has this id, so watching it is a sleep by the store's clock.
NOBODY = f"{keys.REPLY}nobody"


class Asking:
    """One call of `ask`."""

    def __init__(
        self, store: Durable[Never], letter: Letter, messages: Messages, timeout: timedelta
    ) -> None:
        self._store = store
        self._letter = letter
        self._messages = messages
        self._timeout = timeout
        self._monotonic = clock_for_waits(store)
        self._until = self._monotonic() + timeout.total_seconds()
        self._given: RequestInput | None = None  # the request's input, once it is checked
        # Whether the last read found a skipped message of `durable send`, which ours will replace.
        self._is_mistyped = False

    async def reply(self) -> object:
        """Returns the stored form of the reply."""
        letter = self._letter
        step = attempting.get()
        if step is not None and step.workflow.startswith(f"{letter.line}/"):
            raise Misconfigured(
                f"the step {step.step!r} of {step.workflow!r} asks its own key, which waits for "
                "that step: use then()"
            )
        store = cast("object", self._store)
        if offers(store, Watchable):
            with store.watching(letter.request) as watcher:
                receipt = await self._await_receipt(watcher)
        else:
            receipt = await self._await_receipt(self._store)
        if ENDING not in receipt:
            raise Refused(letter.request, "an earlier release has ended it", cancelled=True)
        ending = cast("Ending", receipt[ENDING])
        report = ending["report"]
        if "then" in report:
            await self._wait_for_calls(report_address(receipt)[1], len(report["then"]))
        if self._given is not None:
            await mark_as_read(self._store, letter.request, self._given)
        if "refused" in report:
            raise Refused(letter.request, report["refused"])
        if "skipped" in report:
            raise Refused(letter.request, report["skipped"], cancelled=True)
        return ending["outcome"]

    async def _await_receipt(self, watcher: Watcher) -> Mapping[str, object]:
        """Sends the message if need be, and returns the request's records once it has finished.

        `watcher` was set up before the send, so its first wait needs no extra read.
        """
        receipt = await self._read_receipt()
        entry = None if receipt else await self._post_in_time()
        while keys.OUTCOME not in receipt:
            await self._wait(watcher, has_started=bool(receipt))
            watcher = self._store
            receipt = await self._read_receipt() or await self._unless_deleted(entry)
        return receipt

    async def _read(self, workflow: str, wanted: Sequence[str]) -> Mapping[str, object]:
        return await load_at_least(self._store.checkpointer, workflow, wanted)

    async def _read_receipt(self) -> Mapping[str, object]:
        """Returns some records of the request, or none. Raises: `OnceReused`."""
        request = self._letter.request
        wanted = [keys.STARTED, ENDING, keys.OUTCOME]
        receipt = await self._read(request, wanted if self._given else [keys.INPUT, *wanted])
        self._is_mistyped = False
        if role_of(receipt) != "request":
            return {}
        if self._given is None:
            given = cast("RequestInput", receipt[keys.INPUT])
            first = given.get("message")
            if first is not None and first.get("by_hand") and is_skipped(receipt):
                # the key's workflow replaces that request [RUN-ENTITY-MISTYPED]
                self._is_mistyped = True
                return {}
            self._messages.check_repeat(
                self._store.checkpointer, request, first, self._letter.message
            )
            self._given = given
        return receipt

    async def _post_in_time(self) -> str:
        """Sends the message, or raises `TimeoutError` if the store takes too long.

        On Postgres the write waits for any open transaction that has sent to this key.
        """
        patience = max(self._until - self._monotonic(), _LEAST_FOR_POST)
        posting = asyncio.create_task(self._post())
        try:
            await asyncio.wait([posting], timeout=patience)
        finally:
            if is_late := posting.cancel():
                await asyncio.wait([posting])
        if is_late:
            raise TimeoutError(
                f"after {patience:.0f} s, the store has not taken the message for "
                f"{self._letter.request!r}: repeat the ask() with the same once="
            )
        return posting.result()

    async def _post(self) -> str:
        """Sends the message, and returns its inbox key.

        The inbox may drop it as a repeat although its request is gone. It is then sent as new.
        """
        entry = await self._letter.post(self._store)
        if not await self._has_had_its_turn(entry) or await self._read_receipt():
            return entry
        if await self._may_have_lost_request():
            raise NoReply(self._letter.request, "was deleted")
        return await self._letter.post(self._store, is_new=True)

    async def _may_have_lost_request(self) -> bool:
        """Returns whether the message may have been handled and deleted during this very call.

        An erasure spares only the request of the first `ask`, and only for as long as its timeout.
        It leaves no trace, so any write of the key's workflow since the call began may be one.
        """
        line = self._letter.line
        history = await self._store.checkpointer.history(line)
        if keys.INPUT not in history:  # the key was deleted
            return True
        if "awaited" not in self._letter.message:  # the entity cannot erase
            return False
        now = await self._store.scheduler.now()
        began = now - self._timeout + timedelta(seconds=self._until - self._monotonic())
        own = (history[key] for key in history if not key.startswith(keys.INBOX))
        return any(written.at > began for written in own)

    async def _has_had_its_turn(self, entry: str) -> bool:
        return await has_had_its_turn(self._store, self._letter.line, entry)

    async def _unless_deleted(self, entry: str | None) -> Mapping[str, object]:
        """Reads a request again that was not found. Raises `NoReply` if none will come."""
        if entry is not None and not await self._has_had_its_turn(entry):
            return {}
        if receipt := await self._read_receipt():
            return receipt
        raise NoReply(self._letter.request, "was deleted")

    async def _wait(self, watcher: Watcher, *, has_started: bool) -> None:
        """Waits a while for the request's end. A watch of a failed workflow returns immediately."""
        request = self._letter.request
        if self._is_mistyped:  # watching the skipped request would return immediately
            await sleep(self._at_most(_FIRST_POLL, "has not had its turn").total_seconds())
        elif has_started and isinstance(await self._store.result(request), Failed):
            advice = f"has failed: retry it, or see `{command_line('show', request)}`"
            await self._store.watch(NOBODY, self._at_most(_POLL, advice))
        else:
            state = "has not finished" if has_started else "has not had its turn"
            advice = f"{state}: see `{command_line('show', self._letter.line)}`"
            await watcher.watch(request, self._at_most(_RECHECK, advice))

    async def _wait_for_calls(self, report: str, count: int) -> None:
        """Waits until the key has made the request's calls of `then`, usually a moment later."""
        made = calls_key(report.removeprefix(REPORT), count)
        pause = _FIRST_POLL
        while True:
            line = await self._read(self._letter.line, [report, made])
            if made in line or report not in line:
                return
            wait = self._at_most(pause, "has yet to make its calls of then()")
            # Short waits use real time, since nobody would advance a store's manual clock by so
            # little.
            if pause < _POLL:
                await sleep(pause)
                pause *= 2
            elif await self._is_last_turn(report):
                await self._store.watch(NOBODY, wait)
            else:
                return

    async def _is_last_turn(self, report: str) -> bool:
        """Returns whether `report` is the record key for the report of the key's latest request.

        After a crash, a request may report again although its calls were made long ago.
        """
        turn = Line(await self._store.checkpointer.load(self._letter.line)).turn
        return turn is not None and REPORT + turn["ticket"] == report

    def _at_most(self, seconds: float, state: str) -> timedelta:
        """Returns how long the next wait may last. Raises: `TimeoutError`."""
        left = self._until - self._monotonic()
        if left <= 0:
            raise TimeoutError(
                f"after {self._timeout}, the request {self._letter.request!r} {state}. The "
                "message is kept: an ask() with the same once= waits for the same reply"
                + ("" if attempting.get() is None else _IN_A_STEP)
            )
        waited = self._timeout.total_seconds() - left
        pause = max(seconds, min(waited / 10, _SLOWEST))
        return max(timedelta(seconds=min(left, pause)), timedelta.resolution)
