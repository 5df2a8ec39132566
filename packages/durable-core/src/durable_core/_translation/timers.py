"""Fires the timers of asyncio that have fired, and restores the deadlines of the others."""

import re
from collections import deque
from datetime import timedelta

from durable_core import keys
from durable_core._kernel.calls import Call, Timer
from durable_core._kernel.journal import Placed, Trace
from durable_core._kernel.machine.machine import Machine
from durable_core._kernel.machine.order import Delivery, Hold
from durable_core._kernel.machine.timers import timers_around
from durable_core._translation.added import waits_for_added_call
from durable_core._translation.order import PlacedEntry, PlacedOrder
from durable_core._translation.timer_names import NamedTimer, TimerNames
from durable_core.history._engine_events import Returned
from durable_core.history._engine_mark import Untranslatable

_FUNCTIONS = re.compile(r"(?<= in )[^/#]*|(?<=/)[^/#]*")  # in an origin
_SLACK = 0.9  # of a delay, since a timer does not go by the store's clock
_MOST_CUT_SHORT = 10_000  # sleeps in a row: a loop may wait for a call that a deploy has removed


class LoneTimers:
    """Ends the timers that have fired with no call beside them, and so have no record.

        await asyncio.sleep(60)
        await run.step("charge", charge)  # recorded a minute after the previous step

    The earlier engine slept again in each replay. The kernel would raise `Cancelled` at such a
    sleep, and the cleanup would not see the charge.
    """

    def __init__(self, machine: Machine, boundary: int) -> None:
        self._machine = machine
        self._boundary = boundary
        self._gap: Trace | None = None
        self._slept = timedelta(0)  # before that gap
        self._count = 0

    def take_next(self) -> Delivery | Hold | None:
        """Returns the end of the only open call, if that is such a timer."""
        machine = self._machine
        journal = machine.journal
        call = machine.calls.only
        if call is None or not isinstance(call.work, Timer) or journal.ending_of(call) is not None:
            return None
        gap = machine.deploys.gap(self._boundary)
        if gap is None:
            return None
        if gap.record not in journal.written:
            return Hold(gap)
        if gap != self._gap:
            self._gap, self._slept, self._count = gap, timedelta(0), 0
        is_cancelled = keys.CANCEL in journal.records and self._count < _MOST_CUT_SHORT
        if not is_cancelled and (self._slept + call.work.delay) * _SLACK > self._time_before(gap):
            return None  # a deploy has added it, and has removed that call
        self._slept += call.work.delay
        self._count += 1
        return Delivery(call, Returned(call.name))

    def _time_before(self, gap: Trace) -> timedelta:
        """Returns how long the earlier engine took to get from its previous record to a gap."""
        journal = self._machine.journal
        earlier = (one for one in journal.traces if one.position < gap.position)
        own = [one.record for one in earlier if not journal.is_supplied(one.record)]
        previous = own[-1] if own else next(iter(journal.written))
        return journal.written[gap.record].at - journal.written[previous].at


class OrderedTimers:
    """Finds the timers that the order names among those of one replay."""

    def __init__(self, machine: Machine, order: PlacedOrder, boundary: int) -> None:
        self._machine = machine
        self._journal = machine.journal
        self._boundary = boundary
        self._deadlines = order.stored.deadlines
        self._names = TimerNames(machine.calls)
        self._events = deque(order.outside)
        self._fired = {
            one.entry.event.key: one for one in order.outside if one.entry.event.kind == "fired"
        }
        self._renamed: list[NamedTimer] = []  # since the workflow was last quiet

    def note_call(self, call: Call) -> None:
        """Notes a timer, or a call after which timers are named."""
        if isinstance(call.work, Timer):
            self._renamed.append(self._names.add(call, call.work))
        elif not call.key.startswith(keys.PATCH):
            self._renamed += self._names.name_after(call)

    def prepare(self) -> None:
        """Gives the timers their endings and deadlines. By now they have the kernel's names."""
        for timer in self._renamed:
            if timer.call in self._machine.calls:
                self._restore(timer)
        self._renamed.clear()
        while self._events and self._settle(self._events[0]):
            self._events.popleft()

    def _restore(self, timer: NamedTimer) -> None:
        if (fired := self._fired.get(timer.name)) is not None:
            self._fire(timer, fired)
        elif timer.name in self._deadlines and not self._journal.was_withdrawn(timer.call):
            deadline = self._boundary - 1, self._deadlines[timer.name]
            self._journal.standing.deadlines.setdefault(timer.call.name, deadline)

    def _fire(self, timer: NamedTimer, event: PlacedEntry) -> None:
        self._fired.pop(event.entry.event.key, None)
        if not self._journal.was_withdrawn(timer.call):
            self._journal.translated[timer.call] = Placed(event.position, Returned(timer.call.name))
            self._machine.order.notice(timer.call)

    def _settle(self, event: PlacedEntry) -> bool:
        """Looks for the timer of an event that no name fits. Returns false if it is too early."""
        machine = self._machine
        kind, key = event.entry.event
        is_found = kind == "fired" and key not in self._fired
        if is_found or event.position < machine.deploys.reached:
            return True
        if machine.order.next_position < event.position or not machine.calls.timers:
            return False
        if waits_for_added_call(machine, event.position):
            return False
        idle = [one for one in self._names.pending() if self._journal.ending_of(one.call) is None]
        if kind == "fired":
            timer = self._renamed_by_deploy(event, idle)
        else:
            timer = self._cause_of(event, idle)
        if timer is not None:
            self._fire(timer, event)
        return timer is not None

    def _has_gone_on(self) -> bool:
        """Returns whether anything recorded lies ahead, and so may depend on a timer."""
        machine = self._machine
        has_ending = machine.order.next_position < self._boundary
        return has_ending or machine.deploys.gap(self._boundary) is not None

    def _renamed_by_deploy(self, event: PlacedEntry, idle: list[NamedTimer]) -> NamedTimer | None:
        """A deploy may have renamed the call or a function, or moved the timer into a task."""
        name = event.entry.event.key
        origin = event.entry.origin or name
        kind = name.partition(" ")[0]
        alike = [one for one in idle if one.kind == kind and one.name not in self._deadlines]
        if same := [one for one in alike if one.origin == origin]:
            return same[0]
        if kind == "timer" or not self._has_gone_on():  # a library need not set its timers again
            return None
        if event.entry.origin is not None:
            call = name.partition(" before ")[2].rpartition("#")[0]
            alike = [one for one in alike if call in self._machine.calls.made]
        else:
            alike = [one for one in alike if one.name == one.origin]
        shaped = [one for one in alike if _shape_of(one.origin) == _shape_of(origin)]
        return self._only(shaped or alike, f"the timer {name!r}, which has fired")

    def _cause_of(self, event: PlacedEntry, idle: list[NamedTimer]) -> NamedTimer | None:
        """0.2 recorded the call that a timer began or interrupted, and not the timer."""
        kind, key = event.entry.event
        call = self._machine.calls.get(key)
        if kind == "began":
            if key in self._machine.calls.made or not idle:
                return None
            wakers = [one for one in idle if one.kind in ("sleep", "wait")]
            return min(wakers or idle, key=lambda one: one.work.handle.when())
        if call is None or call.is_interrupted:
            return None
        around = [one for one in idle if one.call in timers_around(call) and one.kind == "timeout"]
        index = event.entry.timer
        if index is not None and index < len(around):
            return around[index]
        return min(idle, key=lambda one: one.work.handle.when(), default=None)

    def _only(self, timers: list[NamedTimer], what: str) -> NamedTimer | None:
        if len(timers) > 1:
            names = " and ".join(repr(one.name) for one in timers[:3])
            raise Untranslatable(
                self._journal.workflow,
                f"its history has {what}, and this code has {names} there",
                "Give the functions that set those timers their earlier names and tasks, until "
                "such workflows have ended",
            )
        return next(iter(timers), None)


def _shape_of(origin: str) -> str:
    """Returns an origin without the names of its functions."""
    return _FUNCTIONS.sub("", origin)
