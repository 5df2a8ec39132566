"""The calls that have been waiting since an earlier turn of a cached workflow. [RUN-CACHE-COST]

    await asyncio.gather(*(run.awaiting(name, bool) for name in voters))  # thousands

Unless they are set aside, each signal would make the engine inspect all the other waits.
Test: `test_a_wakeup_does_not_look_at_the_other_waits`.
"""

import asyncio
import heapq
from collections.abc import Callable
from contextvars import Context
from datetime import datetime
from itertools import count, islice
from typing import NamedTuple

from durable_core.contract import Wait
from durable_flow.runtime._engine.lane.lane import Lane
from durable_flow.runtime._engine.suspension.call import Call
from durable_flow.runtime._introspection.tasks import Task

# Groups the steps that wait for their next attempt. No record has this key.
RETRY = "again:"
_SHOWN = 20  # how many waits `summary` lists besides those that the worker needs


class _Deadline(NamedTuple):
    due: datetime
    number: int
    call: Call
    answer: asyncio.Future[None]  # identifies the wait, since one call may wait several times


class Dormant:
    """Holds the waiting calls of a cached pass, so that checks for idleness can skip them.

    A call moves here from `awake` when the workflow is cached, and back when the wait ends. A
    call's *cause* is the key of the record that ends the wait, or another name for a group of
    calls.
    """

    def __init__(self, awake: dict[Call, None], clock: Callable[[], datetime], lane: Lane) -> None:
        self._lane = lane
        self._awake = awake
        self._clock = clock
        self.calls: dict[Call, Wait] = {}
        self.tasks: dict[Task, Context | None] = {}
        self.questions: dict[Call, Wait] = {}  # the waits for a signal or another outside value
        self._causes: dict[Call, str] = {}
        self._by_cause: dict[str, dict[Call, None]] = {}
        self._deadlines: list[_Deadline] = []  # a heap, with the earliest deadline first
        self._numbers = count()
        self._timer: asyncio.TimerHandle | None = None

    def add(self, call: Call, wait: Wait, cause: str) -> None:
        """Makes a waiting call dormant, and takes over the timer for its deadline."""
        del self._awake[call]
        self.calls[call] = wait
        self.tasks[call.task] = self._lane.set_aside(call.task)
        self._causes[call] = cause
        self._by_cause.setdefault(cause, {})[call] = None
        if wait.kind == "value":
            self.questions[call] = wait
        if call.timer is not None:
            call.timer.cancel()
        if wait.due is not None and call.answer is not None:
            deadline = _Deadline(wait.due, next(self._numbers), call, call.answer)
            heapq.heappush(self._deadlines, deadline)

    def restore(self, call: Call) -> None:
        """Moves a dormant call back to `awake`. The call's deadline still ends the wait."""
        if self.calls.pop(call, None) is None:
            return
        self._awake[call] = None
        if (context := self.tasks.pop(call.task)) is not None:
            self._lane.adopt(call.task, context)
        self.questions.pop(call, None)
        cause = self._causes.pop(call)
        del self._by_cause[cause][call]
        if not self._by_cause[cause]:
            del self._by_cause[cause]

    def restore_all(self) -> None:
        """Moves all dormant calls back to `awake`."""
        for call in list(self.calls):
            self.restore(call)

    def waiting_for(self, cause: str) -> list[Call]:
        """Returns the dormant calls that `cause`, usually a record's key, would wake."""
        return list(self._by_cause.get(cause, ()))

    def summary(self) -> tuple[Wait, ...]:
        """Returns a sample of the waits, to stand for all of them in the pass's result.

        It has every wait for a value, the earliest deadline, one retry, and a few others.
        """
        calls = [*self.questions, *islice(self.calls, _SHOWN)]
        calls += islice(self._by_cause.get(RETRY, ()), 1)
        if (first := self._first_deadline()) is not None:
            calls.append(first.call)
        return tuple(self.calls[call] for call in dict.fromkeys(calls))

    # Deadlines

    def _first_deadline(self) -> _Deadline | None:
        while self._deadlines and self._deadlines[0].answer.done():
            heapq.heappop(self._deadlines)
        return self._deadlines[0] if self._deadlines else None

    def take_overdue(self) -> list[Call]:
        """Returns the calls whose deadlines have passed, the earliest first, each only once."""
        overdue: list[Call] = []
        while (first := self._first_deadline()) is not None and first.due <= self._clock():
            overdue.append(heapq.heappop(self._deadlines).call)
        return overdue

    def start_timer(self) -> None:
        """Wakes the overdue calls, and sets a timer to do so again at the next deadline."""
        for call in self.take_overdue():
            call.go_on()
        if (first := self._first_deadline()) is not None:
            left = (first.due - self._clock()).total_seconds()
            self._timer = first.answer.get_loop().call_later(left, self.start_timer)

    def stop_timer(self) -> None:
        """Stops waking calls at their deadlines, because the workflow is no longer claimed."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
