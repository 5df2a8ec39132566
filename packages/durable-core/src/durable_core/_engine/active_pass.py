"""One pass of a workflow function: it admits each call, and decides how the pass ends.

Two things end a pass early, and stay in force whatever the function catches. A *wait* suspends it,
and each later call raises that suspension, also a call in `finally`. A *stop* is `NeedsFlow`, a
lost claim (`Fenced`), or an error that the workflow must not catch (`Halted`).
"""

import asyncio
import sys
from asyncio.tasks import sleep
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from typing import NoReturn, cast

from durable_core import keys
from durable_core._engine.calls import Call, Names, Request
from durable_core._engine.failures import Failures
from durable_core._engine.function_task import FunctionTask, Gathered, watch_gathers
from durable_core._engine.progress import Progress
from durable_core._engine.records import Halted, Records
from durable_core._engine.scope import is_in_call, running
from durable_core._steps.unawaited import NotAwaited, check_all_awaited
from durable_core.contract import Catalog, Finished, Wait
from durable_core.errors import (
    DuplicateStep,
    DurableError,
    Fenced,
    HistoryLeft,
    NeedsFlow,
    Swallowed,
    suspension,
)
from durable_core.history._later_waits import signal_of
from durable_core.history._reasons import kind_of
from durable_core.history._retries import next_attempt_due

_STOPS = NeedsFlow, Fenced, Halted


class ActivePass[E]:
    """Calls a workflow function once.

    Args:
        records: The loaded history.
        will_retry: Tells whether the workflow is retried if the pass ends with an exception.
        catalog: As for `Progress`.

    Attributes:
        empty_reads: The keys for the reads of the inbox that found nothing, until recorded.
        read_answers: The answers of clients that the function has read since its last step.
    """

    def __init__(
        self,
        records: Records[E],
        will_retry: Callable[[BaseException], bool],
        catalog: Catalog | None = None,
    ) -> None:
        self.records = records
        self.workflow: str = records.workflow
        self.names: Names = Names(records.workflow)
        self.progress: Progress[E] = Progress(records, catalog)
        self.failures: Failures[E] = Failures(records, self.names)
        self.empty_reads: list[str] = []
        self.read_answers: list[str] = []
        self._will_retry = will_retry
        self._waits: dict[str, Wait] = {}
        self._stop: BaseException | None = None
        self._task: FunctionTask[object] | None = None
        self._gathered: Gathered = {}
        # The names of the sleeps, signals and receives in the gathers that have failed.
        self._left_waits: set[str] = set()
        self._not_awaited: NotAwaited = {}
        self._recording = asyncio.Lock()
        # An exception that is being handled outside the event loop, as in `except ImportError:
        # asyncio.run(main())`. It does not put the workflow in a handler.
        self._around_loop = sys.exception()

    # Running the workflow function

    async def execute[T](self, function: Callable[[], Awaitable[T]]) -> Finished[T] | list[Wait]:
        """Returns the function's result, or what it waits for.

        Raises: `NeedsFlow`, `HistoryLeft`, `Fenced`, `Swallowed`, and what the function raises.
        """
        try:
            return await self._end(await self._run_to_end(function))
        except Halted as halted:
            error = halted.error
        raise error

    async def _run_to_end[T](self, function: Callable[[], Awaitable[T]]) -> asyncio.Task[T]:
        task = self._task = FunctionTask(self._call_function(function))
        try:
            await asyncio.wait([task])
            self._refuse_own_tasks()
            self._stop_if_outdated()
            stop = self._stop
        finally:  # from now on no call begins, not even in the function's `finally`
            self._stop = self._stop or Fenced(self.workflow, self.records.claim.holder.token)
            if task.cancel():
                await asyncio.wait([task])
            if not task.cancelled():
                task.exception()  # retrieved, so that asyncio does not log it
        if isinstance(stop, Halted) and isinstance(stop.error, DuplicateStep):
            # A deploy may have caused the duplicate name, so this may raise `HistoryLeft`.
            await self._end_failed(stop.error)
        if stop is not None:
            raise stop
        return task

    @property
    def errors(self) -> list[BaseException]:
        """The exceptions that the pass still holds, and with them the variables of their frames."""
        tasks = [] if self._task is None else [self._task, *self._gathered]
        raised = (task.exception() for task in tasks if task.done() and not task.cancelled())
        return [error for error in raised if error is not None] + self.failures.errors

    async def _call_function[T](self, function: Callable[[], Awaitable[T]]) -> T:
        running.set(self)
        is_in_call.set(False)
        try:
            return await watch_gathers(function(), self._run_gather)
        except SystemExit as exited:  # asyncio would let it end the whole worker
            raise DurableError(f"workflow {self.workflow!r} raised {exited!r}") from exited

    def _refuse_own_tasks(self) -> None:
        """Stops the pass if the function has left a task running, whose calls would be lost."""
        for task in asyncio.all_tasks():
            context = task.get_context()
            if context.get(running) is self and not context.get(is_in_call):
                self._note_refusal("has left a task running, or a generator without `aclosing`")

    async def _end[T](self, task: asyncio.Task[T]) -> Finished[T] | list[Wait]:
        if task.cancelled():
            raise DurableError(f"workflow {self.workflow!r} raised CancelledError")
        error = task.exception()
        if self._waits:
            return await self._end_suspended(has_returned=error is None)
        if error is not None:
            await self._end_failed(error)
        return await self._end_finished(task.result())

    async def _end_finished[T](self, value: T) -> Finished[T]:
        check_all_awaited(self._not_awaited, self.workflow)
        await self.progress.check_return()
        self.failures.note_going_on()
        await self.failures.record_due()
        return Finished(value)

    async def _end_failed(self, error: BaseException) -> NoReturn:
        """Raises the exception with which the workflow function has ended.

        If it would fail the workflow permanently, but the history has a step result that this
        replay has not reached, the code has probably changed: raises `HistoryLeft` instead.
        """
        self.progress.reach([])
        is_final = self.failures.why_final(error) or not self._will_retry(error)
        if is_final and (step := await self.progress.find_result()) is not None:
            raise HistoryLeft(self.workflow, step, f"fail with {kind_of(error)}") from error
        raise error

    async def _end_suspended(self, *, has_returned: bool) -> list[Wait]:
        if has_returned:
            raise Swallowed(self.workflow, tuple(sorted(self._waits)))
        # One call of a gather has raised while another waits, perhaps for the effect of the step
        # that raised. So retry the workflow instead of suspending it.
        for error in self.failures.unrecorded.values():
            if self._will_retry(error):
                raise error
        self.failures.note_going_on()
        await self.record_what_is_due()
        # `run.patched` needs these records to know that the workflow has got past these waits.
        for answer in self.read_answers:
            await self.records.record_own(keys.ANSWERED + answer, None)
        return list(self._waits.values())

    # The calls that the workflow function makes

    def call[T](
        self, request: Request, work: Callable[[], Awaitable[T]]
    ) -> Coroutine[object, None, T]:
        """Returns the coroutine of a call, which does `work` if the rules allow it."""
        if request.handled is self._around_loop:
            request.handled = None
        call = Call(self._not_awaited, request, self._admit_and_perform(request, work))
        # The cast holds because awaiting the call returns the result of `work`.
        return cast("Coroutine[object, None, T]", call)

    def suspend(self, wait: Wait) -> NoReturn:
        """Ends the pass at a wait. It is noted here, because a gather can hide the exception."""
        self._waits[wait.key] = wait
        raise suspension(self.workflow, wait)

    def refuse(self, what: str) -> NoReturn:
        """Ends the pass with `NeedsFlow`. `what` says what the workflow does that needs flow."""
        raise self._note_refusal(what)

    async def record_what_is_due(self) -> None:
        """Records the caught exceptions and empty inbox reads, before the function acts on them."""
        async with self._recording:  # each call of a gather waits for these writes
            await self.failures.record_due()
            while self.empty_reads:
                await self.records.record_own(self.empty_reads[0], None)
                del self.empty_reads[0]

    async def _admit_and_perform[T](self, request: Request, work: Callable[[], Awaitable[T]]) -> T:
        self._not_awaited.pop(request.key, None)
        if is_in_call.get():
            self.refuse(f"calls {request.key!r} inside a step")
        task = asyncio.current_task()
        is_direct = task is self._task
        if is_direct:
            self._admit([request])
        else:
            # An eager task starts before the function awaits its gather, so yield until it has.
            await sleep(0)
            if task is None or self._gathered.get(task) is not request:
                self.refuse(
                    f"calls {request.key!r} in a task or a helper, not directly in a gather"
                )
        del task  # avoids a reference cycle: the traceback of its error has this frame
        outside = is_in_call.set(True)
        try:
            value = await self._perform(request, work)
        except _STOPS as stop:
            if is_direct:  # for a call in a gather, `_end_gather` decides
                self._stop = self._stop or stop
            raise
        except asyncio.CancelledError:
            self._note_refusal(f"has cancelled its call {request.key!r}")
            raise
        finally:
            is_in_call.reset(outside)
        # The pass may have been stopped while it waited for the step's thread to finish.
        if self._stop is not None:
            raise self._stop
        return value

    def _admit(self, requests: Sequence[Request]) -> None:
        """Checks that the next call, or a gather's calls, may begin, and reserves the names."""
        # A replayed call does nothing, and the search for a missing class is slow.
        if any(request.key not in self.records.values for request in requests):
            self._stop_if_outdated()
        self._raise_if_over()
        # The timer of an asyncio timeout is not recorded, so it would not outlive this pass.
        if self._task is not None and self._task.is_in_timeout:
            self.refuse(f"calls {requests[0].key!r} inside a timeout")
        self.failures.note_calls(requests)
        # Reserve all names before any call runs. A failure frees names, so a replay with other
        # timing would otherwise find other duplicates.
        for request in requests:
            if request.needs_own_name:
                self._take_name(request)
        self.progress.reach(requests)
        if self.read_answers and any(request.is_step for request in requests):
            self.read_answers.clear()

    def _take_name(self, request: Request) -> None:
        if self._left_waits and signal_of(request.key) in self._left_waits:
            self.refuse(f"repeats {request.key!r}, which a failed gather may have left waiting")
        try:
            self.names.take(request)
        # A duplicate name is a bug in the workflow, which must not catch it and compensate.
        except DuplicateStep as mistake:
            self._stop = Halted(mistake)
            raise self._stop from None

    async def _perform[T](self, request: Request, work: Callable[[], Awaitable[T]]) -> T:
        if self.failures.has_due or self.empty_reads:
            await self.record_what_is_due()
        may_succeed_next_time = request.is_step or request.method == "awaiting"
        # Any other call fails alike on each replay, so its exception needs no record.
        if not may_succeed_next_time:
            return await work()
        self.failures.raise_recorded(request.key)
        try:
            return await work()
        except Exception as error:
            self.failures.note_raised(request.key, error)
            raise

    def _stop_if_outdated(self) -> None:
        if self._stop is None and (outdated := self.failures.missing.refusal(self.workflow)):
            self._stop = Halted(outdated)

    def _raise_if_over(self) -> None:
        if self._stop is not None:
            raise self._stop
        for wait in self._waits.values():
            raise suspension(self.workflow, wait)

    def _note_refusal(self, what: str) -> BaseException:
        self._stop = self._stop or NeedsFlow(self.workflow, what)
        return self._stop

    # The workflow function's `asyncio.gather` calls

    async def _run_gather(self, gather: asyncio.Future[object], calls: Gathered) -> None:
        """Waits for all calls of a gather, so that the function never sees which ended first.

        If a call fails, the gather raises even while other calls wait for a time, a signal or a
        message. But if a step waits for its next attempt, the workflow is suspended first.
        """
        try:
            self._admit(list(calls.values()))
            self._gathered = calls
            await asyncio.wait([gather, *calls])
        except BaseException:
            for task in calls:
                task.cancel()
            await asyncio.wait([gather, *calls])
            gather.exception()  # retrieved, so that asyncio does not log it
            raise
        self._end_gather(calls, is_collecting=gather.exception() is None)

    def _end_gather(self, calls: Gathered, *, is_collecting: bool) -> None:
        """Raises the gather's failure, its stop or its suspension, if it has any."""
        # Prefer a step's failure. A wait that is still open now may raise in a later pass, and that
        # must not change which exception the gather raises.
        tasks = sorted(calls, key=lambda task: not calls[task].is_step)
        raised = [task.exception() for task in tasks if not task.cancelled()]
        failures = [error for error in raised if isinstance(error, Exception)]
        stops = [error for error in raised if isinstance(error, _STOPS)]
        if failures and not is_collecting and self._may_leave_gather(stops):
            self._waits.clear()
            waits = (call for call in calls.values() if call.may_wait)
            self._left_waits.update(signal_of(call.key) for call in waits)
            raise failures[0]
        self._stop = self._stop or next(iter(stops), None)
        self._raise_if_over()

    def _may_leave_gather(self, stops: Sequence[BaseException]) -> bool:
        has_backoff = any(next_attempt_due(self.records.values, key) for key in self._waits)
        return self._stop is None and not has_backoff and all(map(_is_held, stops))


def _is_held(stop: BaseException) -> bool:
    """Returns whether a call was stopped with `HistoryLeft`, which a failed gather may ignore.

    A wait that the gather abandoned may have no record. On replay it then looks like a new call
    that comes before the recorded steps of the `except` block.
    """
    return isinstance(stop, Halted) and isinstance(stop.error, HistoryLeft)
