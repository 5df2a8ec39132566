"""The names that 0.3 to 0.15 gave to the timers of asyncio.

A timer's *origin* is its kind, its function and its task: `sleep in poll/watch#2#7`. Once its task
makes a call, it is named after that: `timeout before quote#1`.
"""

import asyncio
from collections import Counter
from dataclasses import dataclass
from types import FrameType

from durable_core._interpreter.callers import package_of
from durable_core._kernel.calls import Call, Timer
from durable_core._kernel.loop.branch import Branch
from durable_core._kernel.loop.sites import caller_at
from durable_core._kernel.machine.open_calls import OpenCalls
from durable_core._kernel.machine.timers import timers_around

_KINDS = {"wait_for": "timeout", "_wait": "wait", "sleep": "sleep"}
_LOOPS = ("asyncio", "anyio")


@dataclass(eq=False, slots=True)
class NamedTimer:
    """A timer of one replay, as the earlier engine knew it.

    Attributes:
        kind: "timeout", "scope" for anyio, "wait" for `asyncio.wait`, "sleep", or else "timer".
    """

    call: Call
    work: Timer
    kind: str
    origin: str
    name: str


class TimerNames:
    """Names the timers of one replay."""

    def __init__(self, calls: OpenCalls) -> None:
        self._calls = calls
        self._timers: dict[Call, NamedTimer] = {}
        self._waits: dict[Branch | None, NamedTimer] = {}  # the last `asyncio.wait` of each task
        self._counts: Counter[object] = Counter()

    def pending(self) -> list[NamedTimer]:
        """Returns the timers that have neither fired nor been cancelled, oldest first."""
        self._timers = {call: one for call, one in self._timers.items() if call in self._calls}
        return list(self._timers.values())

    def add(self, call: Call, work: Timer) -> NamedTimer:
        """Names a timer that the running task is setting."""
        inner, outer = _setters(caller_at(1))
        kind = _kind_of(work, inner)
        setter = f"{kind} in {outer or 'a task'}"
        number = self._count((call.branch, setter))
        origin = setter + call.branch.path + (f"#{number}" if number > 1 else "")
        timer = self._timers[call] = NamedTimer(call, work, kind, origin, origin)
        if kind == "wait":
            self._waits[call.branch] = timer
        return timer

    def name_after(self, call: Call) -> list[NamedTimer]:
        """Renames and returns the timers that a task has set since its last call.

        A task sets the timer of an `asyncio.wait` only after it has created the awaited tasks.
        """
        own = map(self._timers.get, reversed(timers_around(call)))
        renamed: list[NamedTimer] = []
        for timer in self._waits.get(call.branch.parent), *own:
            if timer is not None and timer.name == timer.origin and timer.call in self._calls:
                stem = f"{timer.kind} before {call.key}"
                timer.name = f"{stem}#{self._count(stem)}"
                renamed.append(timer)
        return renamed

    def _count(self, what: object) -> int:
        self._counts[what] += 1
        return self._counts[what]


def _kind_of(work: Timer, setter: str) -> str:
    owner: object = getattr(work.handle.callback, "__self__", None)
    if isinstance(owner, asyncio.Timeout):
        return "timeout"
    return "scope" if type(owner).__name__ == "CancelScope" else _KINDS.get(setter, "timer")


def _setters(frame: FrameType | None) -> tuple[str, str]:
    """Returns the innermost function of asyncio on the stack, and that of the application."""
    while frame is not None and package_of(frame) == "durable_core":
        frame = frame.f_back
    inner = frame.f_code.co_name if frame is not None and package_of(frame) in _LOOPS else ""
    while frame is not None and package_of(frame) in (*_LOOPS, "contextlib"):
        frame = frame.f_back
    if frame is None or package_of(frame) == "durable_core":
        return inner, ""
    return inner, frame.f_code.co_name
