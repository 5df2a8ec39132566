"""`WorkflowFunction`: calls the workflow function, and lets its other branches clean up."""

import asyncio
from collections.abc import Awaitable, Callable
from weakref import ref

from durable_core.engines.failures import is_exception_group, leaves
from durable_core.engines.steps import Again, result_as_declared
from durable_core.errors import (
    Cancelled,
    DurableError,
    Fenced,
    GiveUp,
    Interruption,
    StepFailed,
    Suspended,
)
from durable_flow.runtime._engine.cancellation.failed_calls import lets_others_clean_up
from durable_flow.runtime._engine.passes.siblings import end_siblings
from durable_flow.runtime._engine.replay import Replay
from durable_flow.runtime._functions.scope import running, scope
from durable_flow.runtime._functions.streams import current
from durable_flow.runtime._functions.workflow_functions import call_workflow_function
from durable_flow.runtime._introspection.futures import retrieve_error
from durable_flow.runtime._introspection.tasks import Task


class WorkflowFunction:
    """Runs the workflow function of one pass, and works out which error it has ended with."""

    def __init__(self, replay: Replay) -> None:
        self._replay = replay
        self._calls = replay.calls
        self._records = replay.records
        self._cancellation = replay.cancellation
        self._workflow = replay.workflow
        # The branches that were still running when the function raised `Cancelled`.
        self._left_behind: list[Task] = []

    async def call[R, T](
        self, function: Callable[[R], Awaitable[T]], run: R, may_be_outdated: Callable[[], bool]
    ) -> T:
        """Calls the workflow function, in the main task.

            sys.exit(2)  # in the workflow function

        `SystemExit` and `GeneratorExit` become a failure of the pass, or these exceptions would
        reach the worker. Test: `test_step_exit_out_of_a_body_is_a_failure_of_the_pass`.

        `may_be_outdated` returns `ActivePass.may_be_outdated`.
        """
        await self._calls.lane.entered()
        scope.set(self._calls.mark)
        current.set(self._records.stream)
        running.set(ref(run))
        try:
            try:
                value = await call_workflow_function(
                    function, run, self._workflow, self._replay.names.not_awaited
                )
            except BaseException as ending:
                await self._before_failure(ending, may_be_outdated)
                raise
            if self._calls.sagas is not None:
                await self._calls.sagas.before_end(None)
        except (SystemExit, GeneratorExit) as left:
            if isinstance(left, GeneratorExit) and scope.get() is not self._calls.mark:
                # The coroutine is being closed from outside its task, as by the garbage collector.
                raise
            raise DurableError(
                f"the function of workflow {self._workflow!r} raised {type(left).__name__}({left})"
            ) from left
        except (Cancelled, StepFailed, BaseExceptionGroup) as error:
            self._replay.collected.judge_error(error)
            if all(
                lets_others_clean_up(self._cancellation, self._records, one)
                for one in leaves(error)
            ):
                self._wait_for_branches()
            raise
        value = result_as_declared(function, value)
        if self._cancellation.is_noticed:
            self._raise_cancelled_at_return(value)
        self._calls.state.mark_returned()
        return value

    def _raise_cancelled_at_return(self, value: object) -> None:
        """Raises a `Cancelled` that the function has overlooked, or that no call could raise."""
        if (overlooked := self._cancellation.reaction.take_overlooked()) is not None:
            self._wait_for_branches()
            raise overlooked
        if issubclass(type(value), Again):
            try:
                self._cancellation.stage.deliver_at_restart(self._replay.called)
            except Cancelled:
                self._wait_for_branches()
                raise

    async def _before_failure(
        self, ending: BaseException, may_be_outdated: Callable[[], bool]
    ) -> None:
        """Before the function's exception ends it, ends open sagas and lets branches clean up."""
        try:
            if self._calls.sagas is not None:
                await self._calls.sagas.before_end(ending)
        except (GiveUp, Cancelled) as instead:
            await end_siblings(self._replay, instead, may_be_outdated=may_be_outdated())
            raise
        if isinstance(ending, Exception):
            await end_siblings(self._replay, ending, may_be_outdated=may_be_outdated())

    def _wait_for_branches(self) -> None:
        """Lets the other branches of a cancelled workflow clean up. [RUN-CANCEL-BRANCHES]

            await asyncio.gather(book(run, "a"), book(run, "b"))  # raises as soon as "a" has

        Test: `test_each_branch_cleans_up_although_gather_has_raised`.
        """
        self._left_behind = self._cancellation.waker.other_branches()
        if self._left_behind:
            self._calls.state.mark_returned()

    def error_of[T](self, task: asyncio.Task[T]) -> BaseException | None:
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
                return leaf  # the workflow called the store directly, and found the claim lost
        if is_exception_group(error):
            rest = error.split(Suspended)[1]
            if rest is not None and rest.split(Cancelled)[1] is None:
                # a `TaskGroup` has wrapped `Cancelled` in an exception group
                return next(leaves(rest))
            return rest
        return None if isinstance(error, Suspended) else error

    def forget(self) -> None:
        """Lets go of the tasks, whose frames refer to the pass."""
        self._left_behind = []
