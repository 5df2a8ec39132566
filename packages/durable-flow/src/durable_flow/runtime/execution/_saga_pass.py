"""All that the sagas of a pass know of it, apart from ordinary steps.

Flow has the rules of a saga. It calls the engine through `SagaPass`, and the engine calls back
through `SagaHooks`.
"""

import asyncio
from asyncio.tasks import sleep
from collections.abc import Awaitable, Callable, Collection
from contextlib import suppress
from contextvars import Context
from datetime import timedelta
from typing import Never, NoReturn, cast

from durable_core import keys
from durable_core.contract import Recorded, Wait
from durable_core.errors import Cancelled, Nondeterministic
from durable_core.parsing import Parser
from durable_flow.runtime import history
from durable_flow.runtime._engine.branches import branch
from durable_flow.runtime._engine.cancellation.arrival import has_come_after
from durable_flow.runtime._engine.lane.timers import has_slept_since
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime._engine.suspension import Call, SagaHooks, is_gate
from durable_flow.runtime._engine.waits.deciding import DecidingWait
from durable_flow.runtime._functions.scope import scope
from durable_flow.runtime._introspection.cleanup_blocks import (
    Cleanup,
    cleanup_in,
    first_line_outside,
)
from durable_flow.runtime._introspection.tasks import (
    Task,
    errors_in_task_groups,
    errors_of_group_body,
    tasks_below,
)
from durable_flow.runtime._marks import mark_out_of_group, take_step_of_group
from durable_flow.runtime._operations.carrying import context_within
from durable_flow.runtime.history._context import Carried
from durable_flow.runtime.hooks._policies import StepPolicies
from durable_flow.runtime.run import Run


def sagas_of[SagasT: SagaHooks](run: Run[Never], create: Callable[[SagaPass], SagasT]) -> SagasT:
    """Returns the sagas of a pass. The first call creates them, and gives them to the engine."""
    calls = run._pass.calls  # pyright: ignore[reportPrivateUsage]
    calls.check_caller()
    if calls.sagas is None:
        calls.connect_sagas(create(SagaPass(run)))
    return cast("SagasT", calls.sagas)  # flow always passes the same `create`


class SagaPass:
    """The pass of a run, as seen by its sagas."""

    def __init__(self, run: Run[Never]) -> None:
        active = run._pass  # pyright: ignore[reportPrivateUsage]
        self._around_worker = active._around_worker  # pyright: ignore[reportPrivateUsage]
        self._replay = active.replay
        self._calls = self._replay.calls
        self._waits = active.waits
        self.records: Records = self._replay.records
        self.policies: StepPolicies = active.steps.policies
        self.workflow = run.workflow

    # The state of the pass, and the position in the workflow's code

    @property
    def is_over(self) -> bool:
        """Whether the pass is suspended or interrupted."""
        return self._calls.state.is_over

    @property
    def is_suspended(self) -> bool:
        """Whether the pass ends at a wait, or at the backoff of a step."""
        return bool(self._calls.state.suspended)

    @property
    def is_quiet(self) -> bool:
        """Whether no task is about to run."""
        return self._calls.lane.is_quiet

    @property
    def has_real_children(self) -> bool:
        """Whether children really run, unlike under a test tool that supplies their results."""
        interceptor = self._replay.interceptor
        return interceptor is None or not interceptor.answers_for_others

    @property
    def is_run_by_tool(self) -> bool:
        """Whether a test tool or `durable replay` runs the pass."""
        return self._replay.interceptor is not None

    def raise_if_over(self) -> None:
        """Raises the suspension or the interruption of the pass, if any."""
        self._calls.state.raise_if_over()

    def abort(self, error: Nondeterministic) -> NoReturn:
        """Fails the pass. No branch begins anything more."""
        self._replay.order.abort(error)
        self.raise_if_over()
        raise error

    def mark_children_stopped(self, calls: Collection[str]) -> None:
        """Marks the children of these calls as stopped. [RUN-CHILD-ABANDONED]"""
        self._replay.abandoned.mark_stopped(calls)

    def note_undos(self, planned: Collection[str], *, declared: Collection[str]) -> None:
        """Tells `replay` of all undos, because it stops at the first. [RUN-REPLAY-UNDOS]"""
        if (dry_run := self._replay.admission.dry_run) is not None:
            dry_run.planned_undos.update(undo for undo in planned if undo in declared)
            dry_run.missing_undos += (undo for undo in planned if undo not in declared)

    def is_in_step(self, call: Call | None = None) -> bool:
        """Returns whether a step function has made `call` or, without one, is the caller."""
        return (scope.get() if call is None else call.made_in) is not self._calls.mark

    def chosen_context(self, workflow: str) -> Carried | None:
        """Returns the context that a `carrying` block around the caller gives to a workflow."""
        return context_within(self._around_worker, workflow)

    def line_of_caller(self) -> str:
        """Returns the application's line that has called flow, or `""`."""
        frames = self._replay.cleanups.frames_of_caller()
        return first_line_outside("durable_flow", frames)

    def handlers_around_caller(self) -> frozenset[object]:
        """Returns the `except` blocks that the caller is in, or its task was created in."""
        cleanup = self._cleanup_around_caller()
        return frozenset() if cleanup is None else cleanup.handlers

    def is_caller_in_cleanup(self) -> bool:
        """Returns whether the caller is in `finally`, `except` or `__exit__`, or its task was."""
        return self._cleanup_around_caller() is not None

    def _cleanup_around_caller(self) -> Cleanup | None:
        cleanups = self._replay.cleanups
        own = cleanup_in(cleanups.frames_of_caller())
        return own or cleanups.around_task(self._calls.current_task())

    # Tasks

    def current_task(self) -> Task:
        """Returns the calling task."""
        return self._calls.current_task()

    def current_branch(self) -> str:
        """Returns the path of the calling branch, which is the same in each replay."""
        return branch.get().path

    def callers(self) -> list[Task]:
        """Returns the branches that are in a call."""
        return self._replay.order.callers()

    def watch_branches(self, note: Callable[[Task, Context], None]) -> None:
        """Calls `note` for each new branch. An eager task may make a call before it is noted."""
        self._calls.lane.call_when_adopting(note)

    def branches_among(self, tasks: Collection[Task]) -> list[Task]:
        """Returns those of `tasks` that are unfinished branches of the workflow, oldest first."""
        living = [task for task in tasks if not task.done()]
        in_calls = {
            task for task in living if task.get_context().get(scope) is not self._calls.mark
        }
        others = in_calls.difference(self.callers()) if in_calls else in_calls
        branches = (task for task in living if task not in others)
        return sorted(branches, key=lambda task: task.get_context()[branch].created_at)

    async def errors_of_groups_around(self) -> list[BaseException]:
        """Returns the exceptions for which task groups have cancelled the calling task."""
        caller = self.current_task()
        found: list[BaseException] = []

        def search() -> None:
            for task in {caller, self._calls.main_task or caller, *self._calls.lane.branches()}:
                errors = list(errors_in_task_groups(task))
                errors += errors_of_group_body(task, (Exception, Cancelled))
                if errors and caller in tasks_below(task):
                    found.extend(errors)

        # Search from a callback, because a task's own task groups are visible only while it is
        # paused.
        asyncio.get_running_loop().call_soon(search)
        # The caller is already handling a `CancelledError`, so another one can be dropped.
        with suppress(asyncio.CancelledError):
            await sleep(0)
        return found

    # Calls

    @property
    def called(self) -> Collection[str]:
        """The names of the calls so far."""
        return self._replay.called

    def whole_call(self, key: str) -> str:
        """Returns a call's name or, for a step of `run.each`, the engine's name for the batch."""
        return self._calls.ordered_as(key)

    def waiting_calls(self, tasks: Collection[Task]) -> list[Call]:
        """Returns the calls of some tasks that wait for anything but `Cancelled`."""
        waits = self._calls.all_waits()
        return [call for call in waits if call.task in tasks and not is_gate(waits[call])]

    def interrupt(self, call: Call, error: BaseException) -> None:
        """Ends the wait of a call with an error."""
        self._calls.dormant.restore(call)
        call.go_on(error)

    async def call(self, key: str, work: Callable[[Call], Awaitable[Recorded]]) -> None:
        """Makes a call that can wait. In a cleanup, it is shielded from `Cancelled` like a step."""
        await self._replay.call(key, key, object, work, is_protectable=True)

    async def record(self, key: str, value: Callable[[], Awaitable[object]] | None = None) -> None:
        """Makes a `call` that only records a value.

        It is not a step, because a test tool would replace the value of a step.
        """

        async def write(call: Call) -> Recorded:
            await self.before_write(call)
            await self._replay.required.admit(call)
            return await self.records.record(key, None if value is None else await value())

        await self.call(key, write)

    async def announce(self, key: str) -> None:
        """Makes the same call as `record`, but leaves the write to `record_announced`.

        Either way the call has the same position in the order, and never raises `Cancelled`.
        """
        self._replay.names.reserve(key, is_protectable=True)
        await self._replay.in_order(key, sleep(0))

    async def record_announced(self, key: str, value: object) -> None:
        """Writes the record of an announced call. A step's attempt may do that."""
        if self._replay.order.is_unsaved:
            await self._replay.order.log.save()
        await self.records.record(key, value)

    def was_cancelled_at(self, key: str) -> bool:
        """Returns whether the history says that a call raises `Cancelled`."""
        point = history.cancellation_point(self.records)
        return keys.TOLD + key in self.records or (point is not None and point.call == key)

    def deciding_wait[T](
        self, key: str, returns: Parser[T], timeout: timedelta | None
    ) -> DecidingWait[T]:
        """Returns the next wait for a signal, which wins if it was stored before a cancellation."""
        return DecidingWait(self._replay, self._waits, key, returns, timeout)

    def missed_signals(self) -> list[str]:
        """Returns the unreached waits of `finish_on` whose signals precede any cancellation."""
        return self._replay.missed.deciding_signals()

    async def before_write(self, call: Call) -> None:
        """Waits until a call that was made with `call` may write to the store."""
        await self._replay.admission.before_write(call, is_protectable=True)

    async def wait(self, call: Call, wait: Wait) -> None:
        """Makes a call that was made with `call` wait for a time or a value."""
        await self._calls.wait_for(call, wait)

    @property
    def is_path_final(self) -> bool:
        """Whether replays will get this far: no tool runs the pass, and no exception is pending."""
        replay = self._replay
        return not (self.is_run_by_tool or replay.failures.errors)

    async def record_after_order(self, marker: str, value: object = None) -> None:
        """Writes a marker that depends on the winners of races, after saving their order."""
        if self._replay.order.is_unsaved:
            await self._replay.order.log.save()
        await self.records.note(marker, value)

    async def record_late(self) -> None:
        """Records the empty inbox reads, which otherwise wait for the workflow's next call."""
        await self._replay.admission.record_empty_reads()

    async def calls_ahead(self) -> list[str]:
        """Returns the recorded calls that the replay has neither reached nor passed."""
        return await self._replay.ahead.find_calls(self._replay.called)

    def act_on_failures(self, steps: Collection[str]) -> None:
        """Has the next call record the exceptions of these steps, so that no retry comes first."""
        failures = self._replay.failures
        if not failures.is_postponing:
            failed = [
                step for step in failures.errors if step in steps and step not in self.records
            ]
            failures.unrecorded.make_due(failed, is_for_cleanup=True)

    def mark_replacement(self, failure: BaseException, by: BaseException) -> None:
        """Copies an error's `mark_out_of_group` step to the error that a saga raises instead.

        Clauses: [RUN-STEP-GROUP-LOG]
        """
        if (step := take_step_of_group(failure)) is not None:
            mark_out_of_group(by, step)

    # Cancellation

    def protect(self, line: str | None, task: Task | None = None) -> None:
        """Makes a task's next steps count as a cleanup at `line`, or with `None` as ordinary steps.

        `task` is the calling task by default.
        """
        self._replay.cleanups.declare(task or self._calls.current_task(), line)

    def mark_running_children(self) -> None:
        """Has the engine record which children are running in a saga block that calls `finish`."""
        self._replay.late_shields.check_soon()

    def request_poll(self) -> None:
        """Has the next call look for a cancellation in the store, before it writes."""
        self._replay.cancellation.request_poll()

    async def poll(self) -> None:
        """Checks whether the store has a cancellation, or the workflow's deadline has passed."""
        await self._replay.cancellation.poll_once()

    @property
    def is_cancellation_noticed(self) -> bool:
        """Whether the pass knows of a cancellation."""
        return self._replay.cancellation.is_noticed

    @property
    def timers_set(self) -> int:
        """How many timers of asyncio the branches have set so far."""
        return self._calls.lane.timers.count

    async def is_cancelled_in_sleep(self, calls: Collection[str], timers_set: int) -> bool:
        """Returns whether the caller has slept in asyncio after these calls, and was cancelled.

        No other branch runs during this check, because a replay may skip it, and must have the same
        order. Test: `test_twin_the_look_for_a_cancellation_does_not_change_the_order`.
        """
        if not has_slept_since(timers_set):
            return False
        reading = asyncio.Task(has_come_after(self.records, calls), context=Context())
        self._calls.lane.reserve_for(self.current_task())
        return await reading

    @property
    def has_raised_cancelled(self) -> bool:
        """Whether the pass has raised `Cancelled` in any branch."""
        return self._replay.cancellation.is_delivered

    def leave_handlers(self) -> None:
        """Lets `Cancelled` reach the calling task again, if only `except` blocks protected it."""
        cleanup = self._replay.cleanups.around_task(self._calls.current_task())
        if cleanup is not None and cleanup.handlers.issuperset(cleanup.blocks):
            self.protect(None)

    @property
    def is_cancellation_pending(self) -> bool:
        """Whether the pass knows of a cancellation, and has not raised `Cancelled` yet."""
        cancellation = self._replay.cancellation
        return cancellation.is_noticed and not cancellation.is_delivered
