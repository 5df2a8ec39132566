"""Gives names to the timers of asyncio, by which a replay finds their deadlines and endings.

    await asyncio.wait_for(run.step("audit", audit), 30)  # a deploy removes this line
    async with asyncio.timeout(3 * 3600):
        await run.awaiting("approved", bool)

If timers were numbered through the run, the approval would get the audit's deadline. So a timer is
named after the first call inside it, or else after the latest ending before it.
"""

import hashlib
from collections import Counter
from collections.abc import Iterable, Iterator
from contextvars import ContextVar
from math import inf

from durable_core._kernel.calls import Call, Patch, Timer, is_question, is_step
from durable_core._kernel.journal import Journal
from durable_core._kernel.machine.open_calls import OpenCalls

_UNNAMED = "durable:timer unnamed "

_around: ContextVar[tuple[Call, ...]] = ContextVar("durable_timers", default=())


def timers_around(call: Call) -> tuple[Call, ...]:
    """Returns the timers that were open in the task of a call, innermost first."""
    return call.context.get(_around, ())


class TimerNames:
    """Names the timers of one replay. `epoch` is the name of the latest call that has ended."""

    def __init__(self, journal: Journal, calls: OpenCalls) -> None:
        self.epoch = ""
        self._journal = journal
        self._calls = calls
        self._counts: Counter[str] = Counter()

    def provisional_name(self) -> str:
        """Returns a name that lasts until the workflow is quiet."""
        return self._numbered(_UNNAMED)

    def enter(self, timer: Call) -> None:
        """Notes that the further calls of the running task are inside a timer."""
        _around.set((timer, *self._open_among(_around.get())))

    def name(self, new: Iterable[Call]) -> Iterator[Call]:
        """Names the timers among and around new calls, and yields each that has got a name."""
        for call in new:
            if not isinstance(call.work, Timer | Patch):
                yield from self._name_around(call)
        for call in new:
            if call.key.startswith(_UNNAMED) and call in self._calls:
                digest = hashlib.sha256(self.epoch.encode()).hexdigest()[:12]
                yield self._rename(call, f"durable:timer {digest} ")

    def _name_around(self, call: Call) -> Iterator[Call]:
        """If a deploy has put other calls first, a timer takes its old name where it had it."""
        stem = f"durable:timer before {call.name} "
        for timer in self._open_among(timers_around(call)):
            assert isinstance(timer.work, Timer)
            timer.work.has_waited |= not (is_step(call.work) or is_question(call.work))
            former = f"{stem}{self._counts[stem] + 1}"
            if timer.key.startswith(_UNNAMED) or self._set_at(former) < self._set_at(timer.name):
                yield self._rename(timer, stem)

    def _set_at(self, name: str) -> float:
        """Returns the position at which a timer has first been recorded."""
        standing = self._journal.standing
        if name in standing.deadlines:
            return standing.deadlines[name][0]
        return standing.endings[name].position if name in standing.endings else inf

    def _rename(self, timer: Call, stem: str) -> Call:
        self._calls.remove(timer)
        timer.key = self._numbered(stem)
        timer.name = self._calls.reserve(timer.key, timer.work)
        self._calls.add(timer)
        return timer

    def _numbered(self, stem: str) -> str:
        self._counts[stem] += 1
        return f"{stem}{self._counts[stem]}"

    def _open_among(self, timers: Iterable[Call]) -> list[Call]:
        return [timer for timer in timers if timer in self._calls]
