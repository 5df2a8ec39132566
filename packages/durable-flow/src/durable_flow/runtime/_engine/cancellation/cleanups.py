"""Finds the *protected* steps: those in a cleanup, which run despite a cancellation.

    try:
        await run.step("train", train)  # the workflow is cancelled meanwhile
    finally:
        await run.step("give back", give_back)

A protected step runs before the engine records which call raises `Cancelled`. So a replay finds the
step's result like any earlier result, and the history is the same as after a later cancellation.
Tests: `test_cancel_cleanup.py`.

[RUN-CANCEL-CLEANUP] A step called in `finally`, in `except` or in `__exit__`, or in a task created
    there, is *protected*: the step runs in spite of a cancellation, with all retries. So does
    `run.now`. The next unprotected call raises `Cancelled`. Without such a call the workflow ends
    as if not cancelled. If the workflow then fails, a second `cancel` ends the workflow, unless
    reviving can cure the failure of a protected step. Not protected are a step with
    `cancellable=True`, a step stopped by `give_up`, the step at which the workflow had failed
    permanently (unless the deadline cancels the workflow), the steps after the first 1,000, and the
    steps of an iteration that begins with the cancellation. While a protected step waits for a
    retry, no call that the cancellation has stopped raises `Cancelled`, because the call's branch
    might then cancel the step's task. If the step then uses up all retries, the other branches
    still clean up, and reviving runs the step again. An `except` around a saga protects no step
    inside the saga.

Example of RUN-CANCEL-CLEANUP: in the code above, "give back" is protected, so it runs. A step after
the `finally` block would raise `Cancelled`. Without one, the workflow finishes.

[RUN-CANCEL-YIELD] When a `with` ends without an exception and resumes the generator of a
    `@contextmanager`, also through an `ExitStack`, only the generator's own `except` and `finally`
    are cleanups: the code after a bare `yield` may commit. If `Cancelled` is raised in that code,
    the worker warns once with the line, and advises `finally`.
[RUN-CANCEL-FRAMEWORK] No block in a package passed to `register_framework` is a cleanup, nor is the
    normal end of a `with` whose `__exit__` is in the package. No shield keeps `Cancelled` from a
    task that the package has created. The application's own blocks and shields count, around the
    package's code and in functions called by the package.
"""

import asyncio
from collections.abc import Callable, Iterable, Iterator
from functools import cached_property
from itertools import takewhile
from types import FrameType
from typing import Never
from weakref import WeakKeyDictionary

from durable_core import keys
from durable_core.contract import Wait
from durable_core.engines.failures import leaves, step_of
from durable_core.errors import StepFailed
from durable_flow.runtime import history
from durable_flow.runtime._engine.branches import branch
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime._engine.suspension import Calls, is_gate
from durable_flow.runtime._functions.scope import scope
from durable_flow.runtime._introspection.cleanup_blocks import (
    Cleanup,
    cleanup_in,
    first_line_of,
    frames_from,
    has_left_cleanup,
    line_at,
    running_frames,
    waiting_frames,
)
from durable_flow.runtime._introspection.tasks import Task, tasks_awaited_by
from durable_flow.runtime.history._cancellation import GIVE_UP, given_up
from durable_flow.runtime.history._deadlines import is_cancelled_by_deadline
from durable_flow.runtime.history._revivals import PUT_OFF

# The most steps that cleanups protect from a cancellation. `Cleanups.judge` says why.
_MOST_STEPS = 1_000


class Cleanups:
    """Tracks which calls of one pass are in a cleanup: `except`, `finally` or `__exit__`.

    It inspects no frames until `begin`, which is called when the pass notices a cancellation.

    Attributes:
        protected: The protected steps by key, except steps that ended before the cancellation.
        protectable: The keys of the steps that a cleanup would protect.
        shielded: The steps and children in a shield whose failure a retry may cure.
        admitted: The calls in a shield that have been allowed to run despite the cancellation.
        has_unknown_task: A step's task is older than `begin`, and may belong to a cleanup.
    """

    def __init__(self, calls: Calls, records: Records) -> None:
        self._calls = calls
        self._records = records
        self.protected: dict[str, Cleanup] = {}
        self.protectable: set[str] = set()
        self.shielded: set[str] = set()
        self.admitted: set[str] = set()
        self._thread: FrameType | None = None
        self.has_unknown_task: bool = False
        self._judged: set[str] = set()
        # The steps of cleanups that had failed before the workflow was cancelled.
        self._failed_earlier: set[str] = set()
        self._given_up: set[str] = set()
        # How many entries of `records.refreshed` have been searched for a `give_up` request.
        self._searched = 0
        self._steps_left = 0
        self._before_request: set[str] = set()  # the keys of the records older than `cancel:`
        # The cleanups of the tasks that are being created. An eager task starts to run before
        # `create_task` can add it to `_created_in`.
        self._starting: list[Cleanup | None] = []
        # The cleanup that all items of a `run.each` share: see `around_call`.
        self._of_each: dict[str, Cleanup | None] = {}

    @cached_property
    def _created_in(self) -> WeakKeyDictionary[Task, Cleanup | None]:
        return WeakKeyDictionary()

    def begin(self, *, protects: bool) -> None:
        """Begins to protect steps, because the pass has found the cancellation."""
        records = self._records
        self._before_request = set(takewhile(keys.CANCEL.__ne__, records))
        self.read_given_up()
        # Otherwise a loop of `Again` whose steps are all in `finally` could never be cancelled.
        # Test: `test_protection_ends_at_again`.
        is_from_earlier_iteration = keys.LIFE in records and keys.LIFE not in self._before_request
        if protects and not is_from_earlier_iteration:
            self._steps_left = _MOST_STEPS

    @property
    def has_steps_left(self) -> bool:
        """Whether a cleanup would protect a further step."""
        return self._steps_left > 0

    def forget(self) -> None:
        """Drops the reference to the thread's frame when the pass is over."""
        self._thread = None

    def follow_thread(self, frame: FrameType | None) -> None:
        """Sets the frame in which the thread of a `def` workflow waits for its call."""
        self._thread = frame

    # Where a call is made

    def adopt(self, tasks: Iterable[Task]) -> None:
        """Counts each task created before `begin` as part of the cleanup that awaits it, if any.

            finally:
                await asyncio.gather(look_and_refund(run))  # its read loads the cancellation

        Test: `test_twin_a_cleanup_runs_to_its_end_after_a_read`.
        """
        for task in tasks:
            in_thread = frames_from(self._thread) if task is self._calls.main_task else []
            if (cleanup := cleanup_in([*waiting_frames(task), *in_thread])) is not None:
                self._created_in.update(dict.fromkeys(tasks_awaited_by(task) - {task}, cleanup))

    def create_task(self, create: Callable[[], Task]) -> Task:
        """Creates a task for the calling branch, and notes the cleanup that the branch is in.

            finally:
                await asyncio.gather(run.step("give back", give_back))

        The frames of the new task show no `finally`, so the task's step would not be protected.
        Test: `test_runs_after_a_cancellation_during_the_last_step`.
        """
        cleanup = self._around_caller()
        self._starting.append(cleanup)
        try:
            task = create()
        finally:
            self._starting.pop()
        self._created_in[task] = cleanup
        return task

    def declare(self, task: Task, line: str | None) -> None:
        """Treats a task as part of a cleanup at `line`, or of none, wherever it was created."""
        no_blocks: frozenset[Never] = frozenset()
        cleanup = Cleanup(line, no_blocks, no_blocks, False, line) if line else None
        self._created_in[task] = cleanup

    def around_call(self, key: str) -> Cleanup | None:
        """Returns the cleanup in which the running task makes a call, if any.

            finally:
                await run.each("give back", give_back, range(1000), retry=RETRY)  # some fail once

        An item that waits for a retry creates the task of a later item. It does so inside the
        engine, where `create_task` cannot see the `finally`. So all items share the cleanup of the
        first item.
        Test: `test_items_of_an_each_that_begin_during_a_backoff_are_protected`.
        """
        if (each := self._calls.each_of.get(key)) is None:
            return self._around_caller()
        if each.ordered_as not in self._of_each:
            self._of_each[each.ordered_as] = self._around_caller()
        return self._of_each[each.ordered_as]

    def around_task(self, task: Task) -> Cleanup | None:
        """Returns the cleanup in which a task waits, if any."""
        return cleanup_in(waiting_frames(task)) or self._created_in.get(task)

    def is_created_in_cleanup(self, task: Task) -> bool:
        """Returns whether the task, or one of its ancestors, was created inside a cleanup."""
        return self._created_in.get(task) is not None

    def _around_caller(self) -> Cleanup | None:
        if (cleanup := cleanup_in(self.frames_of_caller())) is not None:
            return cleanup
        task = asyncio.current_task()
        if not self._starting and task is not None and task is not self._calls.main_task:
            self.has_unknown_task |= task not in self._created_in
        return self._around_creation(task)

    def _around_creation(self, running: Task | None) -> Cleanup | None:
        if self._starting:
            return self._starting[-1]
        return None if running is None else self._created_in.get(running)

    def frames_of_caller(self) -> list[FrameType]:
        """Returns the application's frames that make the current call, the innermost first."""
        task = asyncio.current_task()
        frames = running_frames(task)
        if task is self._calls.main_task:
            frames += frames_from(self._thread)
        return frames

    def line_of_call(self, creator: Task | None) -> str:
        """Returns the source line of the current call.

        If the call is a task by itself, with no application code around it, this returns the line
        at which `creator` waits.
        """
        frames = self.frames_of_caller()
        frames += [] if creator is None else waiting_frames(creator)
        return first_line_of([*frames, *frames_from(self._thread)])

    def line_to_report(self) -> str:
        """Returns the source line of the current call, or else the line that created its task."""
        place = branch.get(None)
        created_at = "" if place is None or place.site is None else line_at(place.site)
        line = self.line_of_call(None) or created_at
        return line or self.line_of_call(self._calls.main_task) or "the workflow function"

    # Which steps are protected

    def protect_if_in_cleanup(self, key: str, *, is_protectable: bool) -> None:
        """Decides whether a new call is in a cleanup, and so runs despite the cancellation."""
        self.protected.pop(key, None)
        self._judged.discard(key)
        if scope.get() is not self._calls.mark:
            return
        if is_protectable:
            self.protectable.add(key)
            self.judge(key)

    def judge(self, key: str) -> None:
        """Protects the running task's step if it is in a cleanup. Decides only once for a call.

            except StepFailed:
                for number in count():
                    await run.step(f"poll {number}", poll)

        Only `_MOST_STEPS` steps are protected, or this loop could never be cancelled.
        Test: `test_protection_ends_after_a_thousand_steps`.
        """
        may_protect = self.has_steps_left and not self._calls.state.is_over
        if not may_protect or key in self._judged:
            return
        self._judged.add(key)
        if self._records.result_of(key) in self._before_request:
            if self._records.failure_of(key) is not None and self.around_call(key) is not None:
                self._failed_earlier.add(key)
        elif not self.is_exempt(key) and (cleanup := self.served_by(key)) is not None:
            self._steps_left -= 1
            self.protected[key] = cleanup

    def unprotect(self, key: str) -> None:
        """Removes the protection of a step, so that it can raise `Cancelled`."""
        self.protected.pop(key, None)

    def add_shielded(self, key: str) -> None:
        """Notes that a step or a child is shielded, so a retry of the workflow may run it again."""
        self.shielded.add(key)

    def admit(self, key: str) -> None:
        """Marks a call in a shield as allowed to run despite the cancellation."""
        self.admitted.add(key)

    def withdraw_admission(self, key: str) -> None:
        """Undoes `admit`, because a new call uses the same name."""
        self.admitted.discard(key)

    def served_by(self, key: str) -> Cleanup | None:
        """Returns the cleanup that a call is in, unless it is only an `except` around its saga."""
        cleanup = self.around_call(key)
        if cleanup is None or self._calls.sagas is None:
            return cleanup
        return None if self._calls.sagas.is_fallback(cleanup.blocks) else cleanup

    def is_for_protected_step(self, wait: Wait) -> bool:
        """Returns whether `wait` belongs to a protected step that waits for a retry or a limit."""
        return wait.key in self.protected and is_for_step(self._records, wait)

    def precedes_request(self, key: str) -> bool:
        """Returns whether a call's result, or a sleep's end time, was recorded before `cancel`."""
        return not self._before_request.isdisjoint([self._records.result_of(key), keys.SLEEP + key])

    def is_exempt(self, step: str) -> bool:
        """Returns whether a step raises `Cancelled` even inside a cleanup.

        That is so if `cancel(give_up=)` names the step, or if the workflow had failed at the step
        before `cancel`. The latter does not apply if the workflow's deadline has cancelled it,
        because only a person may decide to drop a cleanup step.
        """
        return self.is_given_up(step) or (
            self._had_failed_at(step) and not is_cancelled_by_deadline(self._records)
        )

    def read_given_up(self) -> None:
        """Stops protecting the steps that a `cancel(give_up=)` in the loaded records names."""
        self._given_up = set(given_up(self._records))
        for step in list(filter(self.is_given_up, self.protected)):
            del self.protected[step]

    def read_newly_given_up(self) -> None:
        """Acts on a `give_up` that a call has loaded between two polls. [RUN-CANCEL-LOADED]"""
        news = self._records.refreshed[self._searched :]
        self._searched += len(news)
        if any(key.startswith(GIVE_UP) for key in news):
            self.read_given_up()

    def is_given_up(self, key: str) -> bool:
        """Returns whether `cancel(give_up=)` has named a call, or the `run.each` that it is in."""
        return bool(self._given_up) and self.name_of(key) in self._given_up

    def name_of(self, key: str) -> str:
        """Returns the workflow's name for a call, or for the `run.each` that the call is in."""
        return self._calls.ordered_as(key).removeprefix(keys.EACH)

    def _had_failed_at(self, step: str) -> bool:
        """Returns whether the workflow had failed permanently at a step when it was cancelled.

            except StepFailed:
                await run.step("refund", refund)  # has failed the workflow, so `cancel` must end it

        Test: `test_it_lands_on_the_step_at_which_the_workflow_has_failed`.
        """
        if keys.FAILED_AT + step in self._before_request:
            return True
        # When the workflow fails at a step with `retry`, the step gets a new round of attempts. So
        # look for a round that began before the cancellation and has no attempt yet.
        last = history.attempt_key(step, history.attempt_count(self._records, step))
        is_earlier = not self._before_request.isdisjoint([last, PUT_OFF + last])
        return is_earlier and history.last_attempt(self._records, step) is None

    def has_failed(self, error: BaseException) -> bool:
        """Returns whether an error is due to a protected step that may succeed on a rerun.

            finally:
                await run.step("refund", refund)  # raises at each attempt

        The workflow then stays failed, to allow reviving, and does not end as cancelled.
        Test: `test_a_protected_step_that_keeps_failing_leaves_a_failed_workflow`.
        """
        records = self._records
        shielded = (step for step in self.shielded if not self.is_exempt(step))
        steps = {*self.protected, *shielded}.intersection(_steps_behind(error))
        return any(step not in records and keys.FAILED + step not in records for step in steps)

    def among(self, steps: list[str]) -> list[str]:
        """Returns those of the failed `steps` that are in a cleanup. `revive` reruns only these.

            async with AsyncExitStack() as undo:
                undo.push_async_callback(run.step, "flight", unbook)  # `cancel` comes meanwhile
                undo.push_async_callback(run.step, "hotel", unbook)  # runs first, and raises

        "hotel" has failed before the cancellation, and so is not protected. The step counts too, or
        the hotel would stay booked.
        Test: `test_a_cleanup_step_that_failed_just_before_the_cancellation_can_be_revived`.
        """
        return [step for step in steps if step in self.protected or step in self._failed_earlier]


def is_for_step(records: Records, wait: Wait) -> bool:
    """Returns whether `wait` belongs to a step that waits for a retry or a limit."""
    is_sleep = keys.SLEEP + wait.key in records
    return wait.kind == "time" and not is_sleep and not is_gate(wait)


def _steps_behind(error: BaseException) -> Iterator[str]:
    """Returns the steps that have raised an error, or a cause of the error."""
    seen: set[int] = set()
    pending = list(leaves(error))
    while pending:
        leaf = pending.pop()
        if id(leaf) not in seen:
            seen.add(id(leaf))
            if step := leaf.key if isinstance(leaf, StepFailed) else step_of(leaf):
                yield step
            for earlier in filter(None, (leaf.__cause__, leaf.__context__)):
                pending += leaves(earlier)


async def record_failed_cleanup(records: Records, error: BaseException) -> None:
    """Records a cleanup step at which a workflow fails permanently, if it has no record.

        finally:
            await run.step("refund", refund)  # fails the workflow, which an operator then cancels

    With this record "refund" raises `Cancelled`. Otherwise the step would be protected, and run
    again. Test: `test_it_lands_on_the_step_at_which_the_workflow_has_failed`.
    """
    step = step_of(error)
    if step is None:
        return
    if keys.CANCEL in records or keys.FAILED_AT + step in records:
        return
    is_unrecorded = records.result_of(step) is None and not history.attempt_count(records, step)
    if is_unrecorded and has_left_cleanup(error):
        await records.note(keys.FAILED_AT + step, None)
