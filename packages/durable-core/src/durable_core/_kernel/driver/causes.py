"""Rule 3: waits end in the order of their causes.

    await asyncio.wait([paid, expired], return_when=FIRST_COMPLETED)

A *cause* is a record that has arrived or a time that has come, and the store's clock orders them.
So a slow worker picks the same winner as a quick one, and a cancellation in time is never dropped.

But a signal or a message that a pass finds stored precedes the timers, unless a cancellation came
first. After an outage, the payment above counts although it has come late. And a wait that has an
answer does not time out, or it would take that answer ahead of a cancellation that came before it.
"""

from collections.abc import Iterator, Sequence
from datetime import datetime
from typing import NamedTuple

from durable_core import keys
from durable_core._kernel import calls
from durable_core._kernel.calls import Call, Child, Read, Signal, Step, Watch, is_step
from durable_core._kernel.driver.agenda import Agenda
from durable_core._kernel.driver.children import Children
from durable_core._kernel.driver.steps import Steps
from durable_core._kernel.driver.waits import Waits
from durable_core._kernel.driver.writer import Writer
from durable_core._kernel.machine.machine import Machine
from durable_core._records.cancelled_since import cancelled_since
from durable_core._values.wait_types import type_stored
from durable_core.contract import Wait
from durable_core.history import _engine_events as events
from durable_core.history._cancellation import cancel_reason
from durable_core.history._children import read_child_result


class Cause(NamedTuple):
    """Why a call can go on: the key of a record, or a time. Without a call, the cancellation."""

    call: Call | None
    source: str | datetime


class Causes:
    """Ends the waits of one pass."""

    def __init__(self, writer: Writer, steps: Steps, waits: Waits, children: Children) -> None:
        self.agenda = Agenda(writer)
        self._journal = writer.journal
        self._writer = writer
        self._records = writer.records
        self._steps = steps
        self._waits = waits
        self._children = children

    def wait_of(self, call: Call, *, is_exposed: bool) -> Wait | None:
        """Returns what an idle call waits for. One that has to be cancelled has no deadline."""
        work = call.work
        if is_step(work):
            return None if is_exposed else self._steps.wait_of(call)
        due = None if is_exposed else self._waits.deadline_of(call)
        match work:
            case Child():
                is_left = call.is_interrupted and not is_exposed
                return None if is_left else self._children.wait_of(call)
            case Signal():
                backoff = None if is_exposed else self._journal.backoff_of(call)
                if backoff is not None and (due is None or backoff.due < due):
                    due = backoff.due
                return Wait("value", call.key, due, type_stored(work.parse))
            case Read():
                return Wait("message", call.key, due)
            case Watch():
                return None if is_exposed else self._waits.watches.wait_of(call)
            case _:  # a sleep or a timer. A question has no deadline
                shown = events.TIMER_LABEL if call.is_timer else call.key
                return None if due is None else Wait("time", shown, due)

    async def end_first(self, machine: Machine, idle: Sequence[Call]) -> bool:
        """Acts on the earliest cause, and returns whether there is one."""
        causes = list(self._find(machine, idle))
        if not causes:
            return False
        times = [cause.source for cause in causes if isinstance(cause.source, datetime)]
        if len(times) == len(causes) and min(times) > self._journal.known_until:
            await self._writer.look()  # a record may have come in time
            return True
        causes = await self._in_order(causes)
        later = (one.call for one in causes[1:] if one.call is not None)
        self.agenda.line_up(call for call in later if isinstance(call.work, Child | calls.Sleep))
        if causes[0].call is None:
            lone = machine.calls.only
            waiting = None if lone is None else lone.name
            before = keys.INPUT if self._journal.is_cancelled_from_start else ""
            reason = cancel_reason(self._records)
            await self._writer.add(events.Cancellation(reason, waiting, before))
        else:
            await self._end(machine, causes[0].call, causes)
        return True

    def _find(self, machine: Machine, idle: Sequence[Call]) -> Iterator[Cause]:
        now = self._records.claim.now()
        for call in idle:
            is_exposed = machine.cancellation.is_exposed(call)
            if isinstance(call.work, Child):
                yield from self._end_of_child(call, is_exposed=is_exposed)
            elif not is_exposed:
                arrival, due = self._arrival_and_due(call)
                if arrival is not None:
                    yield Cause(call, arrival)
                if due is not None and due <= now:
                    yield Cause(call, due)
        if self._journal.cancellation is None and keys.CANCEL in self._journal.positions:
            yield Cause(None, keys.CANCEL)
            if (since := cancelled_since(self._records)) is not None:
                yield Cause(None, since)

    def _arrival_and_due(self, call: Call) -> tuple[str | datetime | None, datetime | None]:
        """Returns what has come for a call, and when it goes on without that."""
        arrival = None
        match work := call.work:
            case Step() | calls.Transaction():
                if (wait := self._steps.wait_of(call)) is None:
                    return None, None
                snooze = work.policy.ends_snooze(wait) if isinstance(work, Step) else None
                record, _ = snooze or (None, None)
                return (record if record in self._journal.positions else None), wait.due
            case Watch():
                arrival = self._waits.watches.cause_of(call)
            case Signal():
                arrival = self._waits.first_answer(call, work, is_busy=bool(self._steps.attempts))
            case Read(waits=True):
                arrival = self._waits.first_message(work)
            case _:
                pass
        return arrival, self._waits.deadline_of(call) if arrival is None else None

    def _end_of_child(self, call: Call, *, is_exposed: bool) -> Iterator[Cause]:
        """A cancelled parent gets a result, but in place of failures `Cancelled` at the end."""
        end = self._children.end_of(call)
        if keys.DELETING in self._records and self._journal.cancellation is None:
            is_exposed = True  # `delete` may have cancelled the child
        if end is not None and (not is_exposed or read_child_result(end) is not None):
            yield Cause(call, self._children.report_of(call) or self._children.ended_since(call))

    async def _in_order(self, causes: list[Cause]) -> list[Cause]:
        journal = self._journal
        arrivals = [cause.source for cause in causes if isinstance(cause.source, str)]
        if len(arrivals) == len(causes):
            return sorted(causes, key=lambda cause: journal.positions[str(cause.source)])
        if not all(key in journal.written for key in arrivals):
            await self._writer.load_written()
        causes = sorted(causes, key=lambda cause: self._moment_of(cause.source))
        for call, source in causes:
            if call is None:
                break
            is_stored = isinstance(source, str) and journal.positions[source] < journal.loaded
            if is_stored and isinstance(call.work, Signal | Read):
                return [one for one in causes if one.call is None or isinstance(one.source, str)]
        return causes

    def _moment_of(self, source: str | datetime) -> tuple[datetime, float]:
        """Of a record and a time that are equal, the record comes first."""
        if isinstance(source, datetime):
            return source, float("inf")
        return self._journal.written[source].at, self._journal.positions[source]

    async def _end(self, machine: Machine, call: Call, causes: Sequence[Cause]) -> None:
        work = call.work
        ending: events.Ending = events.Returned(call.name)
        if is_step(work):
            for one in causes:  # none of them begins before the other causes have had their turn
                if one.call is not None and is_step(one.call.work):
                    self._steps.release(one.call)
            return
        if isinstance(work, Watch):
            await self._waits.watches.record(call, work)
            return
        if isinstance(work, Read):
            has_timed_out = isinstance(causes[0].source, datetime)
            rivals = [one for one in causes if one.call is not call]
            entries = await self._messages_before(work, rivals)
            await self._waits.read(call, work, entries, is_last=has_timed_out)
            return
        if isinstance(work, Signal) and not await self._waits.record_answer(call, work):
            return
        if isinstance(work, Child):
            end = self._children.end_of(call)
            if read_child_result(end) is None:
                ending = events.FailedWith(call.name, end)
        if machine.calls.only is not call or machine.order.lone_ending(call) is None:
            await self._writer.add(ending)

    async def _messages_before(self, work: Read, rivals: Sequence[Cause]) -> list[str]:
        """Returns the messages that have come before the next cause of another call."""
        journal = self._journal
        entries = self._waits.unread(work)
        if not rivals or not entries:
            return entries
        rival = rivals[0].source
        if isinstance(rival, str):
            return [key for key in entries if journal.positions[key] <= journal.positions[rival]]
        if entries[-1] not in journal.written:
            await self._writer.load_written()
        return [key for key in entries if journal.written[key].at <= rival]
