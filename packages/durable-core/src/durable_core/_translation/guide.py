"""`Guide`: gives the calls of one replay the endings that they had under the earlier engine."""

import heapq
from collections import Counter
from typing import assert_never

from durable_core import keys
from durable_core._kernel.calls import Call, Child, Clock, Read, Signal, Sleep, is_step
from durable_core._kernel.journal import Placed
from durable_core._kernel.loop.sites import Protection
from durable_core._kernel.machine.machine import Machine
from durable_core._kernel.machine.order import Delivery, Hold
from durable_core._translation.added import waits_for_added_call
from durable_core._translation.reading import Reading
from durable_core._translation.repeated_waits import RepeatedWaits
from durable_core._translation.timers import LoneTimers, OrderedTimers
from durable_core._translation.uses import End, Failed, Use
from durable_core.history import _engine_events as events
from durable_core.history._retries import Caught, attempt_key

_PREFIXES: dict[type[object], str] = {Sleep: keys.SLEEP, Clock: keys.CLOCK, Read: keys.READ}
_AT_ONCE = -1


class PlainGuide:
    """Implements `Past` for a history that needs no translation."""

    def __init__(self, machine: Machine, boundary: int) -> None:
        self._machine = machine
        self._lone_timers = LoneTimers(machine, boundary)

    def note_call(self, call: Call) -> bool:
        return False

    def repeats_wait(self, key: str, previous: str) -> bool:
        return False

    def take_next(self) -> Delivery | Hold | None:
        return self._lone_timers.take_next() if self._machine.calls.timers else None


class Guide:
    """Implements `Past`."""

    def __init__(self, machine: Machine, reading: Reading) -> None:
        self._machine = machine
        self._journal = machine.journal
        self._reading = reading
        self._earlier = reading.earlier
        self._order = reading.order
        self._boundary = reading.earlier.boundary
        self._lone_timers = LoneTimers(machine, self._boundary)
        self._timers = OrderedTimers(machine, reading.order, self._boundary)
        self._taken: Counter[str] = Counter()  # how many uses of each name
        self._interruptions: list[tuple[float, int, Call]] = []  # a heap of those to come
        self.repeats_wait = RepeatedWaits(machine, reading, self._taken).is_repeated

    # When the workflow makes a call

    def note_call(self, call: Call) -> bool:
        self._timers.note_call(call)
        if call.is_timer:
            return False
        if self._journal.records.has_former_names:
            self._adopt(call)
        if call.key in self._reading.cancellations.skipped and call.key not in self._earlier:
            self._journal.records.since[call.key] = None
            return True
        self._exempt_task(call)
        use = self._offer(call)
        if use is None or not use.is_inline or use.end is not End.RETURNED:
            return False
        deploys = self._machine.deploys
        deploys.reached = max(deploys.reached, self._reading.record_position(call.key))
        return True

    def _adopt(self, call: Call) -> None:
        """Format 1 kept a sleep's deadline, a time and a read under the name, like a result."""
        records = self._journal.records
        if isinstance(call.work, Child):
            records.reserve(keys.CHILD, call.key)
        elif (prefix := _PREFIXES.get(type(call.work))) is not None:
            records.adopt(prefix, call.key)
            if call.key in self._earlier.of_format_1:
                self._journal.positions[prefix + call.key] = self._earlier.positions[call.key]

    def _exempt_task(self, call: Call) -> None:
        """Lets a task go on after the cancellation if the earlier engine has let it.

        await asyncio.gather(*bookings, return_exceptions=True)  # returns `Cancelled`
        await run.step("release", release)  # recorded
        """
        cancellation = self._machine.cancellation
        if not cancellation.is_exposed(call) or call.site.protection is not Protection.NONE:
            return
        chosen_at = self._earlier.positions.get(keys.CANCELLED, self._boundary)
        has_begun_since = self._reading.record_position(call.key) > chosen_at
        if has_begun_since and not isinstance(call.work, Signal):
            call.branch.awareness.is_told = True

    def _offer(self, call: Call) -> Use | None:
        """Gives a call the next use of its name, and returns that."""
        journal = self._journal
        use = self._next_use(call)
        if journal.standing.withdrawn_at.get(call.name, -1) >= self._boundary:
            return None
        if is_step(call.work) and self._was_open(call):  # so that it does not count as added
            journal.standing.withdrawn_at.setdefault(call.name, _AT_ONCE)
        if use is None:
            journal.translated.pop(call, None)
        elif use.end is End.INTERRUPTED:
            journal.translated[call] = None
            heapq.heappush(self._interruptions, (use.position, id(call), call))
        else:
            journal.translated[call] = Placed(use.position, self._ending_of(call, use.end))
        return use

    def _was_open(self, call: Call) -> bool:
        if self._order.was_open(call.key) or self._reading.failures.was_retried(call.key):
            return True
        has_failed = attempt_key(call.key, 1) in self._earlier
        return call.batch is not None and (has_failed or self._order.was_open(_each_of(call)))

    def _next_use(self, call: Call) -> Use | None:
        uses = self._reading.uses.of(call.key)
        number = self._taken[call.key]
        self._taken[call.key] += 1
        if number < len(uses):
            use = uses[number]
        elif uses and (uses[-1].end is End.UNKNOWN or isinstance(uses[-1].end, Failed)):
            use = uses[-1]
        else:
            return self._unrecorded_use(call)
        is_placed = not float(use.position).is_integer()
        if is_placed or is_step(call.work) or not isinstance(call.work, Sleep | Signal | Child):
            return use
        return use if self._has_seen(call, use) else self._unrecorded_use(call)

    def _has_seen(self, call: Call, use: Use) -> bool:
        """Returns whether a wait or a child without an event has ended. Else the kernel decides."""
        if use.end is End.CANCELLED or isinstance(use.end, Caught):
            return True
        if isinstance(call.work, Sleep):  # of format 1, whose record is only its deadline
            return False
        if isinstance(call.work, Child) and attempt_key(call.key, 1) in self._earlier:
            return True
        cancelled_at = self._earlier.positions.get(keys.CANCEL, self._boundary)
        is_alone = call.key not in self._order.known
        return is_alone and use.position < min(self._order.last, cancelled_at)

    def _unrecorded_use(self, call: Call) -> Use | None:
        """Returns the end of a lone sleep, or of a step that has ended with its `each`."""
        if call.batch is not None and is_step(call.work):
            return self._reading.end_of_each(_each_of(call))
        record = keys.SLEEP + call.key
        if not isinstance(call.work, Sleep) or call.key in self._order.known:
            return None
        position = self._earlier.positions.get(record, self._boundary)
        is_followed = position < self._order.last
        if is_followed and self._journal.deadline(record) <= self._journal.known_until:
            return Use(position, End.RETURNED)
        return None

    def _ending_of(self, call: Call, end: End | Failed | Caught) -> events.Ending:
        match end:
            case End.RETURNED:
                return events.Returned(call.name)
            case End.CANCELLED:
                return events.WasCancelled(call.name)
            case End.INTERRUPTED:
                return events.WasInterrupted(call.name)
            case End.UNKNOWN:
                return events.Unknown(call.name)
            case Failed(record):
                return events.FailedWith(call.name, self._earlier[record])
            case Caught():
                return events.Raised(call.name, end, None)
            case _:
                assert_never(end)

    # When the workflow is quiet

    def take_next(self) -> Delivery | Hold | None:
        self._timers.prepare()
        if self._machine.calls.timers and (lone := self._lone_timers.take_next()) is not None:
            return lone
        while self._interruptions and self._is_due(self._interruptions[0][0]):
            position, _, call = heapq.heappop(self._interruptions)
            if call in self._machine.calls:
                self._interrupt(call, position)
        return None

    def _is_due(self, position: float) -> bool:
        machine = self._machine
        if machine.order.next_position < position:
            return False
        return not waits_for_added_call(machine, position)

    def _interrupt(self, call: Call, position: float) -> None:
        """The order keeps what a failure has cancelled, also after a retry has withdrawn that.

        async with asyncio.TaskGroup() as group:
            group.create_task(run.step("pay", pay))  # has raised once
            group.create_task(run.awaiting("approved", bool))  # was cancelled, and is not now
        """
        journal = self._journal
        if not call.is_interrupted:
            self._offer(call)
        elif isinstance(call.work, Child):
            journal.translated.pop(call, None)
            call.work.cancellable = bool(call.work.cancellable)  # it has run on by default
        else:
            journal.translated[call] = Placed(position, events.WasInterrupted(call.name))
        self._machine.order.notice(call)


def _each_of(call: Call) -> str:
    """Returns the name under which the order has the `each` of a step."""
    return keys.EACH + call.key.rpartition(" ")[0]
