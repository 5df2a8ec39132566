"""`Attempt`: runs a step function once, on the application's loop, and records how it ends."""

import asyncio
import math
import time
from asyncio.tasks import sleep
from collections.abc import Awaitable, Callable
from contextlib import nullcontext
from datetime import timedelta
from functools import partial

from durable_core import history, keys
from durable_core._functions.idle_threads import is_waiting_for_thread
from durable_core._functions.pacing import pacer
from durable_core._functions.threads import ReturnedLate, as_async, is_blocking, slots
from durable_core._kernel.calls import Call, Step
from durable_core._kernel.driver.gates import Gates
from durable_core._kernel.driver.outcomes import Outcomes
from durable_core._kernel.driver.passage import Passage
from durable_core._kernel.driver.writer import Writer
from durable_core._kernel.errors import CallInStep
from durable_core._operations.carrying import Attempting, attempting
from durable_core._records.probe import run_probed
from durable_core._step_options import counts_lost, describe_result_type, failures_of
from durable_core._steps.calling import CallingStep
from durable_core._steps.checkpoints import StepCheckpoints
from durable_core._steps.overruns import Overrun, find_threads, running_attempt
from durable_core._steps.transactional import transactional_call
from durable_core._steps.transactions import Committed, WriteLock, as_transaction
from durable_core._steps.wrapping import wrapped
from durable_core._values.step_functions import function_of, is_async_def
from durable_core.contract import Recorded
from durable_core.history._engine_events import Unknown
from durable_core.history._interruptions import Cause, Interrupted
from durable_core.history._lost_attempts import attempt_marker, begun_key, start_marker
from durable_core.hooks._policies import ORDINARY, FlowPolicy

_DONE = Recorded(None, False)  # for the locks and gates around an attempt, which pass it on


class Attempt:
    """One attempt of a step.

    Only the function can be stopped. Once it has returned or raised, that is recorded.

    Attributes:
        has_begun: It may have an effect, so its end has to be recorded.
        is_running: The function has begun, and has not ended.
        has_raised: The function has raised, for the threads that it has left.
        timeout_at: When its timeout is over, by `time.monotonic`.
        cancelled_at: When the workflow's cancellation has stopped it, likewise.
    """

    _function: Callable[[], Awaitable[object]]  # with its arguments and step contexts
    _blocks: bool  # it runs in a thread
    _commits = False  # it records its result itself, in its own transaction
    _write_lock: WriteLock | None = None

    def __init__(self, writer: Writer, call: Call, step: Step) -> None:
        self.policy: FlowPolicy = step.policy
        self.has_begun = False
        self.is_running = False
        self.has_raised = False
        self.timeout_at: float = math.inf
        self.cancelled_at: float = math.inf
        self.checkpoints: StepCheckpoints | None = None
        self._writer = writer
        self._records = writer.records
        self._call = call
        self._options = step.options
        self._step = step
        self._outcomes = Outcomes(writer, call, step)
        self._task: asyncio.Task[object] | None = None  # while it may be cancelled
        self._timer: asyncio.TimerHandle | None = None
        self._passage: Passage | None = None  # if the step has a limit
        self._stopped_by: Cause | None = None
        self._overrun: Overrun | None = None  # once its timeout is over
        self._is_committed = False  # to run to its end, as a step with `at_most_once`

    # Stopping

    @property
    def is_to_stop(self) -> bool:
        """Whether the function was cancelled. One in a thread has to poll this."""
        return self._overrun is not None or self._stopped_by is not None

    def stop(self, cause: Cause, *, may_spare: bool) -> None:
        """Cancels the function, once. With `may_spare`, not that of an `at_most_once` step."""
        if self._stopped_by is None and not (may_spare and self._is_committed):
            self._stopped_by = cause
            if cause == "cancel":
                self.cancelled_at = time.monotonic()
            self.cancel_function()

    def cancel_function(self) -> None:
        """Cancels the function, also a second time."""
        if self._task is not None:
            if self._overrun is not None or self._stopped_by == "cancel":
                find_threads.get()()
            self._task.cancel()

    def would_be_excused(self, error: BaseException) -> bool:
        """Returns whether a worker that stops leaves an attempt uncounted that raises this."""
        shutdown = self._records.claim.shutdown
        if shutdown is None or not self._may_be_excused(error):
            return False
        return shutdown.would_excuse(self._call.key, error)

    def _may_be_excused(self, error: BaseException) -> bool:
        if self._is_committed or counts_lost(self._options) or self._overrun is not None:
            return False
        return not isinstance(error, failures_of(self._options))

    # Running

    async def run(self, calling: CallingStep, gates: Gates) -> None:
        """Makes the attempt. It leaves no ending if it snoozes, is retried, or is stopped."""
        if await self._outcomes.settle_lost_attempt() or self._stopped_by is not None:
            return
        try:
            self._bind(calling)
        except Exception as error:  # such as a transactional step on the wrong store
            await self._writer.add_raised(self._call, error)
            return
        self._task = asyncio.current_task()
        try:
            if (limit := self._options.get("limit")) is None:
                await self._run_with_lock()
            else:
                await gates.run_in_slot(self._call, limit, self._run_with_lock)
        finally:
            self._task = None
            del self._function  # see `close`
            if self.checkpoints is not None:
                await self.checkpoints.close()

    def close(self) -> None:
        """Lets go of the pass, since a task that the function has left keeps `running_attempt`."""
        del self._writer, self._records, self._outcomes, self._call, self._step
        self._passage = self._write_lock = self.checkpoints = None

    def _bind(self, calling: CallingStep) -> None:
        step = self._step
        is_async = is_async_def(step.function)
        transaction = None if is_async else transactional_call(step.function, step.args)
        if transaction is None:
            bound: Callable[[], Awaitable[object]] = partial(as_async(step.function), *step.args)
        else:
            bound, self._write_lock = as_transaction(transaction, calling, step.parse)
            self._commits = True
        workflow = self._records.workflow
        self._function = wrapped(workflow, calling.key, step.function, step.options, bound)
        self._blocks = is_blocking(function_of(self._function))

    def _run_with_lock(self, passage: Passage | None = None) -> Awaitable[Recorded]:
        self._passage = passage
        work = self._run_in_thread if self._blocks else self._run_now
        return work() if self._write_lock is None else self._write_lock.run(work)

    async def _run_in_thread(self) -> Recorded:
        """Waits for a free thread first: until then the step can be left to another worker."""
        async with slots.get() or nullcontext():
            try:
                return await self._run_now()
            finally:
                self._leave_pacer()

    async def _run_now(self) -> Recorded:
        records = self._records
        key = self._call.key
        state = Attempting(records.workflow, key, self._number(), records.context)
        attempting.set(state)
        running_attempt.set(self)
        if not await self._begin():
            return _DONE
        began = records.claim.monotonic()
        try:
            call = self._call_function
            value = await (self._writer.place(call, key) if self._commits else call())
        except CallInStep:
            raise
        except BaseException as raised:
            self.has_raised = True
            await self._fail(raised, began)
            return _DONE
        finally:
            state.has_ended = True
            state.raised = None
        if not isinstance(value, Committed):
            result = None if self.policy.is_undo else value
            await self._outcomes.record_result(result, records.claim.since(began))
        return _DONE

    def _number(self) -> int:
        """Returns the number of this attempt, under the step's policy or else the worker's."""
        if self._options.get("retry") is None:
            return self._writer.journal.attempt_of(self._call)
        last = history.last_attempt(self._records, self._call.key)
        return 1 if last is None else last.number + 1

    def _leave_pacer(self) -> None:
        if self._blocks and (pace := pacer.get()) is not None:
            pace.leave(self)

    async def _begin(self) -> bool:
        """Checks that the function may run now, and returns false if it must not."""
        records = self._records
        await self._extend_claim()
        if self._blocks and (pace := pacer.get()) is not None and await pace.admit(self):
            await self._extend_claim()
        if self._passage is not None and self._passage.before_function is not None:
            await self._passage.before_function()
            await self._extend_claim()
        shutdown = records.claim.shutdown
        if shutdown is not None and not shutdown.admits(self._options.get("within")):
            await shutdown.stop()
        if self.policy is not ORDINARY:
            if not await self.policy.before_attempt(records):
                return False
            await self._extend_claim()
        if self._options.get("at_most_once") or counts_lost(self._options):
            if not await self._note_beginning():
                await self._writer.add(Unknown(self._call.name))
                return False
            await self._extend_claim()
        return True

    def _extend_claim(self) -> Awaitable[None]:
        within = self._options.get("within")
        return self._records.claim.ready(self._records.checkpointer, self._call.key, within)

    async def _note_beginning(self) -> bool:
        """Writes the marker which tells a later pass that this attempt may have had an effect.

        Returns false if another pass has begun this `at_most_once` step.
        """
        records = self._records
        key = self._call.key
        result_type = describe_result_type(self._step.parse)
        self.has_begun = True  # or a shutdown would lose an attempt that has never run
        if not self._options.get("at_most_once"):
            await records.note(begun_key(records, key), attempt_marker(result_type))
            return True
        self._is_committed = True
        marker = start_marker(records.claim.holder.token, result_type)
        return (await records.record(keys.START + key, marker)).first

    async def _call_function(self) -> object:
        records = self._records
        began = time.monotonic()  # a test may move the clock of the claim
        self.has_begun = True
        self.is_running = True
        self._start_timeout()
        if records.events is not None:
            records.events.emit_began(self._call.key)
        try:
            with records.crossings_of_step() if self.policy.is_undo else nullcontext():
                return await run_probed(records.hooks.probe, self._call.key, self._function)
        except ReturnedLate as late:
            if late.function is not function_of(self._function):
                raise
            return late.value
        finally:
            self.is_running = False
            self._task = None
            self._leave_pacer()  # the write of the result needs no thread
            if self._timer is not None:
                self._timer.cancel()
                records.claim._forget_timeout(self._call.key)  # pyright: ignore[reportPrivateUsage]
            if records.claim.shutdown is not None:
                records.claim.shutdown.note(began)

    async def _fail(self, raised: BaseException, began: float) -> None:
        """Ends an attempt whose function has raised."""
        records = self._records
        snoozes = self.policy.snoozes(records, raised)
        if records.events is not None:
            records.events.emit_raised(self._call.key, raised, snoozes=snoozes)
        if snoozes:
            return
        if isinstance(raised, asyncio.CancelledError) and not self.is_to_stop:
            await sleep(0)  # `asyncio.run` cancels all tasks, and the pass may be the next
        if not self.is_to_stop:
            raised = self._outcomes.out_of_group(raised)
        raised = await self.policy.failure_for(records, raised)
        shutdown = records.claim.shutdown
        may_be_excused = self._may_be_excused(raised)
        if shutdown and may_be_excused and await shutdown.excuse(self._call.key, raised):
            self.has_begun = False
            self._note_interruption("shutdown", began)
            if self._stopped_by is None:
                self._task = asyncio.current_task()
                await shutdown.stop()
        elif not isinstance(raised, asyncio.CancelledError) or not self.is_to_stop:
            await self._outcomes.record_error(raised, records.claim.since(began))
        elif self._overrun is not None:
            timed_out = self._overrun.error_for(raised)
            await self._outcomes.record_error(timed_out, records.claim.since(began))
        elif self._stopped_by is not None:
            self._note_interruption(self._stopped_by, began)

    def _note_interruption(self, cause: Cause, began: float) -> None:
        """Keeps the attempt for the worker's note to operators, unless its end is ordinary."""
        records = self._records
        if cause != "workflow" or counts_lost(self._options):
            key = self._call.key
            now = records.claim.now()
            position = history.attempt_count(records, key) + 1
            started = now - records.claim.since(began)
            records.cut_off += (Interrupted(key, position, cause, started, now),)

    # The timeout

    def _start_timeout(self, extra: timedelta | None = None) -> None:
        if (timeout := extra or self._options.get("timeout")) is None:
            return
        self.timeout_at = time.monotonic() + timeout.total_seconds()
        if self._options.get("within") is None:
            self._records.claim._cover_timeout(self._call.key, timeout)  # pyright: ignore[reportPrivateUsage]
        self._timer = asyncio.get_running_loop().call_later(timeout.total_seconds(), self._expire)

    def _expire(self) -> None:
        if self._task is None or self._stopped_by is not None:
            return
        if is_waiting_for_thread(self._task):  # a busy worker is no fault of the step
            self._start_timeout()
            return
        if self._passage is not None and (extra := self._passage.take_extra_time()) > 0:
            self._start_timeout(timedelta(seconds=extra))
            return
        timeout = self._options.get("timeout")
        self._overrun = Overrun(
            self._records.workflow, self._call.key, self.policy.label, timeout, blocks=self._blocks
        )
        self._timer = self._overrun.report_soon(self._task)
        self.cancel_function()
