"""The calls that have been waiting since an earlier turn of a cached workflow. [RUN-CACHE-COST]

    await asyncio.gather(*(run.awaiting(name, bool) for name in voters))  # thousands

Each answer would cost a look at all the other waits.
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

RETRY = "again:"  # the cause of a step that waits for its next attempt; no record has this key
_SHOWN = 20  # waits that `summary` has besides those that it needs


class _Deadline(NamedTuple):
    due: datetime
    number: int
    call: Call
    answer: asyncio.Future[None]  # a call may wait several times


class Dormant:
    """Sets calls aside where no check for idleness has to look at them, and finds those to wake.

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
        self.questions: dict[Call, Wait] = {}  # the waits for a value
        self._causes: dict[Call, str] = {}
        self._by_cause: dict[str, dict[Call, None]] = {}
        self._deadlines: list[_Deadline] = []  # a heap
        self._numbers = count()
        self._timer: asyncio.TimerHandle | None = None

    def add(self, call: Call, wait: Wait, cause: str) -> None:
        """Takes over a waiting call, with the timer."""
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
        """Gives a call back, if dormant. The call's deadline still ends the wait."""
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
        """Gives all calls back."""
        for call in list(self.calls):
            self.restore(call)

    def waiting_for(self, cause: str) -> list[Call]:
        """Returns the calls that have a cause."""
        return list(self._by_cause.get(cause, ()))

    def summary(self) -> tuple[Wait, ...]:
        """Returns the waits for values, the earliest deadline, a retry, and some others."""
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
        """Ends the waits whose deadlines pass from now on."""
        for call in self.take_overdue():
            call.go_on()
        if (first := self._first_deadline()) is not None:
            left = (first.due - self._clock()).total_seconds()
            self._timer = first.answer.get_loop().call_later(left, self.start_timer)

    def stop_timer(self) -> None:
        """Lets no deadline end a wait, because the workflow has no claim."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
