"""Rule 7: the end waits for open steps, cleanups and awaited shields. Other waits are cancelled.

    asyncio.create_task(run.step("mail", mail))  # is sent
    asyncio.create_task(remind_every_day(run))  # is cancelled, and runs its `finally`
    return receipt

A task that fails meanwhile fails the workflow, and one that begins new work is refused.
"""

import asyncio
from collections.abc import Callable, Iterable
from functools import partial

from durable_core._failure_report import leaves
from durable_core._kernel.calls import Call
from durable_core._kernel.errors import TaskSwallowed, failure_in
from durable_core._kernel.loop.branch import Branch
from durable_core._kernel.loop.event_loop import WorkflowLoop
from durable_core._kernel.loop.tasks import PatientFuture
from durable_core._kernel.machine.cancellation import Cancellation
from durable_core._kernel.machine.open_calls import OpenCalls
from durable_core.contract import T
from durable_core.errors import Cancelled, DurableError
from durable_core.hooks._scopes import Stopped

_TEARDOWN_ROUNDS = 100
_TEARDOWN_SECONDS = 5.0  # for threads


class End:
    """How the workflow function of one replay has ended, and what is left to do.

    Attributes:
        has_returned: The function has ended, with a value or not.
        error: The exception with which the workflow has failed. `Cancelled` is none.
    """

    def __init__(
        self, loop: WorkflowLoop, calls: OpenCalls, cancellation: Cancellation, main: Branch
    ) -> None:
        self.has_returned = False
        self.error: BaseException | None = None
        self._loop = loop
        self._calls = calls
        self._cancellation = cancellation
        self._main = main
        self._has_cancelled_tasks = False

    @property
    def is_cancelled(self) -> bool:
        """Whether a function that has not failed ends the workflow as cancelled."""
        has_raised = self._main.task.cancelled() or self._main.error is not None
        return has_raised or self._cancellation.is_unheard

    @property
    def is_over(self) -> bool:
        """Whether the workflow has failed, or has nothing left to wait for."""
        return self.error is not None or (self.has_returned and not self._owes_call())

    def _owes_call(self) -> bool:
        return any(map(self._cancellation.is_owed, self._calls))

    def fail(self, error: BaseException) -> None:
        """Fails the workflow with an error that its function has not raised."""
        if self.error is None:
            self.error = error

    def note_return(self) -> None:
        """Notes that the function has ended. Its own exception comes before any other."""
        self.has_returned = True
        if (failure := failure_in(self._main.error)) is not None:
            self.error = failure
        elif self._main.task.cancelled() and self._cancellation.reason is None:
            what = f"the function of workflow {self._calls.workflow!r}"
            self.fail(DurableError(f"{what} was cancelled by itself"))

    def note_end(self, branch: Branch) -> None:
        """Notes the failure of a task that has outlived the function and its own parent."""
        if self._main.task.done() and branch.parent is not None and branch.parent.task.done():
            error = failure_in(branch.error)
            if error and not all(isinstance(leaf, Stopped | Cancelled) for leaf in leaves(error)):
                self.fail(error)

    def refuse_if_late(self, action: Call) -> None:
        """Refuses a step or a child that a task begins after the function's end, but no cleanup."""
        if not self._cancellation.is_protected(action):
            raise TaskSwallowed(self._calls.workflow, (action.key,))

    def next_cancellation(self) -> Callable[[], object] | None:
        """Returns what cancels the waits that are not owed, and in the end all tasks."""
        left = [call for call in self._calls if not self._cancellation.is_owed(call)]
        if waits := [call.future for call in left if call.future and not call.is_patient]:
            return partial(_cancel, waits)
        if self._has_cancelled_tasks or not self._loop.branches or self._owes_call():
            return None
        self._has_cancelled_tasks = True
        return partial(_cancel, list(self._loop.branches))

    async def dispose(self) -> None:
        """Cancels all tasks and closes all generators, until none is left."""
        for _ in range(_TEARDOWN_ROUNDS):
            if not self._loop.branches and not self._loop.generators:
                return
            try:
                async with asyncio.timeout(_TEARDOWN_SECONDS):
                    await self._loop.settle(self._cancel_all)
            except TimeoutError:
                if self._loop.loan is None:  # a `def` workflow's thread has a limit of its own
                    return

    def _cancel_all(self) -> None:
        for call in self._calls:
            if isinstance(call.future, PatientFuture):
                call.future.end_patience()
        cancelled = [task.cancel() for task in list(self._loop.branches)]
        while self._loop.generators and not any(cancelled):
            generator, _ = self._loop.generators.popitem()
            _ = self._loop.create_task(generator.aclose())  # the loop keeps it


def _cancel(futures: Iterable[asyncio.Future[T]]) -> None:
    for future in futures:
        future.cancel()
