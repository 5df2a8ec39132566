"""Lets a fault strike inside an attempt, at a call of a wrapped fake.

A call may come from a thread, or be a plain one in the event loop. So it only raises, and the
`Injector` kills the worker or cancels the workflow once the step has left its transaction.
"""

import asyncio
from asyncio.tasks import sleep
from collections import Counter
from contextvars import ContextVar
from typing import NamedTuple, Never, cast

from durable_flow.testing._simulation.faults import CANCEL_IN_OUTAGE, NO_FAULT, Fault, Point
from durable_flow.testing._simulation.services import Call
from durable_flow.testing._simulation.trial import Attempts
from durable_flow.testing._simulation.workers import Link

# After this many simulated errors in one attempt, calls get through. The clock stands still in a
# step, so an outage would never end for one that retries by itself.
_MOST_REFUSALS = 100

current_attempt: ContextVar[Attempt | None] = ContextVar("current_attempt", default=None)


class WorkerDied(BaseException):
    """Unwinds a step: `except Exception` does not see it, and each `with` block rolls back."""


class Commit(NamedTuple):
    """The commit of an ORM step whose function has returned."""

    connection: object
    result: object

    def is_pending(self) -> bool:
        """Returns whether the commit has yet to happen, as in SQLAlchemy's `before_commit`.

        Django has no such hook.
        """
        in_transaction = getattr(self.connection, "in_transaction", None)
        is_open = callable(in_transaction) and bool(in_transaction())
        return is_open and getattr(self.connection, "is_active", False)


class Attempt:
    """One attempt of a step.

    Attributes:
        owed: The crash or the cancel that is to follow the attempt.
        raised: What calls have raised by a fault.
        is_stopped: Whether its task has been cancelled at a call.
        is_over: Whether its function has ended. A task that it has left may still make calls.
        cut_off_after: The commit of an ORM step, once a fault has struck a hook after it.
    """

    def __init__(self, link: Link, attempts: Attempts) -> None:
        self.owed = NO_FAULT
        self.raised: list[BaseException] = []
        self.is_stopped = False
        self.is_over = False
        self.cut_off_after: Commit | None = None
        # An attempt always runs in a task.
        self.task = cast("asyncio.Task[object]", asyncio.current_task())
        self._link = link
        self._trial = link.trial
        self._attempts = attempts
        self._step = attempts.step
        self._calls = Counter[str]()
        self._commit: Commit | None = None

    @property
    def is_interrupted(self) -> bool:
        """Whether a crash or a cancellation has hit a call, which would end a real step."""
        return self.is_stopped or Fault.CRASH in self.owed

    def before_call(self, call: Call) -> Fault:
        """Injects the faults that stop a request. Returns the fault to pass to `after_call`."""
        if len(self.raised) >= _MOST_REFUSALS:
            return NO_FAULT
        # The worker is already dead, so a later call, as in a `finally`, must not get through.
        if Fault.CRASH in self.owed or self._link.is_cut:
            self._raise(WorkerDied())
        if self.is_over:
            return NO_FAULT
        self._calls[call.name] += 1
        if self._reach(Point.BEFORE_CALL, call):
            self._die()
        can_stop = call.is_async and self._step.can_be_stopped
        fault = self._reach(Point.STOPPABLE_CALL if can_stop else Point.CALL, call)
        if fault in (Fault.OUTAGE, CANCEL_IN_OUTAGE):
            self._trial.begin_outage(call.service)
        if self._trial.is_down(call.service):
            self._trial.note(f"{call} cannot connect", is_fault=True)
            self._raise(call.service.error("simulated outage"))
        self._trial.note(f"{self._step.subject} calls {call}")
        return fault

    def after_call(self, call: Call, fault: Fault) -> None:
        """Injects the faults that follow a call's effect: a crash, an outage or a lost reply."""
        if len(self.raised) >= _MOST_REFUSALS:
            return
        if Fault.CRASH in fault | self.owed:
            self._die()
        if Fault.OUTAGE in fault:
            self._trial.begin_outage(call.service)
        if Fault.LOST_REPLY in fault:
            self._trial.note(f"{call} loses its reply", is_fault=True)
            self._raise(call.service.error("simulated loss of the reply"))

    async def stop(self) -> None:
        """Cancels the step's task while it awaits a reply, as the engine would."""
        if asyncio.get_running_loop() is self.task.get_loop():
            self.is_stopped = True
            self.task.cancel()
            await sleep(0)

    def before_commit(self, connection: object, result: object) -> None:
        """Runs before an ORM step commits. A step that has swallowed a crash must not commit."""
        if Fault.CRASH in self.owed:
            self._die()
        self._commit = Commit(connection, result)

    def _reach(self, point: Point, call: Call) -> Fault:
        step = self._step
        name = call.name or "fake"
        before = "before " if point is Point.BEFORE_CALL else ""
        key = f"{step.key} > {before}{name} {self._calls[call.name]}"
        self._attempts.calls[key] += 1
        fault = self._trial.reach(step.workflow, key, f"{point.value} {name}", step, point, call)
        if fault:
            _, place = self._trial.struck[-1]
            self._attempts.struck.append(place)
            self.owed |= fault & Fault.CANCEL
        return fault

    def _die(self) -> Never:
        self.owed |= Fault.CRASH
        self._raise(WorkerDied())

    def _raise(self, error: BaseException) -> Never:
        self.raised.append(error)
        if self._commit is not None and self._commit.is_pending():
            self._commit = None  # the error rolls the pending commit back
        self.cut_off_after = self._commit
        raise error from None
