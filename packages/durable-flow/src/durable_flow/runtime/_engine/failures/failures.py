"""`Failures`: decides whether a step's exception is recorded, or the workflow is retried."""

import asyncio
from collections.abc import Callable, Collection, Mapping
from functools import cached_property

from durable_core import keys
from durable_core.contract import Wait
from durable_core.engines.failures import MissingClasses, log, steps_behind
from durable_core.engines.records import advice_on_caught, read_caught, replayed
from durable_flow.runtime import history
from durable_flow.runtime._engine.branches import branch
from durable_flow.runtime._engine.failures.postponed import PostponedCleanup
from durable_flow.runtime._engine.failures.unread import Unread
from durable_flow.runtime._engine.failures.unrecorded import Unrecorded
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime._engine.suspension import Call, Calls, Ended
from durable_flow.runtime._functions.scope import scope
from durable_flow.runtime._introspection.blocks import (
    BlockKind,
    blocks_around,
    blocks_around_caller,
)
from durable_flow.runtime._introspection.futures import error_in, has_failed_sibling
from durable_flow.runtime._introspection.tasks import Task, handled_exceptions

# The most calls of a postponed cleanup that raise in one pass. `Failures._refuse` says why.
_MOST_REFUSALS = 200


class Failures:
    """Tracks the exceptions, other than `StepFailed`, that steps raise into the workflow in a pass.

    Attributes:
        unrecorded: Keeps the exceptions until recorded.
        errors: The last exception of each step, while unrecorded. Most passes have none.
        will_retry: Says whether the workflow is retried after an error. Without this function
            nothing is retried, as under `resume`. A worker sets the function for each turn.
        is_enabled: Whether exceptions are recorded at all.
        thread: For a workflow in a thread: the exception that the thread handles, and the enclosing
            blocks.
        is_postponing: Whether new calls are refused or wait, because the pass will be repeated.
        final_steps: The steps whose recorded exceptions have ended the workflow.
        missing: The classes that replayed exceptions have had to do without.
    """

    def __init__(
        self,
        calls: Calls,
        records: Records,
        unrecorded: Unrecorded,
        will_retry: Callable[[BaseException], bool] | None,
        *,
        is_enabled: bool,
    ) -> None:
        self._calls = calls
        self._records = records
        self.unrecorded = unrecorded
        self.errors: dict[str, Exception] = self.unrecorded.errors
        # The new calls of branches that have not seen an unrecorded exception, each with whether
        # the failing task has woken that branch. `before_work` decides if they may begin.
        self._undecided: dict[str, bool] = {}
        # An exception that no branch had read when a call was last postponed. The workflow is
        # retried for it.
        self._left_unread: Exception | None = None
        self.is_postponing: bool = False
        self._postponed_calls = 0
        # The calls of a postponed cleanup that have raised the propagating exception instead of
        # running.
        self._refused: set[str] = set()
        self._postponed: PostponedCleanup | None = None
        self.will_retry = will_retry
        self.is_enabled = is_enabled
        self.thread: tuple[BaseException, list[BlockKind]] | None = None
        self._thread_at_rest: asyncio.Event = asyncio.Event()
        self._thread_at_rest.set()
        self.final_steps: list[str] = []
        self.missing: MissingClasses = MissingClasses()
        self._left_in_background: dict[str, Exception] = {}
        self._logged_as_delayed: set[str] = set()

    @cached_property
    def _unread(self) -> Unread:
        return Unread(self._calls.lane)

    def retry_by(self, will_retry: Callable[[BaseException], bool] | None) -> None:
        """Sets the function that says whether an error is retried, or `None` if none is."""
        self.will_retry = will_retry

    def follow_thread(self, handling: tuple[BaseException, list[BlockKind]] | None) -> None:
        """Sets the exception that a `def` workflow's thread handles, and the blocks it is in."""
        self.thread = handling

    def mark_thread_running(self) -> None:
        """Makes other branches wait while an exception may propagate in the workflow's thread."""
        if self.errors:
            self._thread_at_rest.clear()

    def mark_thread_waiting(self) -> None:
        """Undoes `mark_thread_running`."""
        self._thread_at_rest.set()

    def limit_final_steps(self, steps: list[str]) -> None:
        """Narrows `final_steps`, the steps that `revive` runs again, to `steps`."""
        self.final_steps = steps

    # When a step raises

    def replayed(self, key: str, record: object) -> Exception | None:
        """Rebuilds the exception in a record. Returns `None` unless the workflow had caught it."""
        caught = read_caught(record)
        workflow = self._records.workflow
        return None if caught is None else replayed(workflow, key, caught, self.missing)

    def take_repeated(self, key: str) -> object:
        """Takes the record of a step's next exception, if the workflow then repeated the step.

        Such an exception has no position in the recorded order, so a replay raises it immediately:

            for _ in range(3):
                with suppress(ConnectionError):
                    return await run.step("ship", ship)  # only the last exception has a position
            await run.step("refund", refund)

        Test: `test_all_attempts_of_a_loop_are_replayed_before_its_fallback`.

        In a loop, a `TaskGroup` gets one exception in each round. So this returns `None` in a task
        that the group is about to cancel.
        Test: `test_a_replay_has_no_round_left_if_several_steps_have_used_them_up`.
        """
        if not self.has_repeated(key) or has_failed_sibling(self._calls.current_task()):
            return None
        return self._records[self._records.caught.upcoming(self._records, key).popleft()]

    def has_repeated(self, key: str) -> bool:
        """Returns whether the workflow repeated a step after its next recorded exception."""
        upcoming = self._records.caught.upcoming(self._records, key)
        caught = read_caught(self._records[upcoming[0]]) if upcoming else None
        return caught is not None and caught.is_repeated and key not in self._calls.each_of

    def track_error(self, error: Exception, causes: Mapping[str, Exception]) -> list[str]:
        """Notes that a call raises `error`. Returns the steps whose exceptions were replayed.

        `causes` are the exceptions of the call's steps: an `each` may have several.
        """
        replayed: list[str] = []
        is_in_workflow = scope.get() is self._calls.mark and not self._calls.state.is_over
        may_record = self.is_enabled and is_in_workflow
        for key, cause in causes.items():
            if key in self._refused:  # This step of a `run.each` was postponed, and has not run.
                continue
            if upcoming := self._records.caught.upcoming(self._records, key):
                caught = read_caught(self._records[upcoming.popleft()])
                self.unrecorded.add_recorded(
                    key, error, caught is not None and caught.is_for_cleanup
                )
                self.unrecorded.keep_position(key)
                replayed.append(key)
            elif may_record and self._has_no_record(key):
                self.unrecorded.add(key, error, cause)
                self._unread.follow(self._calls.current_task())
        return replayed

    def _has_no_record(self, key: str) -> bool:
        records = self._records
        return records.result_of(key) is None and not history.is_outcome_unknown(records, key)

    # The workflow's next call

    def check_call(self, key: str, called: Collection[str]) -> None:
        """Decides whether a new call requires the unrecorded exceptions of steps to be recorded.

        A call in a postponed cleanup raises the propagating exception instead.

            while True:
                with suppress(ConnectionError):
                    await run.step("pack", pack)
                    return await run.step("ship", ship)  # raises once

        The second call of "pack" only returns the record, so the exception of "ship" needs no
        record.
        Test: `test_a_loop_that_repeats_an_earlier_step_too_records_no_exception`.
        """
        is_in_workflow = scope.get() is self._calls.mark and not self._calls.state.is_over
        if not is_in_workflow or key == keys.INPUT:
            return
        if self.is_postponing:
            if self._is_any_cleanup_running():
                self._refuse(key)
            return
        if self.unrecorded.begin_repetition(key):
            return
        is_repeated_by_loop = key in called and key not in self.unrecorded.recorded
        if is_repeated_by_loop:
            return
        steps = self.unrecorded.steps_in_view()
        is_cleanup = bool(steps) and self.is_passing_through_cleanup(steps)
        if is_cleanup and self.will_retry is None:
            return
        if is_cleanup and self._may_postpone_cleanup():
            self._refuse(key)
        seen = [step for step in steps if is_cleanup or not self._is_bystander(step)]
        self.unrecorded.make_due(seen, is_for_cleanup=is_cleanup)
        if len(seen) < len(steps):
            self._undecided[key] = any(map(self._has_woken_its_creator, steps))

    def _has_woken_its_creator(self, step: str) -> bool:
        """Returns whether the caller created a failed step's task, and was woken by the failure.

            await asyncio.wait([asyncio.create_task(ship())])  # nobody reads its exception
            if not shipped:
                await run.step("refund", refund)

        Test: `test_a_branch_may_learn_of_the_exception_without_getting_it`.
        """
        raised = self.unrecorded.raised[step]
        is_creator = raised.path.startswith(branch.get().path + "/")
        return is_creator and raised.cause == self._calls.lane.causes

    def _is_bystander(self, step: str) -> bool:
        """Returns whether the running task has neither received nor is handling a step's error."""
        if self.unrecorded.raised[step].task is self._calls.current_task():
            return False
        handled, _ = self._handled()
        return handled is None or step not in steps_behind(handled, self.errors)

    async def _decide_when_quiet(self, *, is_woken: bool) -> None:
        """Decides whether the call of a branch that has not seen an exception follows from it.

        It first waits until the exception has propagated as far as it will.

            async def one(name):
                async with lock:
                    await run.step(name, work)  # "ship" raises, and "mail" gets the lock

            await asyncio.gather(one("ship"), one("mail"))

        The sibling makes a call while the exception is still propagating out of the workflow
        function. That call does not follow from the exception, and must not prevent the retry.
        Test: `test_a_sibling_that_gets_the_lock_of_a_failing_branch_records_nothing`.

        In a `def` workflow the exception still has to pass through the thread. The pass's `Lane`
        holds the sibling back meanwhile, but not once a shutdown has cancelled the main task. The
        sibling would then end, and run its `finally`, beside the thread.
        Test: `test_a_sibling_waits_for_the_thread_to_unwind_also_at_a_shutdown`.
        """
        await self._calls.lane.until_quiet()
        while not self._thread_at_rest.is_set():
            await self._thread_at_rest.wait()
            await self._calls.lane.until_quiet()
        main_task = self._calls.main_task
        has_raised = main_task is None or (main_task.done() and not self._calls.state.has_returned)
        if has_raised:
            raise Ended("the workflow function has raised")
        steps = [] if self.is_postponing else self.unrecorded.steps_in_view()
        is_cleanup = bool(steps) and self.is_passing_through_cleanup(steps)
        if is_cleanup and self.will_retry is None:
            return
        unread = self._unread_in_view() if steps and not is_woken else []
        is_retry_first = any(map(self.is_retried, unread))
        is_cleanup_postponed = is_cleanup and not is_retry_first and self._may_postpone_cleanup()
        if is_retry_first or is_cleanup_postponed:
            self._postpone()
        else:
            self.unrecorded.make_due(steps, is_for_cleanup=is_cleanup or bool(unread))

    def _unread_in_view(self) -> list[Exception]:
        """Returns the exceptions that no branch has read, but that may have had visible effects."""
        if self.unrecorded.is_left_to_cancellation:
            return []
        in_view = {step: self.errors[step] for step in self.unrecorded.steps_in_view()}
        callers = () if self._calls.order is None else self._calls.order.callers()
        return [error for error in self._unread.errors(callers) if steps_behind(error, in_view)]

    def _unread_to_retry(self) -> Exception | None:
        """Returns an unread exception for which the workflow is retried before any new call runs.

        Clauses: [RUN-CAUGHT-UNREAD]
        """
        return next(filter(self.is_retried, self._unread_in_view()), None)

    def _may_postpone_cleanup(self) -> bool:
        """Returns whether a later pass will retry the failed step, or raise `Cancelled` in it."""
        passing = self._passing()
        error = passing if isinstance(passing, Exception) else next(reversed(self.errors.values()))
        return self.is_retried(error) or self.unrecorded.is_left_to_cancellation

    def is_retried(self, error: Exception) -> bool:
        """Returns whether the workflow is retried if the pass ends with an error."""
        return self.will_retry is not None and self.will_retry(error)

    def _postpone(self) -> None:
        """Leaves a new call, and all later calls, to the next pass. [RUN-CAUGHT-CLEANUP]

            with suppress(ConnectionError):
                try:
                    await run.step("ship", ship)  # raises
                finally:
                    await run.step("release", release)  # is refused: a retry may follow
            await run.step("refund", refund)  # but the workflow has caught the exception

        `_refuse` only keeps "release" from running. Unless the pass remembers the refusal, "refund"
        runs and "release" is lost. So "refund" waits, `settle` records the exception, and the next
        pass runs both.
        Test: `test_cleanup_runs_if_the_exception_is_caught_further_out`.

        A call is also postponed, outside any cleanup, after an exception that no branch has read:
        see the module `unread`.
        """
        if not self.is_postponing:
            self.is_postponing = True
            self._calls.never_keep()  # the next pass has to replay, so do not cache this one
            for step in self.errors:
                self.unrecorded.keep_position(step)
        self._postponed_calls += 1

    def _refuse(self, key: str) -> None:
        """Raises the propagating exception in a call of a postponed cleanup, which does not run.

            try:
                await run.step("ship", ship)  # raises once
            finally:
                await run.step("release", release)  # must not run before the retry of "ship"

        Test: `test_cleanup_waits_for_the_retry`.

        A cleanup that repeats "release" until success would spin. So after `_MOST_REFUSALS` the
        call waits.
        Test: `test_a_loop_in_a_postponed_cleanup_is_not_refused_forever`.
        """
        self._postpone()
        if self._postponed_calls <= _MOST_REFUSALS:
            self._postponed = self._postponed or PostponedCleanup(self._calls, self._passing())
            self._refused.add(key)
            raise self._passing()

    # Which blocks the workflow is in

    def _handled(self) -> tuple[BaseException | None, list[BlockKind]]:
        """Returns the exception that the caller is handling, and the blocks that it is in.

        If the caller handles several, the exception of a step is preferred.
        """
        task = self._calls.current_task()
        blocks = blocks_around_caller(task)
        exceptions = handled_exceptions(task) if blocks else []
        of_steps = [one for one in exceptions if steps_behind(one, self.errors)]
        handled = next(iter(of_steps or exceptions), None)
        if self.thread is None or task is not self._calls.main_task:
            return handled, blocks
        return handled or self.thread[0], [*blocks, *self.thread[1]]

    def _passing(self) -> BaseException:
        """Returns the exception that the caller is handling, or else the latest one of a step."""
        handled, _ = self._handled()
        return next(reversed(self.errors.values())) if handled is None else handled

    def is_passing_through_cleanup(self, steps: list[str]) -> bool:
        """Returns whether the exception of any of the steps is propagating through a cleanup.

        In two kinds of cleanup the caller does not handle that exception itself. If these kinds
        were missed, "release" would run, and the workflow would not be retried.

            finally:  # of a task that the workflow cancels because "ship" has raised
                await run.step("release", release)

        Test: `test_the_cleanup_of_a_task_that_is_cancelled_for_a_failure_waits_for_the_retry`.

            finally:  # "ship" has raised
                await asyncio.shield(run.step("release", release))  # in a task of its own

        Test: `test_cleanup_waits_for_the_retry`.
        """
        handled, blocks = self._handled()
        if handled is not None:
            # The caller may be cancelled because of the failure, as when a `TaskGroup` cancels the
            # siblings of a failed task.
            is_side_effect = isinstance(handled, (asyncio.CancelledError, GeneratorExit))
            if is_side_effect or steps_behind(handled, self.errors):
                return blocks[0] is BlockKind.CLEANUP
        # The cleanup may have started the caller's task, as `shield` and `gather` do.
        tasks = {self.unrecorded.raised[step].task for step in steps}
        if any(error_in(task) is not None for task in tasks):
            tasks.update(self._calls.lane.branches())
        tasks.discard(self._calls.current_task())
        return any(self._blocks_of(task)[:1] == [BlockKind.CLEANUP] for task in tasks)

    def _is_any_cleanup_running(self) -> bool:
        if BlockKind.CLEANUP in self._handled()[1]:
            return True
        others = set(self._calls.lane.branches()) - {self._calls.current_task()}
        return any(BlockKind.CLEANUP in self._blocks_of(task) for task in others)

    def _blocks_of(self, task: Task) -> list[BlockKind]:
        in_thread = self.thread[1] if self.thread and task is self._calls.main_task else []
        return [*blocks_around(task), *in_thread]

    # Before a new call begins

    async def before_work(self, call: Call) -> None:
        """Records the exceptions from which a new call follows, or makes the call wait."""
        if call.made_in is not self._calls.mark:
            return
        if call.key in self._undecided:
            await self._decide_when_quiet(is_woken=self._undecided.pop(call.key))
        elif self.is_postponing:
            await self._calls.lane.until_quiet()
        while self.is_postponing:
            # Look now: as the pass unwinds, a `finally` may cancel the task and so hide its error.
            # Test: `test_the_workflow_recovers`.
            self._left_unread = self._unread_to_retry()
            await self._calls.wait_for(call, Wait("time", keys.AGAIN + call.key, None))
        if self.unrecorded.due:
            self._calls.state.raise_if_over()
            await self.unrecorded.record_due()
        self._log_delayed_retries()

    # Background tasks [RUN-CAUGHT-BACKGROUND]

    def in_background(self) -> list[str]:
        """Returns the steps whose unrecorded exceptions have ended the tasks that called them."""
        return [step for step in self.errors if self._has_ended_its_task(step)]

    def _has_ended_its_task(self, step: str) -> bool:
        task = self.unrecorded.raised[step].task
        ending = error_in(task)
        return ending is not None and bool(steps_behind(ending, {step: self.errors[step]}))

    def _log_delayed_retries(self) -> None:
        """Warns of failed background steps whose retry has been delayed for a lease duration.

        Such a step is retried only in the next pass, and here the pass does not end:

            reminder = asyncio.create_task(run.step("remind", remind))  # raises
            while not await run.step(f"poll {next(numbers)}", poll):
                await asyncio.sleep(10)

        Ending the pass instead would break an `asyncio.timeout` around the loop. See
        `test_a_workflow_that_never_waits_logs_it`.
        """
        claim = self._records.claim
        for step, raised in self.unrecorded.raised.items():
            if step in self._logged_as_delayed or raised.visibility.was_awaited:
                continue
            if claim.since(raised.at) >= claim.alive and self._has_ended_its_task(step):
                self._logged_as_delayed.add(step)
                log.warning(
                    "%s: step %r in a background task failed with %s, and is not retried while "
                    "other branches run: give the step retry=, or pause them with run.sleep",
                    claim.holder.workflow,
                    step,
                    type(self.errors[step]).__name__,
                )

    def unread_at_end(self) -> list[str]:
        """Returns the steps of `in_background` on which the workflow has not acted in this pass."""
        steps = self.in_background()
        if self._calls.state.suspended:
            return steps
        return [step for step in steps if not self.unrecorded.raised[step].visibility.was_awaited]

    def leave_in_background(self) -> None:
        """Keeps the exceptions of `unread_at_end` for the worker, which schedules a retry.

            reminder = asyncio.create_task(run.step("remind", remind))  # raises once
            await run.awaiting("approved", bool)

        Otherwise "remind" would not run again before the signal comes.
        Test: `test_it_is_logged_and_retried`.
        """
        if self.will_retry is not None:
            self._left_in_background = {step: self.errors[step] for step in self.unread_at_end()}

    def take_left_in_background(self) -> dict[str, Exception]:
        """Returns the exceptions that `leave_in_background` has kept, and drops them.

        Their tracebacks refer to this object, so keeping them would make a reference cycle.
        """
        left, self._left_in_background = self._left_in_background, {}
        return left

    # The end of the pass

    async def settle(self, error: BaseException | None, *, is_suspended: bool) -> tuple[Wait, ...]:
        """Records the exceptions that need a record, once the workflow function has ended.

        Returns a wait that makes the next pass due now, if the next pass has to run a postponed
        cleanup. Raises an exception that nobody has read, if the workflow is to be retried for the
        exception.
        """
        await self.unrecorded.record_due()
        if self.is_postponing:
            return await self._settle_postponed(error, is_suspended=is_suspended)
        if error is not None and not steps_behind(error, self.errors):
            self.final_steps = steps_behind(error, self.unrecorded.recorded)
        if self.errors and self._calls.state.has_returned and keys.PARENT in self._records:
            await self._record_for_parent()
        return ()

    async def _record_for_parent(self) -> None:
        """Records the exceptions that a child has caught, before its parent gets the result.

            except ConnectionError:  # of "ship"
                return "not shipped"  # the parent refunds, and this worker dies before it finishes

        Clauses: [RUN-CAUGHT-RETURN]
        """
        if not self._calls.state.suspended:
            unread = self.unread_at_end()
            caught = [step for step in self.unrecorded.steps_in_view() if step not in unread]
            self.unrecorded.make_due(caught, is_for_cleanup=False)
            await self.unrecorded.record_due()

    async def _settle_postponed(
        self, error: BaseException | None, *, is_suspended: bool
    ) -> tuple[Wait, ...]:
        """Implements `settle` for a pass that has postponed calls.

            await asyncio.wait([shipping, mailing])  # the step of `shipping` has raised

        The suspension ends `mailing`, so the function returns. That return does not count, or the
        failed step would get no retry.
        Test: `test_a_return_that_only_hides_the_suspension_does_not_prevent_the_retry`.
        """
        if not is_suspended:
            if isinstance(error, Exception) and self.is_retried(error):
                return ()
        elif not self._calls.state.has_returned or self._calls.state.is_return_ignored:
            unread = self._left_unread or self._unread_to_retry()
            if unread is not None:
                raise unread
        steps = self.unrecorded.steps_in_view()
        self.unrecorded.make_due(steps, is_for_cleanup=True)
        await self.unrecorded.record_due()
        return (Wait("time", next(iter(steps), keys.AGAIN), self._records.claim.now()),)

    @property
    def advice(self) -> str:
        """The advice for the reason of a failure that is final because the workflow caught it.

        It is empty unless an `except` block has caused the record of one of `final_steps`.
        """
        caught = [step for step in self.final_steps if step not in self.unrecorded.for_cleanup]
        if not caught:
            return ""
        return advice_on_caught(caught[0])

    def close(self) -> None:
        """Drops the references to tasks and frames when the pass is over."""
        self.unrecorded.clear()
        if self._postponed is not None:
            self._postponed.close()
        self.will_retry = self.thread = self._postponed = self._left_unread = None
