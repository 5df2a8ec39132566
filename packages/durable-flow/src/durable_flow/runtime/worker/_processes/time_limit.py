"""In a worker process: `--kill-after`.

A process normally enforces the limit itself: it retires, gives its other steps the grace period,
records the failure, and exits. The process cannot while the step holds the GIL, the event loop or
the write lock of SQLite. So the supervisor always knows the `Deadline`. The supervisor kills the
process then, and tells the others which step was `Overdue`. The process that resumes the workflow
fails the attempt.

A thread that an async step has left behind has the same limit, but no attempt that could fail.
"""

import math
import time
import traceback
from contextlib import AbstractContextManager, nullcontext
from contextvars import ContextVar
from typing import Never

from durable_core.keys import call_of
from durable_flow.runtime._failure_report import name_step
from durable_flow.runtime._functions.sentry import scope_of_turn
from durable_flow.runtime._functions.step_contexts import step_factories
from durable_flow.runtime._introspection.stacks import bare_traceback
from durable_flow.runtime._marks import mark_killed
from durable_flow.runtime.events import PassBegan, StepBegan, StepRecorded, log
from durable_flow.runtime.worker import Worker
from durable_flow.runtime.worker._controls import left_threads_of
from durable_flow.runtime.worker._processes.last_stacks import LastStacks, take_stacks
from durable_flow.runtime.worker._processes.messages import (
    Channel,
    Deadline,
    Overdue,
    Resumed,
    Retire,
)
from durable_flow.runtime.worker._shutdown.hung_threads import hung_at
from durable_flow.runtime.worker._shutdown.running import label_of
from durable_flow.runtime.worker.supervision import Control, RunningStep

_ADVICE = "Give each blocking call a timeout. Until then --kill-after replaces the process"

# Set in the task of a step whose last attempt was killed by `--kill-after`.
_killed: ContextVar[Overdue | None] = ContextVar("durable_killed_step", default=None)


class TimeLimit:
    """Watches the running steps for a step that is `kill_after` seconds late."""

    def __init__(self, worker: Worker[Never], channel: Channel, kill_after: float) -> None:
        self._control = Control(worker)
        self._left_threads = left_threads_of(worker)
        self._left_threads.advice = _ADVICE
        self._last_stacks = LastStacks(lambda: self._control.workflows)
        self._channel = channel
        self._kill_after = kill_after
        self._grace = worker.grace.total_seconds()
        self._grace_ends = math.inf
        self._published: tuple[Deadline, *tuple[Overdue, ...]] = (Deadline(math.inf),)

    @property
    def overdue(self) -> list[RunningStep]:
        """The steps that have reached the limit."""
        now = time.monotonic()
        return [step for step in self._control.steps if self._limit_of(step) <= now]

    @property
    def overdue_threads(self) -> list[RunningStep]:
        """The steps that have ended, and whose threads have reached the limit."""
        now = time.monotonic()
        return [step for step in self._left_threads.steps if self._limit_of(step) <= now]

    def _limit_of(self, step: RunningStep) -> float:
        return hung_at(step) + self._kill_after

    def check(self) -> bool:
        """Retires the worker if a step has reached the limit, and returns whether to exit now."""
        overdue = self.overdue
        if self._grace_ends == math.inf and (late := overdue + self.overdue_threads):
            self._retire(late)
        self.publish()
        is_alone = bool(overdue) and not self._has_neighbours(overdue)
        must_exit = is_alone or time.monotonic() >= self._grace_ends
        if must_exit:
            self._last_stacks.write_now()
        return must_exit

    def _retire(self, overdue: list[RunningStep]) -> None:
        for step in overdue:
            with scope_of_turn(step.workflow):
                log.error(
                    "%s: %s is still running %g s after its %s: this process is killed once "
                    "its other steps have ended, in %g s at the latest",
                    step.workflow,
                    name_step(step.key, label_of(step)),
                    self._kill_after,
                    "timeout" if step.timeout_at <= step.cancelled_at else "cancellation",
                    self._grace,
                )
        self._grace_ends = time.monotonic() + self._grace
        self._control.retire()
        self._channel.send(Retire())

    def _has_neighbours(self, steps: list[RunningStep]) -> bool:
        workflows = {step.workflow for step in steps}
        has_other_steps = len(self._control.steps) > len(steps)
        return has_other_steps or not workflows.issuperset(self._control.workflows)

    def publish(self) -> None:
        """Tells the supervisor when to kill this process, in case the process is stuck by then."""
        messages = self._plan()
        if messages != self._published:
            self._published = messages
            self._channel.send(*messages)
            self._last_stacks.write_at(messages[0].at, messages[1:])

    def _plan(self) -> tuple[Deadline, *tuple[Overdue, ...]]:
        if self._grace_ends < math.inf:
            return Deadline(self._grace_ends), *map(self._as_message, self.overdue)
        limited = [step for step in self._control.steps if self._limit_of(step) < math.inf]
        first = min(map(self._limit_of, limited), default=math.inf)
        first_thread = min(map(self._limit_of, self._left_threads.steps), default=math.inf)
        # With several steps, blame none: whichever one blocks the process makes the others late
        # too.
        if len(limited) != 1 or first_thread < first:
            return (Deadline(min(first, first_thread) + self._grace),)
        grace = self._grace if self._has_neighbours(limited) else 0
        return Deadline(first + grace), self._as_message(limited[0])

    def _as_message(self, step: RunningStep) -> Overdue:
        return Overdue(
            step.workflow, step.key, step.token, step.lapses, self._limit_of(step), label_of(step)
        )


class KilledSteps:
    """Fails the attempts killed in another process, which could not record the failure."""

    def __init__(self, channel: Channel) -> None:
        self._channel = channel
        self._announced: dict[str, list[Overdue]] = {}
        self._to_fail: dict[tuple[str, int, str], Overdue] = {}  # by workflow, token and step name

    def add(self, step: Overdue) -> None:
        """Notes a step that the supervisor has announced."""
        self._announced.setdefault(step.workflow, []).append(step)

    def discard(self, workflow: str) -> None:
        """Notes that another process has resumed a workflow."""
        self._announced.pop(workflow, None)

    def begin_pass(self, began: PassBegan) -> None:
        """Decides which steps of a pass fail instead of running."""
        steps = self._announced.pop(began.workflow, [])
        for step in steps:
            # Without a new lease expiry, the killed pass has ended its turn itself.
            if began.lapses > step.lapses:
                self._to_fail[began.workflow, began.token, step.key] = step
        if steps:
            self._channel.send(Resumed(began.workflow))

    def note_record(self, recorded: StepRecorded) -> None:
        """Lets a killed step run again once something is recorded for it.

        A step with `count_lost` records its killed attempt as failed by itself, so its next attempt
        must not fail too.
        """
        self._to_fail.pop((recorded.workflow, recorded.token, call_of(recorded.key)), None)

    def begin_step(self, began: StepBegan) -> None:
        """Prepares `fail_killed_step`, in the task of the step."""
        killed = self._to_fail.pop((began.workflow, began.token, began.key), None)
        _killed.set(killed)
        # Raise inside the application's step contexts, so that the error is logged with what they
        # bind, such as the user.
        if killed is not None:
            others = [one for one in step_factories.get() if one is not fail_killed_step]
            step_factories.set((*others, fail_killed_step))


def fail_killed_step() -> AbstractContextManager[None]:
    """A step context that raises in place of a step function whose attempt was killed."""
    if (step := _killed.get()) is not None:
        raise _error_of(step)
    return nullcontext()


def _error_of(step: Overdue) -> TimeoutError:
    error = TimeoutError(
        f"step {step.key!r} of workflow {step.workflow!r} took longer than its timeout, and "
        "--kill-after has killed its process"
    )
    mark_killed(error)  # so that the failure is recorded without a duration
    stacks = take_stacks(step)
    if len(stacks) == 1:
        return error.with_traceback(bare_traceback(stacks[0]))
    for stack in stacks:  # nothing tells which stack is this step's, so add them all
        lines = "".join(traceback.format_tb(bare_traceback(stack))).rstrip()
        error.add_note(f"One of the steps in that process was at:\n{lines}")
    return error
