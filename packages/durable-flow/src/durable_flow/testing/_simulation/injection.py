"""Runs each attempt of a step under the fault that is planned for it."""

import asyncio
import sys
from asyncio.tasks import sleep
from collections import defaultdict
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import asynccontextmanager, nullcontext, suppress
from datetime import timedelta
from typing import Never, cast

from durable_core.engines.steps import time_limit_of
from durable_core.errors import Fenced
from durable_core.frozen import AsyncTransparent
from durable_flow.jobs import Snooze
from durable_flow.runtime.history.reader import Reader
from durable_flow.testing._simulation.faults import CANCEL_IN_OUTAGE, Fault
from durable_flow.testing._simulation.inside import Attempt, current_attempt
from durable_flow.testing._simulation.proxies import bare
from durable_flow.testing._simulation.steps import Step
from durable_flow.testing._simulation.trial import Attempts, Stalled, Trial
from durable_flow.testing._simulation.workers import Link, Workers, running_step

_NOTICING = timedelta(seconds=4)  # a pass looks for a cancellation every three seconds
_STOPPING = 2.0  # real seconds to wait for a pass to stop a cancellable step
# The most real seconds that a step's thread may block the next one. It may be waiting for that one.
_LONGEST_TURN = 2.0
# After this many failures, a step with practically unlimited attempts fails the trial.
_MOST_FAILURES = 200
_MOST_SNOOZES = 1_000  # the same bound for a job that snoozes without `give_up_after`
_UNLIMITED = 1_000  # more attempts than this count as unlimited


def failed_assertions() -> tuple[type[BaseException], ...]:
    """Returns what a test raises. `pytest.fail` and `pytest.raises` raise no `Exception`."""
    pytest = sys.modules.get("pytest")
    return (AssertionError, pytest.fail.Exception) if pytest else (AssertionError,)


class Injector:
    """Wraps each step function that the workers of a trial call, and injects the planned fault."""

    def __init__(self, trial: Trial, workers: Workers) -> None:
        self._trial = trial
        self._workers = workers
        self._turns: dict[str, asyncio.Lock] = defaultdict(asyncio.Lock)  # by workflow
        # By workflow: the tasks of blocking and transactional steps, which a crash has to wait for.
        self._unstoppable: dict[str, set[asyncio.Task[object]]] = defaultdict(set)
        # By workflow: the function that makes its latest pass check the store.
        self.polls: dict[str, Callable[[], None]] = {}

    async def run(self, link: Link, step: Step, call: Callable[[], Awaitable[object]]) -> object:
        """Runs one attempt under its planned fault, and returns or raises what the engine sees."""
        # Needs no reset, because this is the step's own task.
        running_step.set(f"{step} of {step.workflow}")
        async with AsyncTransparent(self._turn_of(step.workflow)) if step.blocks else nullcontext():
            if link.is_cut:
                _end_pass(link, step)
            fault = self._trial.reach(step.workflow, step.key, step.service, step)
            attempts = self._trial.attempts_of(step)
            if fault == CANCEL_IN_OUTAGE:
                await self._cancel(step)
            if fault in (Fault.OUTAGE, CANCEL_IN_OUTAGE):
                self._trial.begin_outage(step.service)
            self._raise_if_down(attempts)
            attempt = Attempt(link, attempts)
            try:
                value = await self._call(link, attempts, attempt, call)
            except BaseException as error:
                if attempt.is_stopped:
                    attempt.task.uncancel()
                    await self._cancel(step)  # raises, unless the engine protects the step
                    self._void(link, step)
                if isinstance(error, Exception) or attempt.owed:
                    await self._strike(link, attempts, fault | attempt.owed)
                raise
            # The step swallowed the simulated crash or cancellation, which a real step could not.
            if attempt.is_interrupted:
                self._void(link, step)
            await self._strike(link, attempts, fault | attempt.owed)
            return bare(value)

    def _void(self, link: Link, step: Step) -> Never:
        """Discards the trial. The scenario goes on to its end, where it may clean up."""
        self._trial.is_void = True
        _end_pass(link, step)

    @asynccontextmanager
    async def _turn_of(self, workflow: str) -> AsyncGenerator[None]:
        """Runs a workflow's blocking steps one at a time. Like a thread, it is not cancellable."""
        lock = self._turns[workflow]
        acquiring = asyncio.ensure_future(lock.acquire())
        await _wait_like_a_thread(acquiring, _LONGEST_TURN)
        has_lock = not acquiring.cancel()
        try:
            yield
        finally:
            if has_lock:
                lock.release()

    async def _call(
        self,
        link: Link,
        attempts: Attempts,
        attempt: Attempt,
        call: Callable[[], Awaitable[object]],
    ) -> object:
        step = attempts.step
        if step.blocks or step.is_transactional:
            self._unstoppable[step.workflow].add(attempt.task)
            attempt.task.add_done_callback(self._unstoppable[step.workflow].discard)
        attempts.is_last_simulated = False
        attempts.error = None
        attempts.is_repeated = attempts.has_returned
        token = current_attempt.set(attempt)
        try:
            value = await call()
        except asyncio.CancelledError:
            self._note(step, "is stopped")
            raise
        except BaseException as error:
            # The fault hit a hook after the commit. On a real store that commit has recorded the
            # step.
            if attempt.cut_off_after is not None:
                attempt.owed &= ~Fault.CRASH
                attempts.has_lost_hooks = True
                self._note(step, "has committed, and its hooks are cut off", is_fault=True)
                return attempt.cut_off_after.result
            if link.is_cut and attempt.raised:  # the worker has died in a concurrent step
                _end_pass(link, step)
            if step.is_job and (snoozes := _snoozes_in(error)):
                self._note_snooze(link, attempts, snoozes)
            elif not attempt.is_interrupted:
                self._note_failure(link, attempts, attempt, error)
            raise
        finally:
            attempt.is_over = True
            current_attempt.reset(token)
        self._note(step, "returns" if attempts.calls else "runs")
        attempts.has_returned = True
        return value

    def _note_snooze(self, link: Link, attempts: Attempts, snoozes: list[Snooze]) -> None:
        attempts.snoozes += 1
        self._note(attempts.step, "raises Snooze")
        will_give_up = any(one.give_up_after is not None for one in snoozes)
        if attempts.snoozes < _MOST_SNOOZES or will_give_up or self._workers.end is not None:
            return
        self._trial.fail(
            Stalled(
                f"{attempts.step} has snoozed {attempts.snoozes:,} times. If that is right, pass a "
                "duration as until=. Otherwise give its Snooze a give_up_after"
            )
        )
        _end_pass(link, attempts.step)

    def _note_failure(
        self, link: Link, attempts: Attempts, attempt: Attempt, error: BaseException
    ) -> None:
        attempts.failures += 1
        attempts.is_last_simulated = bool(attempt.raised)
        if error not in attempt.raised:  # a simulated error is in the timeline already
            attempts.error = error
            self._note(attempts.step, f"raises {type(error).__name__}")
        if (fatal := _assertion_in(error) or self._check_endless(attempts, error)) is not None:
            self._trial.fail(fatal)
            _end_pass(link, attempts.step)

    def _check_endless(self, attempts: Attempts, error: BaseException) -> Stalled | None:
        retry = attempts.step.retry
        is_unlimited = getattr(retry, "attempts", 0) > _UNLIMITED and time_limit_of(retry) is None
        if not is_unlimited or attempts.failures < _MOST_FAILURES or self._workers.end is not None:
            return None
        return Stalled(
            f"{attempts.step} has failed {attempts.failures} times, and is still retried. If that "
            f"is right, pass a duration as until=. It raises {error!r}"
        )

    async def _strike(self, link: Link, attempts: Attempts, fault: Fault) -> None:
        """Applies the faults that follow the step's effect."""
        step = attempts.step
        if Fault.CRASH in fault:
            await self._crash(link, step, fault)
        if Fault.LOST_REPLY in fault:
            self._note(step, "loses its reply", is_fault=True)
        if Fault.CANCEL in fault:
            await self._cancel(step)
        if Fault.OUTAGE in fault:
            self._trial.begin_outage(step.service)
        if Fault.LOST_REPLY in fault:
            _fail(attempts, ConnectionResetError, "simulated loss of the reply")

    async def _crash(self, link: Link, step: Step, fault: Fault) -> Never:
        """Simulates the worker's death, after the workflow's threads and transactions have ended.

        A thread would outlive the crash. And in memory an ORM commits before the record, while on a
        real store nothing can come between the two.
        """
        while others := self._unstoppable[step.workflow] - {asyncio.current_task()}:
            await _wait_like_a_thread(others.pop())
        self._trial.note("the worker dies", is_fault=True)
        if Fault.CANCEL in fault:
            link.cut()
            cancelling = asyncio.ensure_future(self._trial.cancel_family_of(step.workflow))
            await _wait_like_a_thread(cancelling)
            cancelling.result()
        _end_pass(link, step)

    async def _cancel(self, step: Step) -> None:
        """Cancels the workflow's topmost ancestor, and holds the step until its pass notices."""
        # An attempt always runs in a task.
        task = cast("asyncio.Task[object]", asyncio.current_task())
        passing_on = asyncio.ensure_future(self._cancel_and_pass_on(step.workflow))
        await _wait_like_a_thread(passing_on)
        passing_on.result()
        records = self._trial.memory.see(step.workflow).ledger.records
        if step.can_be_stopped and Reader(records).cancellation.is_requested:
            if (poll := self.polls.get(step.workflow)) is not None:
                poll()
            with suppress(asyncio.CancelledError):
                await sleep(0 if task.cancelling() else _STOPPING)
            if task.cancelling():
                self._note(step, "is stopped before its record")
                raise asyncio.CancelledError

    async def _cancel_and_pass_on(self, workflow: str) -> None:
        await self._trial.cancel_family_of(workflow)
        self._trial.clock.advance(_NOTICING)
        await self._workers.begin_due_work()

    def _raise_if_down(self, attempts: Attempts) -> None:
        service = attempts.step.service
        if self._trial.is_down(service):
            self._trial.note(f"{service}() cannot connect", is_fault=True)
            _fail(attempts, ConnectionRefusedError, "simulated outage")

    def _note(self, step: Step, what: str, *, is_fault: bool = False) -> None:
        self._trial.note(f"{step.subject} {what}", is_fault=is_fault)


def _fail(attempts: Attempts, kind: type[Exception], text: str) -> Never:
    attempts.failures += 1
    attempts.is_last_simulated = True
    raise attempts.step.network_error(kind, text)


def _snoozes_in(error: BaseException) -> list[Snooze]:
    """Returns the exceptions that an error stands for, but only if each is a `Snooze`."""
    if isinstance(error, BaseExceptionGroup):
        # The cast holds for every exception group.
        group = cast("BaseExceptionGroup[BaseException]", error)
        members = list(map(_snoozes_in, group.exceptions))
        return [one for member in members for one in member] if all(members) else []
    return [error] if isinstance(error, Snooze) else []


def _end_pass(link: Link, step: Step) -> Never:
    link.cut()
    raise Fenced(step.workflow, 0, step.key)


def _assertion_in(error: BaseException) -> BaseException | None:
    """Returns the failed assertion in an error, if any: also in a group, or as its `__cause__`."""
    pending, seen = [error], set[int]()
    while pending:
        one = pending.pop()
        if isinstance(one, failed_assertions()):
            return one
        if id(one) not in seen:
            seen.add(id(one))
            pending += [one.__cause__] if one.__cause__ else []
            if isinstance(one, BaseExceptionGroup):
                pending += cast("BaseExceptionGroup[BaseException]", one).exceptions
    return None


async def _wait_like_a_thread(task: asyncio.Task[object], seconds: float | None = None) -> None:
    """Waits for a task, and ignores cancellations as a thread would.

    The engine records the result of a step function that returns in spite of a cancellation.
    """
    while True:
        with suppress(asyncio.CancelledError):
            await asyncio.wait([task], timeout=seconds)
            return
