"""`Waits`: records the deadlines of waits, and the answers of waits and questions."""

import asyncio
from collections.abc import Iterable
from datetime import datetime, timedelta
from itertools import takewhile
from typing import NamedTuple

from durable_core import keys
from durable_core._kernel.calls import Call, Clock, Mark, Patch, Read, Signal, Sleep, Timer
from durable_core._kernel.driver.watches import Watches
from durable_core._kernel.driver.writer import Writer
from durable_core._kernel.journal import Journal
from durable_core._kernel.machine.deploys import Deploys
from durable_core._kernel.machine.open_calls import OpenCalls
from durable_core._kernel.machine.timers import timers_around
from durable_core._records.early_answers import EarlyAnswers
from durable_core._records.requests import Refusals
from durable_core.backend import _sizes
from durable_core.errors import NotParsed
from durable_core.history import _by_hand
from durable_core.history._calls import start_of
from durable_core.history._engine_events import Deadline
from durable_core.history.messages import NO_START

_SHORTEST = timedelta(milliseconds=1)  # or a loop of timers would keep steps from beginning


class _Countdown(NamedTuple):
    """When a timer is due: by the store's clock, and by the loop's, which a test does not stop."""

    due: datetime
    loop_time: float


class Waits:
    """Serves the sleeps, timers, signals, reads and questions of one pass."""

    def __init__(self, writer: Writer) -> None:
        self._journal = writer.journal
        self._writer = writer
        self._records = writer.records
        self._early = EarlyAnswers(self._records)
        self._loop = asyncio.get_running_loop()
        self._countdowns: dict[tuple[str, int], _Countdown] = {}
        self.refusals = Refusals(self._records)
        self.watches = Watches(writer)

    # Deadlines

    def lacks_deadline(self, call: Call) -> bool:
        """Returns whether a wait has a timeout that does not count yet."""
        if call.is_timer:
            return self._timer_id(call) not in self._countdowns
        key = _deadline_key(call)
        return key is not None and key not in self._records

    async def set_deadline(self, call: Call) -> None:
        """Fixes the deadline of a wait. That of a timer is written only if the pass suspends."""
        now = self._records.claim.now()
        work = call.work
        if isinstance(work, Timer):
            recorded = self._journal.standing.deadlines.get(call.name)
            due = now + max(work.delay, _SHORTEST) if recorded is None else recorded[1]
            loop_time = self._loop.time() + (due - now).total_seconds()
            self._countdowns[self._timer_id(call)] = _Countdown(due, loop_time)
            return
        assert isinstance(work, Sleep | Signal | Read)
        end = work.end if isinstance(work, Sleep) else work.timeout
        key = _deadline_key(call)
        assert end is not None
        assert key is not None
        due = end if isinstance(end, datetime) else now + end
        await self._writer.record(key, due.isoformat())
        if due <= now and not isinstance(work, Sleep):  # what is stored by now is in time
            await self._writer.look()

    def _timer_id(self, timer: Call) -> tuple[str, int]:
        return timer.name, self._journal.standing.withdrawn_at.get(timer.name, -1)

    def deadline_of(self, call: Call) -> datetime | None:
        """Returns when a wait times out, once that is fixed."""
        if call.is_timer:
            countdown = self._countdowns.get(self._timer_id(call))
            if countdown is None or countdown.loop_time > self._loop.time():
                return None if countdown is None else countdown.due
            return min(countdown.due, self._records.claim.now())
        key = _deadline_key(call)
        return None if key is None or key not in self._records else self._journal.deadline(key)

    def seconds_left(self, timer: Call) -> float | None:
        """Returns how long it is until a timer fires, if it counts."""
        countdown = self._countdowns.get(self._timer_id(timer))
        return None if countdown is None else countdown.loop_time - self._loop.time()

    async def record_timers(self, calls: OpenCalls) -> None:
        """Records the deadlines of timers for the next pass, with a call that each is around."""
        around = {call: "" for call in calls if call.is_timer}
        for call in (one for one in calls if around and not one.is_timer):
            around.update((one, call.name) for one in timers_around(call) if one in around)
        deadlines: list[Deadline] = []
        standing = self._journal.standing
        for timer, inner in sorted(around.items(), key=lambda one: -len(timers_around(one[0]))):
            assert isinstance(timer.work, Timer)
            is_known = not inner or timer.name in standing.timeouts.get(inner, ())
            due = self.deadline_of(timer)
            if due is not None and not (is_known and timer.name in standing.deadlines):
                deadlines.append(Deadline(timer.name, due, inner, timer.work.delay))
        if deadlines:
            await self._writer.add(*deadlines)

    # Signals

    def first_answer(self, call: Call, work: Signal, *, is_busy: bool) -> str | None:
        """Returns the earliest record that answers a wait: its own, or an entry of the inbox."""
        records = self._records
        found = [call.key]
        if records.has_signals and not self._awaits_correction(call, work, is_busy=is_busy):
            found += (signal.entry for signal in records.signals.for_wait(records, call.key)[:1])
        positions = self._journal.positions
        return min(filter(positions.__contains__, found), key=positions.__getitem__, default=None)

    def _awaits_correction(self, call: Call, work: Signal, *, is_busy: bool) -> bool:
        """A mistyped signal fails no wait beside a running step, or in the worker's backoff."""
        backoff = self._journal.backoff_of(call)
        has_time = is_busy or (backoff is not None and backoff.due > self._records.claim.now())
        return has_time and self._early.is_mistyped(call.key, work.parse)

    async def record_answer(self, call: Call, work: Signal) -> bool:
        """Records a signal or else the default, unless a client has answered. The first one wins.

        Returns false if the wait has ended with an error instead.
        """
        if call.key in self._journal.positions:
            return True
        try:
            signal = self._early.signal_for(call.key, work.parse)
        except NotParsed as refused:
            await self._writer.add_raised(call, refused)
            return False
        with _sizes.copying():
            await self._writer.record(call.key, work.default if signal is None else signal.value)
        return True

    # Messages

    def unread(self, work: Read) -> list[str]:
        """Returns the messages that a read would look at."""
        return [entry for entry in self._of_this_run(work) if entry in self._journal.positions]

    def _of_this_run(self, work: Read) -> Iterable[str]:
        """A cancellation covers the earlier messages with `start=`, and later ones start a run."""
        records = self._records
        entries = records.entries(work.after)
        if keys.CANCEL not in records or self._journal.has_raised_cancelled:
            return entries
        return takewhile(lambda key: start_of(records, key) is NO_START, entries)

    def first_message(self, work: Read) -> str | None:
        """Returns the first message that a read has not refused."""
        records = self._records
        entries = (key for key in self._of_this_run(work) if keys.REFUSED + key not in records)
        first = next(entries, None)
        return first if first in self._journal.positions else None

    async def read(self, call: Call, work: Read, entries: list[str], *, is_last: bool) -> None:
        """Records how far a read gets. If it finds no message, it ends only if it `is_last`."""
        records = self._records
        found = await self.refusals.read(entries, work.parse, work.limit)
        typos = _by_hand.markers_for_messages(records.workflow, records, found, work.parse)
        for marker, names in typos.items():
            await records.note(marker, names)
        if found:
            await self._writer.record(keys.READ + call.key, found[-1])
        elif is_last:
            await self._writer.add_empty_read(keys.READ + call.key)

    # Questions

    async def answer(self, call: Call, deploys: Deploys, *, is_added: bool = False) -> None:
        """Answers a question. A cancellation that it finds comes first, unless it `is_added`."""
        writer = self._writer
        match call.work:
            case Clock():
                await writer.record(keys.CLOCK + call.key, self._records.claim.now().isoformat())
            case Patch():
                await writer.learn_writers(deploys.unmade())
                is_past = any(not trace.call.startswith(keys.PATCH) for trace in deploys.unmade())
                await writer.record(call.key, not is_past)
            case Mark() as work:
                if not await self._finds_cancellation() or is_added:
                    await writer.record(call.key, work.value())
            case Read() as work:
                if writer.has_unrecorded_reads:  # or a loop of reads would record nothing
                    await writer.flush()
                if not await self._finds_cancellation() or is_added:
                    await self.read(call, work, self.unread(work), is_last=True)
            case _:
                raise AssertionError(call)

    async def _finds_cancellation(self) -> bool:
        await self._writer.look()
        return keys.CANCEL in self._records and self._journal.cancellation is None


def is_newer_than(journal: Journal, wait: Call, record: str) -> bool:
    """Returns whether a wait has a deadline that the pass which wrote a record did not set."""
    if wait.is_timer:
        return wait.name not in journal.standing.deadlines
    if (key := _deadline_key(wait)) is None:
        return False
    return key not in journal.written or journal.written[key].token != journal.written[record].token


def _deadline_key(call: Call) -> str | None:
    work = call.work
    if isinstance(work, Sleep):
        return keys.SLEEP + call.key
    has_timeout = isinstance(work, Signal | Read) and work.timeout is not None
    return keys.UNTIL + call.key if has_timeout else None
