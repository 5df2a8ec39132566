"""`KernelPass`: one pass of a workflow, from its records to its result, its waits or its error."""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Coroutine, Mapping
from datetime import timedelta
from functools import partial
from typing import TypeVar
from weakref import proxy

from durable_core import keys
from durable_core._backoff import Retry
from durable_core._kernel.api.hooks import TurnState
from durable_core._kernel.api.replay import Replay
from durable_core._kernel.driver.driver import Driver
from durable_core._kernel.errors import SharedLock
from durable_core._kernel.failing import Failing
from durable_core._kernel.journal import Journal
from durable_core._kernel.keeping import Keeping
from durable_core._kernel.machine.machine import Machine
from durable_core._kernel.results import result_of
from durable_core._kernel.retries import apply_retry
from durable_core._log import log
from durable_core._operations.carrying import carried_block
from durable_core._records.early_answers import EarlyAnswers
from durable_core._records.kept import Policy
from durable_core._records.records import Records
from durable_core._seam import AtGates, RunCalls, StepBackoff, WorkersRetries
from durable_core._translation import Translation
from durable_core.contract import Durable, Finished, Pass, Wait
from durable_core.errors import Fenced
from durable_core.history import _engine_events as events

R = TypeVar("R")  # `Run`

_FOR_UNREAD = Retry()  # under `resume`, for a step that raises in a background task


class KernelPass:
    """Implements `NewPass`. What it says of the workflow's calls is that of its latest replay."""

    _begin: Callable[[Replay], Coroutine[object, object, object]]

    def __init__(
        self,
        records: Records,
        durable: Durable | None,
        retries: WorkersRetries | None = None,
        cache: Policy | None = None,
    ) -> None:
        keys.check_workflow(records.workflow)
        records.claim.store = durable
        self.records = records
        self.backoff: StepBackoff | None = None
        self._retries = retries
        self._journal = Journal(records)
        self._translation = Translation(self._journal)
        weak = proxy(self)  # a reference cycle would leave each pass to the garbage collector
        again_in = partial(KernelPass._again_in, weak)
        replay_anew = partial(KernelPass._replay_anew, weak)
        self._driver = Driver(self._journal, durable, again_in, replay_anew)
        self.policies = self._driver.steps.policies
        self.attempts = self._driver.steps.attempts
        self.looks = self._driver.children.looks
        self.failure = Failing(self._journal, self._driver, has_worker=retries is not None)
        self._state = TurnState(carried_block.get())
        self._keeping = None if cache is None else Keeping(self._journal, self._state, cache)
        self.is_kept = False
        self._wait_count = 0
        self._replay: Replay | None = None  # a pass may end before its first one
        self.early = EarlyAnswers(records)
        self.called: Collection[str] = ()
        self.reached = self.called

    def _again_in(self, failures: int, error: BaseException) -> timedelta | None:
        policy = _FOR_UNREAD if self._retries is None else self._retries
        return policy.again_in(failures, error)

    def _replay_anew(self, news: asyncio.Event) -> Machine:
        def begin(machine: Machine) -> Coroutine[object, object, object]:
            replay = self._replay = Replay(machine, self._driver, self._state)
            self.early = replay.waits.early
            self.called = self.reached = replay.called
            return self._begin(replay)

        def is_final(error: BaseException) -> bool:
            return self._again_in(1, error) is None

        past, has_worker = self._translation.guide, self._retries is not None
        return Machine(self._journal, news, begin, is_final, past, has_worker=has_worker)

    # The pass

    async def execute(
        self, function: Callable[[R], Awaitable[object]], new_run: Callable[[RunCalls], R]
    ) -> Finished[object] | tuple[Wait, ...]:
        runs: dict[Machine, R] = {}  # steps refer to theirs weakly, and may outlast its function

        def begin(replay: Replay) -> Coroutine[object, object, object]:
            for closed in [machine for machine in runs if machine.is_closed]:
                del runs[closed]
            run = runs[replay.machine] = new_run(replay)
            return replay.call_function(function, run)

        self._begin = begin
        if keys.OUTCOME in self.records:
            return Finished(self.records[keys.OUTCOME])
        if keys.CANCEL in self.records and self._is_untouched():
            self._journal.is_cancelled_from_start = True
        return await self._take_turn()

    def _is_untouched(self) -> bool:
        """A step that a crash or a shutdown has cut off has no trace, and may be in a shield."""
        if self._retries is None or self._retries.is_redelivered or self._journal.traces:
            return False
        return not any(key.startswith(keys.BEGAN) for key in self.records)

    async def _take_turn(self) -> Finished[object] | tuple[Wait, ...]:
        was_kept, self.is_kept = self.is_kept, False
        try:
            await self._apply_retry()
            while (waits := await self._driver.run(is_kept=was_kept)) is None:
                was_kept = False
                assert self._replay is not None
                if (error := self._driver.machine.end.error) is None:
                    self._driver.withdrawals.log_unread(self._driver.machine)
                    return Finished(await result_of(self._replay, self._driver))
                if children := await self.failure.fail_or_withdraw(self._replay, error):
                    return children
            self._suspend(waits)
            await self._refuse_shared_locks()
            if self._keeping is not None:
                self.is_kept = await self._keeping.keep(self._driver.machine, waits)
            return waits
        finally:
            if not self.is_kept:
                await self._driver.close()
            self._state.has_ended = True
            self._driver.withdrawals.log()
            if self.records.stream.entries:
                await self.records.stream.publish()

    async def _apply_retry(self) -> None:
        if self._retries is None:
            self._journal.end_backoffs()  # the caller of `resume` decides when to try again
        else:
            self.failure.is_retry_refused = await apply_retry(
                self._journal, self._driver.writer, is_redelivered=self._retries.is_redelivered
            )

    def _suspend(self, waits: tuple[Wait, ...]) -> None:
        if Wait("time", keys.DELETING, None) in waits:
            log.warning("%s: is being deleted; if it stays, delete it again", self.records.workflow)
        self._wait_count = len(waits)
        self._state.is_suspending = True
        self._driver.withdrawals.log_unread(self._driver.machine)
        self.backoff = self._driver.withdrawals.at_suspension(self._driver.machine.calls)
        assert self._replay is not None
        self._replay.telling.end_turn(waits)

    async def _refuse_shared_locks(self) -> None:
        """Nothing would wake a task that waits for a global semaphore, once the pass has ended.

        The end of a replay releases all that its own tasks hold. What stays locked is not theirs.
        """
        loop = self._driver.machine.loop
        if locks := list(loop.lock_waits.values()):
            was_released = any(future.done() for future in loop.lock_waits)
            await self._driver.close()
            if was_released or any(lock.locked() for lock in locks):
                raise SharedLock(self.records.workflow)

    # The cache

    @property
    def kept_size(self) -> int:
        return 0 if self._keeping is None else self._keeping.records.size(self._wait_count)

    def forget_turn(self) -> None:
        self._retries = None

    async def news(
        self, holder: Pass, given: Mapping[str, object] | None
    ) -> Mapping[str, object] | None:
        assert self._keeping is not None
        return await self._keeping.news(self._driver.machine, holder, given)

    async def go_on(
        self, news: Mapping[str, object], retries: WorkersRetries
    ) -> Finished[object] | tuple[Wait, ...]:
        assert self._keeping is not None
        self._retries = retries
        self._keeping.records.extend(news)
        self._journal.begin_turn(news)
        self._driver.begin_turn()
        self._state.is_suspending = self._state.has_ended = False
        self.backoff = None
        for key in news:
            self.early.note_answer(key)
        return await self._take_turn()

    async def evict(self) -> None:
        self.is_kept = False
        await self._driver.close()

    # While the pass runs

    @property
    def running_steps(self) -> tuple[str, ...]:
        return self._driver.steps.running

    @property
    def open_questions(self) -> tuple[Wait, ...] | None:
        if not self._driver.is_idle:
            return None
        return tuple(wait for wait in self._driver.open_waits() if wait.kind == "value")

    def drain(self) -> None:
        self._driver.drain()

    def lose(self, lost: Fenced) -> None:
        self._driver.lose(lost)

    # Once it has ended

    @property
    def seen(self) -> str | None:
        return None if self._replay is None else self._replay.waits.seen

    @property
    def unasked(self) -> tuple[str, ...]:
        return () if self._replay is None else self._replay.unasked

    @property
    def is_cancellation_delivered(self) -> bool:
        return self._replay is not None and self._driver.machine.cancellation.reason is not None

    async def unreached(self) -> tuple[str, ...]:
        await self._driver.writer.load_written()  # an early answer shows no call
        unmade = (trace.call for trace in self._driver.machine.deploys.unmade())
        unnamed = (keys.PATCH, events.TIMER)
        return tuple(dict.fromkeys(call for call in unmade if not call.startswith(unnamed)))

    @property
    def at_gates(self) -> AtGates:
        gates = self._driver.gates
        return AtGates(gates.guard, self.reached, gates.needed_lists.__contains__)

    @property
    def has_unrecorded_reads(self) -> bool:
        return self._driver.writer.has_unrecorded_reads

    async def record_empty_reads(self) -> None:
        await self._driver.writer.flush()

    async def record_read_answers(self) -> None:
        if self._replay is not None:
            await self._replay.waits.read_answers.record(self._driver.machine.calls.made)
