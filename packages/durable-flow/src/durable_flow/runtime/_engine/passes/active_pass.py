"""`ActivePass`: calls the workflow function once, and finds out how that ended.

`_run_main_task` ends a pass in four stages. Each stage needs the findings of the previous stage.

1. `_join_branches` waits for the function and the open calls. This stage comes first, because a
   call that still works may record a result, fail, or lose the claim.
2. `_settle_failures` records the exceptions of steps that the workflow has acted on, and decides
   what the pass waits for. If this stage raises, the error ends the pass without stages 3 and 4.
   If it asks for another pass, this pass suspends after stage 3. A cancellation is refused here,
   before stage 3 could record that the order has skipped the calls that the cleanup would miss.
   So is a replay that has left a required call.
3. `_write_closing_records` records what a later pass needs to end in the same way. The records
   depend on the waits, and on whether a failure is final.
4. `_outcome_of` returns the result or the waits, or raises the error. This stage comes last,
   because a lost claim wins over all three, and the claim may be lost during any write.

A pass that the worker's cache keeps does not end with the turn: see `_try_to_keep`, and later
`go_on` or `evict`.

The stages mostly read an ending from `PassState`. `Calls` causes the ending, and the worker's
`ActiveTurn.run` turns the ending into a decision for the store:

| the pass | because of | `execute` |
| --- | --- | --- |
| returns | the function's `return`, then `IdleCheck.until_idle` | returns `Finished` |
| suspends | `IdleCheck`, once every branch waits | returns the waits |
| fails | an exception of the function, or `Calls.abort` | raises that error |
| loses the claim | `Calls.lose`, after a refused write or heartbeat | raises `Fenced` |
| is cancelled | `Calls.cancel`, as at a shutdown | raises `CancelledError` |

A cancelled *workflow* is no ending of its own. One pass suspends, and in a later pass the function
raises `Cancelled` like any other exception: see `cancellation`.
"""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Mapping
from dataclasses import dataclass
from functools import cached_property
from typing import Never, cast
from weakref import ref

from durable_core.contract import Durable, Failed, Finished, Pass, Wait
from durable_core.engines import claim as claim_of_core
from durable_core.engines.failures import is_exception_group, leaves, step_of
from durable_core.engines.steps import Again, check_all_awaited, result_as_declared
from durable_core.errors import (
    Cancelled,
    DurableError,
    Fenced,
    GiveUp,
    Interruption,
    StepFailed,
    Suspended,
)
from durable_core.keys import CHILD, INPUT, OUTCOME, check_workflow
from durable_flow.runtime import history
from durable_flow.runtime._engine.added.missed import CancellationRefused
from durable_flow.runtime._engine.cancellation.arrival import date_before_pass
from durable_flow.runtime._engine.cancellation.failed_calls import (
    failed_calls,
    include_collected,
    lets_others_clean_up,
)
from durable_flow.runtime._engine.children.children import Children
from durable_flow.runtime._engine.children.dropped import DroppedChildren
from durable_flow.runtime._engine.failures.failures import Failures
from durable_flow.runtime._engine.interception import StepInterceptor
from durable_flow.runtime._engine.listening.listening import Listening
from durable_flow.runtime._engine.order.overtaking import PositionNeeded
from durable_flow.runtime._engine.order.stall import Stall
from durable_flow.runtime._engine.passes.keeping import Keeping, Policy
from durable_flow.runtime._engine.passes.siblings import end_siblings
from durable_flow.runtime._engine.patterns import Patterns
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime._engine.records.rejections import Rejections
from durable_flow.runtime._engine.replay import Replay
from durable_flow.runtime._engine.retried import record_positions
from durable_flow.runtime._engine.steps.steps import Steps
from durable_flow.runtime._engine.suspension import Calls
from durable_flow.runtime._engine.suspension.idle import IdleCheck
from durable_flow.runtime._engine.versions import Patches
from durable_flow.runtime._engine.waits.early_answers import EarlyAnswers
from durable_flow.runtime._engine.waits.waits import Waits
from durable_flow.runtime._functions.scope import running, scope
from durable_flow.runtime._functions.streams import current
from durable_flow.runtime._functions.workflow_functions import call_workflow_function
from durable_flow.runtime._introspection.futures import retrieve_error
from durable_flow.runtime._introspection.tasks import Task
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
        self.records: Records[E] = records
        self.calls: Calls = Calls(claim.holder, claim.now, claim.alive.total_seconds())
        if interceptor is not None:
            self.calls.lane.habits.when_found = interceptor.on_asyncio_warning
        self._state = self.calls.state
        records.claim.store = durable
        self.replay: Replay[E] = Replay(self.calls, records, durable, interceptor)
        self._cancellation = self.replay.cancellation
        self._listening = Listening(self.replay)
        self.steps: Steps[E] = Steps(self.replay, self._listening)
        self.waits: Waits = Waits(self.replay, self._listening)
        self._durable = durable
        self._dropped = DroppedChildren(self.replay, durable)
        self._around_worker = carried_block.get()  # before the function can enter `carrying`
        self.early: EarlyAnswers = self.waits.early
        self.rejections: Rejections = self.replay.rejections
        self._failures: Failures = self.replay.failures
        self._collected = self.replay.collected
        self._hidden: tuple[str, ...] = ()  # as in `PassResult`
        # whether a cancellation is left to a version of the function that reads more records
        self.waits_for_other_code: bool = True
        self._idle = IdleCheck(self.calls, Stall(self.calls, records, self.replay.order))
        self.calls.connect(self.replay.order, self._listening, self._idle)
        self._keeping: Keeping | None = None
        if cache is not None:
            self._keeping = Keeping(self.replay, self.steps, self._idle, cache, self.early.read)
            self._idle.keep_with(self._keeping)
        self._left_behind: list[Task] = []  # by a workflow function that has raised `Cancelled`
        self._kept: asyncio.Task[object] | None = None  # the main task, between two turns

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
        return self.waits_for_other_code and bool(self.replay.names.unasked)

    def argument_holders(self) -> list[object]:
        """Returns the holders of the functions, arguments and exceptions of calls, for `sharing`.

        An object refers to its attributes directly, or through its dict.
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
        ]  # also the worker's exceptions
        return [*holders, *map(vars, holders), *failed, *cancelled]

    async def execute[R, T](self, body: Callable[[R], Awaitable[T]], run: R) -> PassResult[T]:
        """Implements `execute_pass`."""
        if OUTCOME in self.records:
            return self._result_of(Finished(cast(T, self.records[OUTCOME])))  # as in `_outcome_of`
        interceptor = self.replay.interceptor
        if self._cancellation.is_noticed and (interceptor is None or interceptor.records_as_worker):
            await date_before_pass(self.records)
        return self._result_of(await self._run_main_task(self._start_main_task(body, run)))

    def _start_main_task[R, T](
        self, function: Callable[[R], Awaitable[T]], run: R
    ) -> asyncio.Task[T]:
        task = self.calls.start_main_task(self._call_function(function, run))
        if self._keeping is not None:
            task.add_done_callback(self._keeping.stop)
        return task

    def _result_of[T](self, outcome: Finished[T] | tuple[Wait, ...]) -> PassResult[T]:
        unasked: tuple[str, ...] = ()
        if isinstance(outcome, Finished):
            unasked = self.replay.names.unasked
            self.replay.names.forget_functions()
        return PassResult(outcome, self._hidden, unasked, self.waits.seen)

    # A kept pass, for the worker [RUN-CACHE]

    @property
    def is_kept(self) -> bool:
        """Whether the workflow is cached after the turn. Then `go_on` or `evict` has to follow."""
        return self._kept is not None

    @property
    def kept_size(self) -> int:
        """An estimate of the bytes that a kept pass holds."""
        return 0 if self._keeping is None else self._keeping.size

    async def news(
        self, holder: Pass, given: Mapping[str, object] | None
    ) -> Mapping[str, object] | None:
        """Returns the new records with which a kept pass can resume, or else `None`."""
        if self._keeping is None or self._kept is None:
            return None
        news = await self._keeping.news(holder, given)
        has_moved = self._kept.done() or not self._state.is_kept
        return None if has_moved else news

    async def go_on(self, news: Mapping[str, object]) -> PassResult[object]:
        """Runs another turn of a kept pass, whose claim is the new one already."""
        assert self._keeping is not None
        self._keeping.wake(news)
        self._listening.begin()
        self._dropped.begin()
        return self._result_of(await self._run_main_task(self._take_kept()))

    async def evict(self) -> None:
        """Ends a kept pass, and ignores the workflow's reaction to the suspension."""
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
        """Waits until the workflow is kept or has ended, and returns `True` if kept."""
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
        if not self._state.is_kept:  # it may also have lost its claim meanwhile
            self._kept = None
        return self.is_kept

    # How a pass ends

    async def _run_main_task[T](self, task: asyncio.Task[T]) -> Finished[T] | tuple[Wait, ...]:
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
            return self._state.suspended
        try:
            await self._join_branches(task)
            needs_next_pass = await self._settle_failures(task)
            if self._cancellation.is_noticed:
                await self._check_missed_calls(task)
            if not needs_next_pass and self._state.lost is None and self._state.aborted is None:
                await self.replay.required.check_end(self._ending_of(task))
            await self._write_closing_records(task)
            self.replay.held.raise_if_any()  # after the order, or a retry could go another way
            if needs_next_pass:
                return self._state.suspended
            outcome = self._outcome_of(task)
            if self._failures.errors:
                self._leave_failures_in_background()
            return outcome
        except (Exception, Cancelled) as error:
            if self.calls.sagas is not None:
                await self.calls.sagas.after_failure(error)
            raise
        finally:
            retrieve_error(task)  # retrieves it: whoever cancelled the pass gets the cancellation
            del task  # avoids a reference cycle: task, exception, this frame
            self._failures.close()
            self._left_behind = []
            await self._stop_saving()

    async def _join_branches[T](self, task: asyncio.Task[T]) -> None:
        """Stage 1: waits until the workflow function has ended, and no call is left.

        After a return the other branches run until idle. Then the rest is cancelled.
        """
        calls = self.calls
        try:
            await until_done(task, calls.cancel)
            if self._state.has_returned and not self._state.suspended:
                await until_done(self._idle.until_idle(), calls.cancel)
        finally:
            del task  # as in `_run_main_task`
            self._cancellation.close()  # first: it notes the waits that the next line cancels
            await until_done(calls.close(), calls.cancel)

    async def _settle_failures[T](self, task: asyncio.Task[T]) -> bool:
        """Stage 2: returns whether another pass is needed, however the function has ended.

        That pass has to run a postponed cleanup, or to raise `Cancelled` in a call that has failed.
        Those calls then become the waits of this pass, which skips stage 4. After an ordinary
        suspension this returns `False`. [RUN-CAUGHT-CLEANUP] [RUN-CANCEL-FAILED]
        """
        waits: tuple[Wait, ...] = ()
        error = None
        try:
            if self._state.lost is None and self._state.aborted is None:
                error = self._ending_of(task)
                waits = await self._failures.settle(error, is_suspended=bool(self._state.suspended))
                if not waits and error is not None:
                    waits = await self._settle_collected(error)
            waits = waits or self._failed_calls(task)
        finally:
            del task, error  # as in `_run_main_task`
        self._state.suspended = waits or self._state.suspended
        return bool(waits)

    async def _settle_collected(self, error: BaseException) -> tuple[Wait, ...]:
        """Returns the waits of a cancelled workflow that has raised a collected failure.

        Clauses: [RUN-COLLECTED] [RUN-COLLECTED-CANCEL]
        """
        if self._is_failure_waiting(error):
            await self._collected.report_wait(error)
        waited = self._collected.failed if self._collected.has_waited else ()
        collected = [key for key in waited if self.replay.followers.of_call(key) is None]
        if any(isinstance(leaf, StepFailed) and leaf.key in collected for leaf in leaves(error)):
            self.replay.revivable.add(*collected)
            failed = failed_calls(
                self._cancellation,
                self.records,
                error,
                self.called,
                collected,
                may_be_outdated=self.may_be_outdated,
            )
            if failed and self._cancellation.is_noticed:
                failed = await include_collected(
                    self._cancellation, self.records, failed, collected
                )
                return (*failed, *self._state.suspended)
        return ()

    def _is_failure_waiting(self, error: BaseException) -> bool:
        """Returns whether an error has to wait for the other branches. [RUN-COLLECTED]"""
        return self._collected.is_raised_early and all(
            not _interrupts_suspension(leaf)
            if isinstance(leaf, StepFailed)
            else _follows_hidden_suspension(leaf)
            for leaf in leaves(error)
        )

    async def _write_closing_records[T](self, task: asyncio.Task[T]) -> None:
        """Stage 3: records how the pass got to its end, and then what follows from that end."""
        order = self.replay.order
        try:
            # The order comes first. After a crash, a replay without it might let another call win
            # a race, and need a child that is cancelled below, or wait at other calls.
            if order.is_unsaved and self._is_ending_final(task):
                await order.log.save()
            if isinstance(self._state.aborted, PositionNeeded) and not self._state.lost:
                await record_positions(self.replay)  # [RUN-ORDER-RETRIED]
            if self.replay.late_shields.is_unsaved and not self._state.lost:
                await self.replay.late_shields.save()
            if self._dropped.pending:
                await self._cancel_dropped(task)
            if self._state.suspended and not self._state.lost:
                await self._start_lost_children()
                await self.record_suspension()
            if self._cancellation.is_delivered and not self._state.lost:
                await self._cancellation.reports.record()
            # The stream comes last. What `end_turn` adds to it depends on the waits, and
            # `record_suspension` may have changed those.
            if self._is_ending_final(task):
                self.replay.telling.end_turn(self._state.suspended)
            if self.records.stream.entries:
                await self.records.stream.publish()
        finally:
            del task  # as in `_run_main_task`

    async def _cancel_dropped[T](self, task: asyncio.Task[T]) -> None:
        """Cancels the dropped children of a pass that suspends or fails. [RUN-CHILD-CANCELLABLE]"""
        if self._state.lost is not None or self._state.aborted is not None:
            return
        error = self._ending_of(task)
        try:
            if isinstance(error, Exception):
                await self._dropped.cancel_after(error)
            elif self._state.suspended:
                await self._dropped.cancel_settled()
        finally:
            del task, error  # as in `_run_main_task`

    async def _start_lost_children(self) -> None:
        if calls := [wait.key for wait in self._state.suspended if wait.kind == "child"]:
            await self.children.start_lost(calls)

    async def _check_missed_calls[T](self, task: asyncio.Task[T]) -> None:
        """Raises if the cleanup of a cancelled workflow misses calls. [RUN-ADDED-REFUSED]"""
        if self._state.lost is not None or self._state.aborted is not None:
            return
        missed = self.replay.missed
        await missed.check_cleanup()
        if self._state.suspended:
            return await missed.check_before_choice(self._state.suspended)
        has_ended = _has_returned(task) or isinstance(self._ending_of(task), Cancelled)
        if has_ended and self._cancellation.is_delivered:
            await missed.check_end()
            if (refusal := self._cancellation.reaction.refusal_to_end()) is not None:
                raise CancellationRefused(refusal)

    def _leave_failures_in_background(self) -> None:
        """Tells the worker of failed background steps, unless `Cancelled` is yet to come.

        Clauses: [RUN-CAUGHT-BACKGROUND]
        """
        if self._cancellation.is_delivered or not self._cancellation.is_noticed:
            self._failures.leave_in_background()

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
        self._state.suspended += self.replay.order.deadlines.waits

    def _is_ending_final[T](self, task: asyncio.Task[T]) -> bool:
        """Returns whether a later pass has to end in the same way.

        A retry after any other error may go another way. [RUN-ORDER]
        """
        if self._state.lost is not None or self._state.aborted is not None:
            return False
        has_no_error = self._state.suspended or _has_returned(task)
        if has_no_error or self._failures.final_steps:
            return True
        error = retrieve_error(task)
        return error is not None and all(
            isinstance(leaf, (StepFailed, GiveUp, Cancelled)) for leaf in leaves(error)
        )

    def _failed_calls[T](self, task: asyncio.Task[T]) -> tuple[Wait, ...]:
        """Returns the calls at which a cancelled workflow has failed. [RUN-CANCEL-FAILED]

        If it has not, they are the cleanup steps that it has left behind. [RUN-CANCEL-CLEANUP]
        """
        error = retrieve_error(task)
        if self._state.suspended or self._state.lost:
            return ()
        if error is None or self._state.has_returned:
            return self._cancellation.calls_left_behind()
        return failed_calls(
            self._cancellation,
            self.records,
            error,
            self.called,
            self.replay.revivable.just_failed,
            may_be_outdated=self.may_be_outdated,
        )

    async def _call_function[R, T](self, function: Callable[[R], Awaitable[T]], run: R) -> T:
        """Calls the workflow function, in the main task.

            sys.exit(2)  # in the workflow function

        `SystemExit` and `GeneratorExit` become a failure of the pass, or these exceptions would
        reach the worker. Test: `test_step_exit_out_of_a_body_is_a_failure_of_the_pass`.
        """
        await self.calls.lane.entered()
        scope.set(self.calls.mark)
        current.set(self.records.stream)
        running.set(ref(run))
        try:
            try:
                value = await call_workflow_function(
                    function, run, self._workflow, self.replay.names.not_awaited
                )
            except BaseException as ending:
                await self._before_failure(ending)
                raise
            if self.calls.sagas is not None:
                await self.calls.sagas.before_end(None)
        except (SystemExit, GeneratorExit) as left:
            if isinstance(left, GeneratorExit) and scope.get() is not self.calls.mark:
                raise  # the coroutine is thrown away, and its task does not run it
            raise DurableError(
                f"the function of workflow {self._workflow!r} raised {type(left).__name__}({left})"
            ) from left
        except (Cancelled, StepFailed, BaseExceptionGroup) as error:
            self._collected.note_raised(error)
            if all(
                lets_others_clean_up(self._cancellation, self.records, one) for one in leaves(error)
            ):
                self._wait_for_branches()
            raise
        value = result_as_declared(function, value)
        if self._cancellation.is_noticed:
            self._raise_cancelled_at_return(value)
        self._state.note_return()
        return value

    def _raise_cancelled_at_return(self, value: object) -> None:
        """Raises a `Cancelled` that the function has overlooked, or that no call could raise."""
        if (overlooked := self._cancellation.reaction.take_overlooked()) is not None:
            self._wait_for_branches()
            raise overlooked
        if issubclass(type(value), Again):
            try:
                self._cancellation.stage.deliver_at_restart(self.called)
            except Cancelled:
                self._wait_for_branches()
                raise

    async def _before_failure(self, ending: BaseException) -> None:
        """Ends the open sagas, and then the branches that have other cleanups."""
        try:
            if self.calls.sagas is not None:
                await self.calls.sagas.before_end(ending)
        except (GiveUp, Cancelled) as instead:
            await end_siblings(self.replay, instead, may_be_outdated=self.may_be_outdated)
            raise
        if isinstance(ending, Exception):
            await end_siblings(self.replay, ending, may_be_outdated=self.may_be_outdated)

    def _wait_for_branches(self) -> None:
        """Lets the other branches of a cancelled workflow clean up. [RUN-CANCEL-BRANCHES]

            await asyncio.gather(book(run, "a"), book(run, "b"))  # raises as soon as "a" has

        Test: `test_each_branch_cleans_up_although_gather_has_raised`.
        """
        self._left_behind = self._cancellation.waker.other_branches()
        if self._left_behind:
            self._state.note_return()

    def _ending_of[T](self, task: asyncio.Task[T]) -> BaseException | None:
        """Returns the error of the workflow, or else of a cleanup that has failed afterwards.

            await asyncio.gather(book(run, "a"), book(run, "b"))  # the cleanup of "b" raises once

        The function has raised the `Cancelled` of "a" by then. If that counted, the cleanup of "b"
        would get no retry. Test: `test_such_a_cleanup_is_retried`.
        """
        for branch in self._left_behind:
            failure = retrieve_error(branch) if branch.done() else None
            shields = self._cancellation.shields
            if isinstance(failure, Exception) and not shields.is_timeout_of_shield(branch, failure):
                return self._own_error(failure)
        error = retrieve_error(task)
        return None if error is None else self._own_error(error)

    def _outcome_of[T](self, task: asyncio.Task[T]) -> Finished[T] | tuple[Wait, ...]:
        """Stage 4: returns what the end of the main task means for the pass, or raises it."""
        error = None
        try:
            if self._state.lost is not None:
                raise Fenced(*self._state.lost.args)
            if self._state.aborted is not None:
                raise self._state.aborted
            has_returned = _has_returned(task)
            error = self._ending_of(task)
            if self._state.suspended:
                waited_for = [wait.key for wait in self._state.suspended]
                if error is not None and all(map(_follows_hidden_suspension, leaves(error))):
                    self._hidden = tuple(sorted(waited_for))
                    return self._state.suspended
                if error is None or isinstance(error, Cancelled):
                    self._hidden = tuple(sorted(set(waited_for))) if has_returned else ()
                    return self._state.suspended
                if self._is_failure_waiting(error):
                    return self._state.suspended
            if error is None:
                error = self.calls.failure()
            if error is not None:
                raise error
            if not has_returned:
                raise DurableError(
                    f"the function of workflow {self._workflow!r} was cancelled, or suspended, by "
                    "itself"
                )
            check_all_awaited(self.replay.names.not_awaited, self._workflow)
            # only the plain form of a `T`: the reader of the result parses it
            return Finished(cast(T, self._as_stored(task.result())))
        finally:
            del task, error

    def _as_stored(self, value: object) -> object:
        """Returns the workflow function's result as read back from the store.

            return {"cancelled:": "three orders"}

        This result is refused, or clients would read the result as a cancellation.
        Test: `test_a_result_cannot_pass_for_a_cancellation`.
        """
        if isinstance(value, Again):
            return Again(self.records.as_stored(INPUT, cast("Again[object]", value).value))
        stored = self.records.as_stored(OUTCOME, value)
        if isinstance(history.read_outcome(stored), Failed):
            raise DurableError(
                f"workflow {self._workflow!r} returned a dict with the key "
                "'cancelled:', which is reserved for cancelled workflows"
            )
        return stored

    def _own_error(self, error: BaseException) -> BaseException | None:
        """Returns a workflow's exception, without suspensions and foreign interruptions.

            await run.step("advance", advance)  # runs another workflow, which raises `Fenced`

        Such an interruption says nothing about the claim of this pass, and so becomes an ordinary
        failure. Test: `test_resume_outcome_of_another_workflow_s_interruption_is_a_failure`.
        """
        for leaf in leaves(error):
            if isinstance(leaf, Interruption) and getattr(leaf, "workflow", None) != self._workflow:
                failure = DurableError(
                    f"workflow {self._workflow!r} raised an interruption that belongs to another "
                    f"workflow: {leaf}"
                )
                failure.__cause__ = leaf
                return failure
            if isinstance(leaf, Fenced):
                return leaf  # the workflow asked the store itself
        if is_exception_group(error):
            rest = error.split(Suspended)[1]
            if rest is not None and rest.split(Cancelled)[1] is None:
                # a `TaskGroup` has wrapped `Cancelled` in an exception group
                return next(leaves(rest))
            return rest
        return None if isinstance(error, Suspended) else error


def _follows_hidden_suspension(error: BaseException) -> bool:
    """Returns whether the workflow raised this itself, having mistaken a suspension for a result.

        done, _ = await asyncio.wait([paid, expired], return_when=FIRST_COMPLETED)
        if expired in done:  # both have raised `Suspended`
            raise GiveUp("expired")

    A call's exception does not count, nor an error raised while a suspension was passing through.
    Test: `test_a_race_that_suspends_has_no_loser`. [RUN-SUSPEND-NOTED]
    """
    is_foreign = isinstance(error, Exception) and not isinstance(error, DurableError)
    is_of_application = is_foreign or isinstance(error, GiveUp)
    if not is_of_application or step_of(error) is not None:
        return False
    return not _interrupts_suspension(error)


def _interrupts_suspension(error: BaseException) -> bool:
    """Returns whether an error was raised while a suspension was passing through."""
    context = () if error.__context__ is None else leaves(error.__context__)
    return any(isinstance(one, Suspended) for one in context)


def _has_returned[T](task: asyncio.Task[T]) -> bool:
    return not task.cancelled() and task.exception() is None
