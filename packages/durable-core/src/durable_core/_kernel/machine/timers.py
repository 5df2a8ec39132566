"""Gives names to the timers of asyncio, by which a replay finds their deadlines and endings.

    await asyncio.wait_for(run.step("audit", audit), 30)  # a deploy removes this line
    async with asyncio.timeout(3 * 3600):
        await run.awaiting("approved", bool)

If timers were numbered through the run, the approval would get the audit's deadline. So a timer is
named after the first call inside it, or else after the latest ending before it.

A deploy may remove that first call, or put another timeout around it. So a timer that has no record
takes the name of one with the same delay, which a suspension has found around the same call.
"""

import hashlib
from collections.abc import Iterable, Iterator, Sequence
from contextvars import ContextVar
from datetime import timedelta
from itertools import count
from math import inf

from durable_core._kernel.calls import Call, Patch, Timer, is_question, is_step
from durable_core._kernel.journal import Journal
from durable_core._kernel.loop.branch import Branch
from durable_core._kernel.machine.open_calls import OpenCalls

_UNNAMED = "durable:timer unnamed "
_SAME_DELAY = timedelta(milliseconds=1)  # `timeout` computes it from two floats

_around: ContextVar[tuple[Call, ...]] = ContextVar("durable_timers", default=())


def timers_around(call: Call) -> tuple[Call, ...]:
    """Returns the timers that were open in the task of a call, innermost first."""
    return call.context.get(_around, ())


class TimerNames:
    """Names the timers of one replay.

    Attributes:
        epoch: The name of the latest call that has ended.
        count: How many timers the workflow has set.
    """

    def __init__(self, journal: Journal, calls: OpenCalls) -> None:
        self.epoch = ""
        self.count = 0
        self._journal = journal
        self._calls = calls
        # by task: the timer of the `asyncio.wait` for it, which is set after the task is created
        self._waits: dict[Branch, Call] = {}
        self._last_numbers: dict[str, int] = {}

    def provisional_name(self) -> str:
        """Returns a name that lasts until the workflow is quiet."""
        self.count += 1
        return f"{_UNNAMED}{self.count}"

    def enter(self, timer: Call) -> None:
        """Notes that the further calls of the running task are inside a timer."""
        _around.set((timer, *self._open_among(_around.get())))

    def name(self, new: Sequence[Call]) -> Iterator[Call]:
        """Names the timers among and around new calls, and yields each that has got a name."""
        waits = {call.branch: call for call in new if _setter_of(call) == "_wait"}
        for call in new:
            if isinstance(call.work, Timer | Patch):
                continue
            timers = [*timers_around(call)]
            if call.branch.parent in waits:
                self._waits.setdefault(call.branch, waits[call.branch.parent])
            if (wait := self._waits.get(call.branch)) is not None and wait not in timers:
                timers.append(wait)
            yield from self._name_around(call, self._open_among(timers))
        for call in new:
            if call.key.startswith(_UNNAMED) and call in self._calls:
                digest = hashlib.sha256(self.epoch.encode()).hexdigest()[:12]
                kind = "sleep " if _setter_of(call) == "sleep" else ""
                yield self._rename(call, self._next_name(f"durable:timer {kind}{digest} "))

    def _name_around(self, call: Call, timers: list[Call]) -> Iterator[Call]:
        """If a deploy has put other calls first, a timer takes its old name where it had it."""
        for timer in timers:
            assert isinstance(timer.work, Timer)
            timer.work.has_waited |= not (is_step(call.work) or is_question(call.work))
            is_new = self._set_at(timer.name) == inf
            if is_new and (name := self._recorded_around(call, timer.work.delay)) is not None:
                yield self._rename(timer, name)
        for timer in timers:
            former = self._next_name(f"durable:timer before {call.name} ")
            if timer.key.startswith(_UNNAMED) or self._set_at(former) < self._set_at(timer.name):
                yield self._rename(timer, former)

    def _recorded_around(self, call: Call, delay: timedelta) -> str | None:
        for name, recorded in self._journal.standing.timeouts.get(call.name, {}).items():
            if name not in self._calls.made and abs(recorded - delay) < _SAME_DELAY:
                return name
        return None

    def _set_at(self, name: str) -> float:
        """Returns the position at which a timer has first been recorded."""
        standing = self._journal.standing
        if name in standing.deadlines:
            return standing.deadlines[name][0]
        return standing.endings[name].position if name in standing.endings else inf

    def _rename(self, timer: Call, name: str) -> Call:
        self._calls.remove(timer)
        timer.key = name
        timer.name = self._calls.reserve(name, timer.work)
        self._calls.add(timer)
        return timer

    def _next_name(self, stem: str) -> str:
        numbers = count(self._last_numbers.get(stem, 1))
        number = next(one for one in numbers if f"{stem}{one}" not in self._calls.made)
        self._last_numbers[stem] = number
        return f"{stem}{number}"

    def _open_among(self, timers: Iterable[Call]) -> list[Call]:
        return [timer for timer in timers if timer in self._calls]


def _setter_of(call: Call) -> str:
    """Tells the timers of `asyncio.wait` and of `asyncio.sleep` from the others.

    Their callbacks would not: in Python 3.11, and only there, `wait_for` has that of `wait`.
    """
    return call.work.handle.setter if isinstance(call.work, Timer) else ""
