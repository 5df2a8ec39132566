"""Delays plain steps while other threads keep the event loop from the GIL.

    def render(page: int) -> None: ...  # a second of pure Python, for 50 workflows at once

The GIL goes to any waiting thread, and the event loop needs the GIL again after each system call.
Among 50 such threads the loop would renew no lease in time. More threads would not finish sooner
either. Steps that mostly wait add little to that delay, and so may follow each other beside a few
that compute. See `test_cpu_bursts.py`.

[RUN-WORK-PACED] A worker starts no thread in the event loop. While threads using the CPU delay the
    loop, plain steps beyond the first few wait to begin, and the wait does not count towards
    `timeout`. The waiting steps begin in order, at least one every few seconds.
"""

import asyncio
import threading
import time
from collections import deque
from contextvars import Context, ContextVar
from typing import NamedTuple, Self

_ALWAYS = 4  # how many steps may always run, however late the event loop is
# A probe is a timer that measures how late the event loop is. A light step uses little CPU time.
# This many steps begin after a probe without a delay, or after a light step.
_PORTION = 4
# How many steps may run after a light step and a probe without a delay. Quick steps that begin
# together also share their writes. If all of them use the CPU, the delay is about `_OVERCROWDED`.
_AFTER_LIGHT_STEP = 16
_SAMPLES = 8  # how many probes are considered, since a single one may be on time by chance
# The following durations are in seconds.
_PROBE = 0.001
_NOTICEABLE = 0.004  # just below the 0.005 after which a thread gives up the GIL
_CROWDED = 0.05
_OVERCROWDED = 0.3  # at this delay, not even the end of a light step lets others begin
_LIGHT = 0.05  # the most CPU time of a light step
_LEAST_PATIENCE = 2.0
# When crowded, one more step begins after this many times the worst delay.
_PATIENCE_PER_DELAY = 20


class _Clocks(NamedTuple):
    wall: float
    own_cpu: float
    all_cpu: float

    @classmethod
    def read(cls) -> Self:
        return cls(time.perf_counter(), time.thread_time(), time.process_time())

    def delay_since(self, earlier: Self) -> float:
        """Returns the seconds since `earlier`, if other threads were using the CPU, and else 0."""
        own_cpu = self.own_cpu - earlier.own_cpu
        other_cpu = self.all_cpu - earlier.all_cpu - own_cpu
        return self.wall - earlier.wall if other_cpu > max(2 * own_cpu, _PROBE) else 0.0


class Pacer:
    """Decides when the non-async steps of one worker may begin. Any object can identify a step."""

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._thread = threading.get_ident()
        self._running: set[object] = set()
        self._waiting: dict[object, asyncio.Future[None]] = {}  # in the order of arrival
        self._delays: deque[float] = deque(maxlen=_SAMPLES)
        self._probe: asyncio.TimerHandle | None = None
        self._last_admission = 0.0
        self._has_light_step_ended = False  # since the last probe

    async def admit(self, step: object) -> bool:
        """Returns when the step may begin, and whether it had to wait. `leave` has to follow."""
        if threading.get_ident() != self._thread:
            # This is another thread's event loop, as when a step runs a pass of its own with
            # `resume`.
            return False
        if len(self._running) < _ALWAYS and not self._waiting:
            self._running.add(step)
            self._last_admission = time.perf_counter()
            # An earlier light step says nothing about a burst of steps that begins now.
            self._has_light_step_ended = False
            return False
        admission = self._waiting[step] = self._loop.create_future()
        self._start_probe()
        await admission
        return True

    def leave(self, step: object) -> None:
        """Notes that a step has ended, or no longer waits."""
        if step not in self._running and step not in self._waiting:
            return
        self._running.discard(step)
        self._waiting.pop(step, None)
        self._admit_next(_ALWAYS - len(self._running))

    def note_cpu_time(self, seconds: float) -> None:
        """Notes the CPU time of a step function that has just ended. Its thread calls this."""
        if seconds < _LIGHT:
            self._has_light_step_ended = True

    def _admit_next(self, count: int) -> None:
        for _ in range(min(count, len(self._waiting))):
            step = next(iter(self._waiting))
            admission = self._waiting.pop(step)
            if not admission.cancelled():
                admission.set_result(None)
            self._running.add(step)
            self._last_admission = time.perf_counter()

    def _start_probe(self) -> None:
        """Measures how late a timer fires."""
        if self._probe is None and self._waiting:
            began = _Clocks.read()
            self._probe = self._loop.call_later(_PROBE, self._end_probe, began, context=Context())

    def _end_probe(self, began: _Clocks) -> None:
        self._probe = None
        now = _Clocks.read()
        self._delays.append(now.delay_since(began))
        self._admit_next(self._count_admissible(now.wall - self._last_admission))
        self._start_probe()

    def _count_admissible(self, since_last: float) -> int:
        worst = max(self._delays)
        has_light_step_ended, self._has_light_step_ended = self._has_light_step_ended, False
        if has_light_step_ended and worst < _NOTICEABLE:
            return max(_PORTION, _AFTER_LIGHT_STEP - len(self._running))
        if worst < (_OVERCROWDED if has_light_step_ended else _NOTICEABLE):
            return _PORTION
        if worst < _CROWDED:
            return 1
        patience = max(_LEAST_PATIENCE, _PATIENCE_PER_DELAY * worst)
        return 1 if since_last >= patience else 0


pacer: ContextVar[Pacer | None] = ContextVar("durable_pacer", default=None)
