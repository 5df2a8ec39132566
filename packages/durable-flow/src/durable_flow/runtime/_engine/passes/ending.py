"""`Ending`: waits for the end of a pass, writes its last records, and finds its outcome.

There are four stages. Each stage needs the findings of the previous stage.

1. `_join_branches` waits for the function and the open calls. This stage comes first, because a
   call that still works may record a result, fail, or lose the claim.
2. `_settle_failures` records the exceptions of steps that the workflow has acted on, and decides
   what the pass waits for. If this stage raises, the error ends the pass without stages 3 and 4.
   If it asks for another pass, this pass suspends after stage 3. A cancellation is refused here,
   before stage 3 could record that the order has skipped the calls that the cleanup would miss.
   So is a replay that has left a required call.
3. `_write_closing_records` records what a later pass needs to end in the same way. The records
   depend on the waits, and on whether a failure is final.
4. `_outcome` returns the result or the waits, or raises the error. This stage comes last,
   because a lost claim wins over all three, and the claim may be lost during any write.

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
from collections.abc import Awaitable, Callable
from typing import cast

from durable_core.contract import Failed, Finished, Wait
from durable_core.engines.failures import ReplayOutdated, leaves, step_of
from durable_core.engines.steps import Again, check_all_awaited
from durable_core.errors import Cancelled, DurableError, Fenced, GiveUp, StepFailed, Suspended
from durable_core.keys import INPUT, OUTCOME
from durable_flow.runtime import history
from durable_flow.runtime._engine.added.missed import CancellationRefused
from durable_flow.runtime._engine.cancellation.failed_calls import failed_calls, include_collected
from durable_flow.runtime._engine.children.dropped import DroppedChildren
from durable_flow.runtime._engine.order.overtaking import PositionNeeded
from durable_flow.runtime._engine.passes.function import WorkflowFunction
from durable_flow.runtime._engine.replay import Replay
from durable_flow.runtime._engine.retried import record_positions
from durable_flow.runtime._engine.suspension.idle import IdleCheck
from durable_flow.runtime._introspection.futures import retrieve_error
from durable_flow.runtime._introspection.uncancellable import until_done


class Ending[T]:
    """Takes one pass from its running main task to its outcome.

    Args:
        may_be_outdated: Returns `ActivePass.may_be_outdated`.
        before_suspension: Writes what the waits of a suspending pass need.

    Attributes:
        hidden: As in `PassResult`.
    """

    def __init__(
        self,
        task: asyncio.Task[T],
        replay: Replay,
        function: WorkflowFunction,
        idle: IdleCheck,
        dropped: DroppedChildren,
        may_be_outdated: Callable[[], bool],
        before_suspension: Callable[[], Awaitable[None]],
    ) -> None:
        self._task = task
        self._replay = replay
        self._function = function
        self._idle = idle
        self._dropped = dropped
        self._may_be_outdated = may_be_outdated
        self._before_suspension = before_suspension
        self._calls = replay.calls
        self._state = replay.calls.state
        self._records = replay.records
        self._workflow = replay.workflow
        self._cancellation = replay.cancellation
        self._failures = replay.failures
        self._collected = replay.collected
        self.hidden: tuple[str, ...] = ()

    async def run(self) -> Finished[T] | tuple[Wait, ...]:
        """Goes through the stages, and returns the result or the waits, or raises."""
        try:
            await self._join_branches()
            self._raise_if_outdated()
            needs_next_pass = await self._settle_failures()
            if self._cancellation.is_noticed:
                await self._check_missed_calls()
            if not needs_next_pass and self._state.lost is None and self._state.aborted is None:
                await self._replay.required.check_end(self._function.error_of(self._task))
            await self._write_closing_records()
            # Raise only now that the order is saved, or a retry could take another path.
            self._replay.held.raise_if_any()
            if needs_next_pass:
                return self._state.suspended
            outcome = self._outcome()
            if self._failures.errors:
                self._leave_failures_in_background()
            return outcome
        except (Exception, Cancelled) as error:
            if self._calls.sagas is not None and not isinstance(error, ReplayOutdated):
                await self._calls.sagas.after_failure(error)
            raise
        finally:
            # Mark the task's exception as retrieved: if the pass was cancelled, the caller gets
            # `CancelledError` instead.
            retrieve_error(self._task)
            del self._task  # avoids a reference cycle: task, exception, the frames of this object

    # Stage 1: wait for the function and its calls

    async def _join_branches(self) -> None:
        """Waits until the workflow function has ended, and no call is left.

        After a return the other branches run until idle. Then the rest is cancelled.
        """
        calls = self._calls
        try:
            await until_done(self._task, calls.cancel)
            if self._state.has_returned and not self._state.suspended:
                await until_done(self._idle.until_idle(), calls.cancel)
        finally:
            # This comes first, because it collects the waits that `calls.close` cancels.
            self._cancellation.close()
            await until_done(calls.close(), calls.cancel)

    def _raise_if_outdated(self) -> None:
        """Skips the other stages, which would record a wrong path. [RUN-CAUGHT-LOADED]"""
        outdated = self._failures.missing.refusal(self._workflow)
        if outdated is not None and self._state.lost is None:
            raise outdated

    # Stage 2: record the failures, and decide whether another pass is needed

    async def _settle_failures(self) -> bool:
        """Returns whether another pass is needed, however the function has ended.

        That pass has to run a postponed cleanup, or to raise `Cancelled` in a call that has failed.
        Those calls then become the waits of this pass, which skips stage 4. After an ordinary
        suspension this returns `False`. [RUN-CAUGHT-CLEANUP] [RUN-CANCEL-FAILED]
        """
        waits: tuple[Wait, ...] = ()
        error = None
        try:
            if self._state.lost is None and self._state.aborted is None:
                error = self._function.error_of(self._task)
                waits = await self._failures.settle(error, is_suspended=bool(self._state.suspended))
                if not waits and error is not None:
                    waits = await self._settle_collected(error)
            waits = waits or self._failed_calls()
        finally:
            del error  # avoids a reference cycle: its traceback may come to hold this frame
        if waits:
            self._state.replace_waits(waits)
        return bool(waits)

    async def _settle_collected(self, error: BaseException) -> tuple[Wait, ...]:
        """Handles a step failure that the workflow raised only after waiting for other branches.

        If the workflow is cancelled, returns the calls at which a later pass has to raise
        `Cancelled`.

        Clauses: [RUN-COLLECTED] [RUN-COLLECTED-CANCEL]
        """
        if self._is_failure_waiting(error):
            await self._collected.report_wait(error)
        waited = self._collected.failed if self._collected.has_waited else ()
        collected = [key for key in waited if self._replay.followers.of_call(key) is None]
        if any(isinstance(leaf, StepFailed) and leaf.key in collected for leaf in leaves(error)):
            self._replay.revivable.add(*collected)
            failed = failed_calls(
                self._cancellation,
                self._records,
                error,
                self._replay.called,
                collected,
                may_be_outdated=self._may_be_outdated(),
            )
            if failed and self._cancellation.is_noticed:
                failed = await include_collected(
                    self._cancellation, self._records, failed, collected
                )
                return (*failed, *self._state.suspended)
        return ()

    def _is_failure_waiting(self, error: BaseException) -> bool:
        """Returns whether a step's failure must wait until the other branches end.

        Clauses: [RUN-COLLECTED]
        """
        return self._collected.is_raised_early and all(
            not _interrupts_suspension(leaf)
            if isinstance(leaf, StepFailed)
            else _follows_hidden_suspension(leaf)
            for leaf in leaves(error)
        )

    def _failed_calls(self) -> tuple[Wait, ...]:
        """Returns the calls at which a cancelled workflow has failed. [RUN-CANCEL-FAILED]

        If the workflow has not failed, returns the cleanup steps that it has left unfinished.
        [RUN-CANCEL-CLEANUP]
        """
        error = retrieve_error(self._task)
        if self._state.suspended or self._state.lost:
            return ()
        if error is None or self._state.has_returned:
            return self._cancellation.calls_left_behind()
        return failed_calls(
            self._cancellation,
            self._records,
            error,
            self._replay.called,
            self._replay.revivable.just_failed,
            may_be_outdated=self._may_be_outdated(),
        )

    async def _check_missed_calls(self) -> None:
        """Raises if a cancelled workflow would end without reaching calls that it has recorded.

        Clauses: [RUN-ADDED-REFUSED]
        """
        if self._state.lost is not None or self._state.aborted is not None:
            return
        missed = self._replay.missed
        await missed.check_cleanup()
        if self._state.suspended:
            return await missed.check_before_choice(self._state.suspended)
        task = self._task
        has_ended = _has_returned(task) or isinstance(self._function.error_of(task), Cancelled)
        if has_ended and self._cancellation.is_delivered:
            await missed.check_end()
            if (refusal := self._cancellation.reaction.refusal_to_end()) is not None:
                raise CancellationRefused(refusal)

    # Stage 3: write the last records

    async def _write_closing_records(self) -> None:
        """Records the call order, and then everything else that a later pass needs of this one."""
        order = self._replay.order
        # The order comes first. After a crash, a replay without it might let another call win
        # a race, and need a child that is cancelled below, or wait at other calls.
        if order.is_unsaved and self._is_ending_final():
            await order.log.save()
        if isinstance(self._state.aborted, PositionNeeded) and not self._state.lost:
            await record_positions(self._replay)  # [RUN-ORDER-RETRIED]
        if self._replay.late_shields.is_unsaved and not self._state.lost:
            await self._replay.late_shields.save()
        if self._dropped.pending:
            await self._cancel_dropped()
        if self._state.suspended and not self._state.lost:
            await self._before_suspension()
        if self._cancellation.is_delivered and not self._state.lost:
            await self._cancellation.reports.record()
        # The stream comes last. What `end_turn` adds to it depends on the waits, and
        # `_before_suspension` may have changed those.
        if self._is_ending_final():
            self._replay.telling.end_turn(self._state.suspended)
        if self._records.stream.entries:
            await self._records.stream.publish()

    async def _cancel_dropped(self) -> None:
        """Cancels the children that the workflow stopped awaiting, if it suspends or fails.

        Clauses: [RUN-CHILD-CANCELLABLE]
        """
        if self._state.lost is not None or self._state.aborted is not None:
            return
        error = self._function.error_of(self._task)
        try:
            if isinstance(error, Exception):
                await self._dropped.cancel_after(error)
            elif self._state.suspended:
                await self._dropped.cancel_settled()
        finally:
            del error  # avoids a reference cycle: its traceback may come to hold this frame

    def _is_ending_final(self) -> bool:
        """Returns whether a later pass has to end in the same way.

        That holds after a return, a suspension or a permanent failure. A retry after any other
        error may take another path. [RUN-ORDER]
        """
        if self._state.lost is not None or self._state.aborted is not None:
            return False
        has_no_error = self._state.suspended or _has_returned(self._task)
        if has_no_error or self._failures.final_steps:
            return True
        error = retrieve_error(self._task)
        return error is not None and all(
            isinstance(leaf, (StepFailed, GiveUp, Cancelled)) for leaf in leaves(error)
        )

    # Stage 4: return the outcome, or raise

    def _outcome(self) -> Finished[T] | tuple[Wait, ...]:
        """Returns what the end of the main task means for the pass, or raises it."""
        error = None
        try:
            if self._state.lost is not None:
                raise Fenced(*self._state.lost.args)
            if self._state.aborted is not None:
                raise self._state.aborted
            has_returned = _has_returned(self._task)
            error = self._function.error_of(self._task)
            if self._state.suspended:
                waited_for = [wait.key for wait in self._state.suspended]
                if error is not None and all(map(_follows_hidden_suspension, leaves(error))):
                    self.hidden = tuple(sorted(waited_for))
                    return self._state.suspended
                if error is None or isinstance(error, Cancelled):
                    self.hidden = tuple(sorted(set(waited_for))) if has_returned else ()
                    return self._state.suspended
                if self._is_failure_waiting(error):
                    return self._state.suspended
            if error is None:
                error = self._calls.failure()
            if error is not None:
                raise error
            if not has_returned:
                raise DurableError(
                    f"the function of workflow {self._workflow!r} was cancelled, or suspended, by "
                    "itself"
                )
            check_all_awaited(self._replay.names.not_awaited, self._workflow)
            # The stored form is not really a `T`: whoever reads the result parses it.
            return Finished(cast(T, self._as_stored(self._task.result())))
        finally:
            del error

    def _as_stored(self, value: object) -> object:
        """Returns the workflow function's result as read back from the store.

            return {"cancelled:": "three orders"}

        This result is refused, or clients would read the result as a cancellation.
        Test: `test_a_result_cannot_pass_for_a_cancellation`.
        """
        if isinstance(value, Again):
            return Again(self._records.as_stored(INPUT, cast("Again[object]", value).value))
        stored = self._records.as_stored(OUTCOME, value)
        if isinstance(history.read_outcome(stored), Failed):
            raise DurableError(
                f"workflow {self._workflow!r} returned a dict with the key "
                "'cancelled:', which is reserved for cancelled workflows"
            )
        return stored

    def _leave_failures_in_background(self) -> None:
        """Hands failed background steps to the worker, unless `Cancelled` is yet to be raised.

        Clauses: [RUN-CAUGHT-BACKGROUND]
        """
        if self._cancellation.is_delivered or not self._cancellation.is_noticed:
            self._failures.leave_in_background()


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
