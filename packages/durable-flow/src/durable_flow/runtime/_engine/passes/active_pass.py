"""`ActivePass`: builds the parts of one pass, and runs the pass for one turn or several.

`WorkflowFunction` calls the function, and `Ending` finds out how the pass has ended. A pass that
the worker's cache keeps does not end with the turn: see `_try_to_keep`, and later `go_on` or
`evict`.

"""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Mapping
from dataclasses import dataclass
from functools import cached_property
from typing import Final, Never, cast

from durable_core.contract import Durable, Finished, Pass, Wait
from durable_core.engines import claim as claim_of_core
from durable_core.keys import CHILD, OUTCOME, check_workflow
from durable_flow.runtime import history
from durable_flow.runtime._engine.cancellation.arrival import date_before_pass
from durable_flow.runtime._engine.children.children import Children
from durable_flow.runtime._engine.children.dropped import DroppedChildren
from durable_flow.runtime._engine.failures.failures import Failures
from durable_flow.runtime._engine.interception import StepInterceptor
from durable_flow.runtime._engine.listening.listening import Listening
from durable_flow.runtime._engine.order.stall import Stall
from durable_flow.runtime._engine.passes.ending import Ending
from durable_flow.runtime._engine.passes.function import WorkflowFunction
from durable_flow.runtime._engine.passes.keeping import Keeping, Policy
from durable_flow.runtime._engine.patterns import Patterns
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime._engine.records.rejections import Rejections
from durable_flow.runtime._engine.replay import Replay
from durable_flow.runtime._engine.steps.steps import Steps
from durable_flow.runtime._engine.suspension import Calls
from durable_flow.runtime._engine.suspension.idle import IdleCheck
from durable_flow.runtime._engine.versions import Patches
from durable_flow.runtime._engine.waits.early_answers import EarlyAnswers
from durable_flow.runtime._engine.waits.waits import Waits
from durable_flow.runtime._introspection.futures import retrieve_error
from durable_flow.runtime._introspection.uncancellable import until_done
from durable_flow.runtime._operations.carrying import carried_block
from durable_flow.runtime.history._snoozes import SNOOZE

BUDGET = claim_of_core.BUDGET
"""The default of `budget`: how long a claim is granted for."""


@dataclass(frozen=True, slots=True)
class PassResult[T]:
    """How a pass ended without raising.

    Attributes:
        outcome: The workflow's result, as read back from the store; or all open waits.
        hidden: The keys that the workflow waits for, if the workflow function hid the suspension
            and ended anyway.
        unasked: If the workflow function returned, the names of recorded results that the function
            did not ask for.
        seen: The key of the last message that the workflow read. Empty if the workflow found no
            message, and `None` if the workflow did not read the inbox.
    """

    outcome: Finished[T] | tuple[Wait, ...]
    hidden: tuple[str, ...]
    unasked: tuple[str, ...]
    seen: str | None


class ActivePass[E = Never]:
    """One pass of a workflow, which `execute_pass` runs.

    The owner uses this object to interrupt the pass, and to write the records that the pass leaves
    unwritten.

    Members that the reference does not show are private.
    """

    def __init__(
        self,
        records: Records[E],
        durable: Durable[E] | None = None,
        *,
        interceptor: StepInterceptor[E] | None = None,
        cache: Policy | None = None,
    ) -> None:
        claim = records.claim
        self._workflow = claim.holder.workflow
        check_workflow(self._workflow)
        self.records: Final[Records[E]] = records
        self.calls: Calls = Calls(claim.holder, claim.now, claim.alive.total_seconds())
        if interceptor is not None:
            self.calls.lane.habits.call_when_found(interceptor.on_asyncio_warning)
        self._state = self.calls.state
        records.claim.store = durable
        self.replay: Final[Replay[E]] = Replay(self.calls, records, durable, interceptor)
        self._cancellation = self.replay.cancellation
        self._listening = Listening(self.replay)
        self.steps: Final[Steps[E]] = Steps(self.replay, self._listening)
        self.waits: Waits = Waits(self.replay, self._listening)
        self._durable = durable
        self._dropped = DroppedChildren(self.replay, durable)
        # Any `carrying` block around the worker itself, read before the workflow can enter one.
        self._around_worker = carried_block.get()
        self.early: EarlyAnswers = self.waits.early
        self.rejections: Rejections = self.replay.rejections
        self._failures: Failures = self.replay.failures
        self._function = WorkflowFunction(self.replay)
        # Whether a cancellation may be left to another version of the workflow function, if this
        # one does not reach all recorded calls: see `may_be_outdated`.
        self.waits_for_other_code: bool = True
        self._idle = IdleCheck(self.calls, Stall(self.calls, records, self.replay.order))
        self.calls.connect(self.replay.order, self._listening, self._idle)
        self._keeping: Keeping | None = None
        if cache is not None:
            self._keeping = Keeping(self.replay, self.steps, self._idle, cache, self.early.read)
            self._idle.keep_with(self._keeping)
        # The workflow's main task, while the pass is cached between two turns.
        self._kept: asyncio.Task[object] | None = None

    @cached_property
    def children(self) -> Children:
        """Implements `child`."""
        return Children(
            self.replay,
            self._listening,
            self._durable,
            self._dropped,
            self._around_worker,
        )

    @cached_property
    def patches(self) -> Patches:
        """Implements `patched`."""
        return Patches(self.replay)

    @property
    def patterns(self) -> Patterns:
        """The calls that are made of other calls."""
        return Patterns(self.replay, self.steps, self.children, self._durable)

    @property
    def called(self) -> Collection[str]:
        """The names of the calls that the workflow has made, in that order."""
        return self.replay.called

    @property
    def has_unrecorded_reads(self) -> bool:
        """Whether a read of the inbox found nothing, and that is not recorded yet."""
        return bool(self.replay.admission.empty_reads)

    @property
    def is_cancellation_delivered(self) -> bool:
        """Whether this pass has raised `Cancelled` in the workflow."""
        return self._cancellation.is_delivered

    async def record_empty_reads(self) -> None:
        """Records the reads of the inbox that found nothing. [RUN-RECEIVE-NONE]"""
        await self.replay.admission.record_empty_reads()

    async def reset_attempts(self, error: BaseException | None = None) -> None:
        """Resets the attempts of the calls that made the workflow fail, for a revival."""
        await self.replay.revivable.reset_attempts(error)

    @property
    def retrying(self) -> tuple[str, str] | None:
        """A step that this pass waits to retry, and why."""
        for wait in self._state.suspended:
            may_be_backoff = wait.kind == "time" and wait.type != SNOOZE
            last = history.last_attempt(self.records, wait.key) if may_be_backoff else None
            if last is not None and last.due is not None and CHILD + wait.key not in self.records:
                return wait.key, f"step {wait.key!r}: {last.kind}: {last.message}"
        return None

    @property
    def may_be_outdated(self) -> bool:
        """Whether another version of the workflow got further, and knows better what to undo.

            await run.step("quote", quote, returns=int)  # newer code has recorded a text
            await run.step("charge", charge)  # recorded

        If this version raised `Cancelled` at "quote", nothing would refund the charge.
        Test: `test_code_that_cannot_parse_a_record_leaves_the_cleanup_to_code_that_can`.
        """
        return self._is_outdated()

    def _is_outdated(self) -> bool:
        return self.waits_for_other_code and bool(self.replay.names.unasked)

    def argument_holders(self) -> list[object]:
        """Returns the objects in which the engine stores the workflow's functions and values.

        `sharing` counts references from these as the pass's own, so a queue that was an argument of
        a step does not look shared. Each comes with its `__dict__`, through which it may refer to
        its attributes.
        """
        failures = (self._failures, self._failures.unrecorded)
        replay = self.replay
        of_names = (replay.names, replay.admission, replay.missed, replay.required, replay.telling)
        holders = [replay, *of_names, self.steps, *failures]
        cancelled: list[object] = [self.calls.retrieve_at_close]
        if self._cancellation.is_noticed:
            cancelled += self._cancellation.reaction.holders
            cancelled += self._cancellation.shields.holders
        failed = [
            self.records.hooks.on_raised,
            *self._failures.unrecorded.ended_tasks(),
        ]  # the worker's `on_raised` hook holds exceptions too
        return [*holders, *map(vars, holders), *failed, *cancelled]

    async def execute[R, T](self, body: Callable[[R], Awaitable[T]], run: R) -> PassResult[T]:
        """Implements `execute_pass`."""
        if OUTCOME in self.records:
            # The stored form is not really a `T`: whoever reads the result parses it.
            return self._result_of(Finished(cast(T, self.records[OUTCOME])))
        interceptor = self.replay.interceptor
        if self._cancellation.is_noticed and (interceptor is None or interceptor.records_as_worker):
            await date_before_pass(self.records)
        return await self._run_main_task(self._start_main_task(body, run))

    def _start_main_task[R, T](
        self, function: Callable[[R], Awaitable[T]], run: R
    ) -> asyncio.Task[T]:
        task = self.calls.start_main_task(self._function.call(function, run, self._is_outdated))
        if self._keeping is not None:
            task.add_done_callback(self._keeping.stop)
        return task

    # Methods for the worker, about a pass in its cache [RUN-CACHE]

    @property
    def is_kept(self) -> bool:
        """Whether the workflow is cached after the turn. Then `go_on` or `evict` has to follow."""
        return self._kept is not None

    @property
    def kept_size(self) -> int:
        """An estimate of the memory that a cached pass holds, in bytes."""
        return 0 if self._keeping is None else self._keeping.size

    async def news(
        self, holder: Pass, given: Mapping[str, object] | None
    ) -> Mapping[str, object] | None:
        """Returns the new records for a cached pass to resume with, or `None` if it cannot."""
        if self._keeping is None or self._kept is None:
            return None
        news = await self._keeping.news(holder, given)
        has_moved = self._kept.done() or not self._state.is_kept
        return None if has_moved else news

    async def go_on(self, news: Mapping[str, object]) -> PassResult[object]:
        """Runs another turn of a cached pass. The caller has already set the new claim."""
        assert self._keeping is not None
        self._keeping.wake(news)
        self._listening.begin()
        self._dropped.begin()
        return await self._run_main_task(self._take_kept())

    async def evict(self) -> None:
        """Ends a cached pass by raising `Suspended` in it, and ignores how the workflow reacts."""
        task = self._take_kept()
        self.calls.unwind()
        try:
            await until_done(task, self.calls.cancel)
        finally:
            self._cancellation.close()
            await until_done(self.calls.close(), self.calls.cancel)
            retrieve_error(task)
            del task  # avoids a reference cycle: task, exception, this frame
            self._failures.close()
            await self._stop_saving()

    def _take_kept(self) -> asyncio.Task[object]:
        task, self._kept = self._kept, None
        assert task is not None
        return task

    async def _try_to_keep(self, keeping: Keeping) -> bool:
        """Waits until the workflow is cached or has ended, and returns `True` if cached."""
        self._kept = self.calls.main_task
        try:
            await until_done(keeping.stopped, self.calls.cancel)
            if self._state.is_kept:
                await self.replay.order.log.save()
                await self.replay.admission.record_empty_reads()
                await self.replay.late_shields.save()
                await self._dropped.cancel_settled()
                await self._start_lost_children()
                await keeping.mark_history()
                self.replay.telling.end_turn(self._state.suspended)
                await self.records.stream.publish()
        except BaseException:
            await self.evict()
            raise
        # The function may have ended, or the claim may have been lost during the writes above.
        if not self._state.is_kept:
            self._kept = None
        return self.is_kept

    # How a pass ends

    async def _run_main_task[T](self, task: asyncio.Task[T]) -> PassResult[T]:
        """Waits for the workflow and returns how the pass ended.

        Cancelling this call cancels the workflow function, and waits for the calls in flight.

        [RUN-RESUME-OUTCOME] A pass returns the workflow's result, as the store would return it, or
            all open waits, the same on every pass. A lost claim wins over everything; failures
            propagate without the accompanying suspensions. If the workflow already has an outcome,
            the pass returns the outcome without calling the workflow function.
        [RUN-SUSPEND-BASE] `Fenced` and `Suspended` are `BaseException`s, which `except Exception`
            does not catch. Another workflow's `Fenced` or `Suspended`, which a step or a workflow
            function may encounter, is an ordinary failure.

        Reason for RUN-SUSPEND-BASE: `except Exception` does not catch a suspension, because such
        handlers compensate for failures.

        [RUN-SUSPEND-NOTED] From the moment the pass suspends, the waits are final, whatever the
            workflow function does with the suspension: `gather`, `wait` and `except BaseException`
            may swallow the exception. If the function then returns, or raises an error of its own,
            the pass ignores the result or error, and the next pass calls the function again. An
            error raised while the suspension propagates, as in `finally`, fails the pass. If the
            function returns after the claim was lost, `Fenced` is raised.

        Reason for RUN-SUSPEND-NOTED: Workflow code can still hide a suspension, as with
        `gather(return_exceptions=True)`. The workflow's result would lack the awaited value, so a
        worker ignores that result, and `resume` raises `Swallowed`.

        Raises: `Fenced`, `NotEncodable` for the workflow's value, and whatever the workflow raises.
        """
        if self._keeping is not None and await self._try_to_keep(self._keeping):
            return self._result_of(self._state.suspended)
        ending = Ending(
            task,
            self.replay,
            self._function,
            self._idle,
            self._dropped,
            self._is_outdated,
            self._before_suspension,
        )
        del task  # avoids a reference cycle: task, exception, this frame
        try:
            outcome = await ending.run()
        finally:
            self._failures.close()
            self._function.forget()
            await self._stop_saving()
        return self._result_of(outcome, ending.hidden)

    def _result_of[T](
        self, outcome: Finished[T] | tuple[Wait, ...], hidden: tuple[str, ...] = ()
    ) -> PassResult[T]:
        unasked: tuple[str, ...] = ()
        if isinstance(outcome, Finished):
            unasked = self.replay.names.unasked
            self.replay.names.forget_functions()
        return PassResult(outcome, hidden, unasked, self.waits.seen)

    async def _before_suspension(self) -> None:
        await self._start_lost_children()
        await self.record_suspension()

    async def _start_lost_children(self) -> None:
        if calls := [wait.key for wait in self._state.suspended if wait.kind == "child"]:
            await self.children.start_lost(calls)

    async def _stop_saving(self) -> None:
        self.calls.disconnect()
        dropping = self._dropped.stop()
        helpers = [*self._listening.close(), *self._cancellation.stop_relay()]
        saving = [self.replay.order.log.stop_saving(), self.replay.late_shields.stop()]
        for task in (dropping, *saving, *helpers):
            if task is not None and not task.done():
                await until_done(task, self.calls.cancel)

    async def record_suspension(self) -> None:
        """Writes the records that a suspending pass needs before ending."""
        await self.replay.admission.record_empty_reads()
        await self._cancellation.choose_call()
        self._state.add_waits(self.replay.order.deadlines.waits)
