"""`KernelPass`: one pass of a workflow, from its records to its result, its waits or its error."""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Coroutine, Mapping
from datetime import datetime, timedelta
from typing import TypeVar, cast

from durable_core import history, keys
from durable_core._again import Again
from durable_core._backoff import Retry
from durable_core._failure_report import failed_steps_in, leaves, reason_of
from durable_core._functions.unawaited import check_all_awaited
from durable_core._kernel.api.hooks import TurnState
from durable_core._kernel.api.replay import Replay
from durable_core._kernel.calls import is_step
from durable_core._kernel.driver.attempt import Attempt
from durable_core._kernel.driver.driver import Driver
from durable_core._kernel.errors import NotRetried, SharedLock, cancellation_in
from durable_core._kernel.journal import Journal
from durable_core._kernel.keeping import Keeping
from durable_core._kernel.machine.machine import Machine
from durable_core._kernel.retries import apply_retry
from durable_core._kernel.verdict import Verdict, judge
from durable_core._log import log
from durable_core._operations.carrying import carried_block
from durable_core._records.kept import Policy
from durable_core._records.records import Records
from durable_core._seam import AtGates, RunCalls, StepBackoff, WorkersRetries
from durable_core._translation import Translation
from durable_core.contract import Durable, Failed, Finished, Pass, Wait
from durable_core.errors import Cancelled, DurableError, Fenced, Interruption, Suspended
from durable_core.history import _engine_events as events
from durable_core.history._cancellation import cancel_reason
from durable_core.history._deadlines import is_cancelled_only_by_deadline
from durable_core.history._results import call_at_work
from durable_core.history._retry_requests import ways_on
from durable_core.history._revivals import NEEDS_REVIVE
from durable_core.history.signals import Signal
from durable_core.hooks._policies import StepPolicies

R = TypeVar("R")  # `Run`

_IS_PROTECTED = "it was cancelled, but that call is protected: retry it, or give it up"
_FOR_UNREAD = Retry()  # under `resume`, for a step that raises in a background task
_NO_CALL_LEFT = (
    "it was cancelled, and no call is left to raise Cancelled: undo its steps by hand, and end it "
    "with `durable cancel --dismiss`"
)


class KernelPass:
    """Implements `NewPass`.

    Attributes:
        backoff: A step that waits for the worker's retry, once the pass has suspended.
    """

    _replay: Replay  # the latest one
    _has_replayed = False  # a pass may fail before that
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
        self._driver = Driver(self._journal, durable, self._again_in, self._new_machine)
        self._state = TurnState(carried_block.get())
        self._keeping = None if cache is None else Keeping(self._journal, self._state, cache)
        self.is_kept = False
        self._verdict: Verdict | None = None
        self._waits: tuple[Wait, ...] = ()
        self._is_stopped = False

    def _again_in(self, failures: int, error: BaseException) -> timedelta | None:
        policy = _FOR_UNREAD if self._retries is None else self._retries
        return policy.again_in(failures, error)

    def _new_machine(self, news: asyncio.Event) -> Machine:
        def begin(machine: Machine) -> Coroutine[object, object, object]:
            self._replay = Replay(machine, self._driver, self._state)
            self._has_replayed = True
            return self._begin(self._replay)

        def is_final(error: BaseException) -> bool:
            return self._again_in(1, error) is None

        past, has_worker = self._translation.guide, self._retries is not None
        return Machine(self._journal, news, begin, is_final, past, has_worker=has_worker)

    # The pass

    async def execute(
        self, function: Callable[[R], Awaitable[object]], new_run: Callable[[RunCalls], R]
    ) -> Finished[object] | tuple[Wait, ...]:
        """Runs the pass, and returns the workflow's result or its waits. Raises its error."""
        self._begin = lambda replay: replay.call_function(function, new_run(replay))
        if keys.OUTCOME in self.records:
            return Finished(self.records[keys.OUTCOME])
        return await self._take_turn()

    async def _take_turn(self) -> Finished[object] | tuple[Wait, ...]:
        was_kept, self.is_kept = self.is_kept, False
        try:
            is_refused = await self._apply_retry()
            while (waits := await self._driver.run(is_kept=was_kept)) is None:
                was_kept = False
                if (error := self._driver.machine.end.error) is None:
                    self._driver.withdrawals.log_unread(self._driver.machine)
                    return Finished(await self._result())
                if children := await self._fail_or_withdraw(error, is_refused=is_refused):
                    return children
            self._suspend(waits)
            await self._refuse_shared_locks()
            await self._try_to_keep()
            return waits
        finally:
            if not self.is_kept:
                await self._driver.close()
            self._state.has_ended = True
            self._driver.withdrawals.log()
            if self.records.stream.entries:
                await self.records.stream.publish()

    def _suspend(self, waits: tuple[Wait, ...]) -> None:
        if Wait("time", keys.DELETING, None) in waits:
            log.warning("%s: is being deleted; if it stays, delete it again", self.records.workflow)
        self._waits = waits
        self._state.is_suspending = True
        self._driver.withdrawals.log_unread(self._driver.machine)
        self.backoff = self._driver.withdrawals.at_suspension(self._driver.machine.calls)
        self._end_telling()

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

    def _end_telling(self) -> None:
        if self._replay.has_told:
            self._replay.telling.end_turn(self._waits)

    async def _result(self) -> object:
        """Returns the function's result as read back from the store, or raises `Cancelled`."""
        machine = self._driver.machine
        records = self.records
        self._end_telling()
        if machine.cancellation.reason is not None:
            await self._driver.writer.flush()  # operators see where it was cancelled
        if machine.end.is_cancelled:
            reason = machine.cancellation.reason or ""
            raise cancellation_in(machine.main.error) or Cancelled(
                records.workflow, "asyncio", reason
            )
        check_all_awaited(self._replay.not_awaited, records.workflow)
        value = machine.main.task.result()
        if isinstance(value, Again):
            await self._settle_cancellation_for_restart(machine)
            self._replay.waits.keep_unseen()
            return Again(records.as_stored(keys.INPUT, cast("Again[object]", value).value))
        stored = records.as_stored(keys.OUTCOME, value)
        if isinstance(history.read_outcome(stored), Failed):
            raise DurableError(
                f"workflow {records.workflow!r} returned a dict with the key 'cancelled:', which "
                "is reserved for cancelled workflows"
            )
        return stored

    async def _settle_cancellation_for_restart(self, machine: Machine) -> None:
        """A restart drops the request if `cancelled:` is recorded, and else passes it on.

        The workflow ends instead if the next iteration would only repeat this one: its deadline
        stays passed, or it has no call that could raise `Cancelled`.
        """
        records = self.records
        if keys.CANCEL not in records:
            return
        knows = machine.main.awareness.knows
        if knows and not is_cancelled_only_by_deadline(records):
            if keys.CANCELLED not in records:
                await records.note(keys.CANCELLED, None)
        elif knows or keys.CANCELLED in records or not machine.cancellation.has_had_chance:
            log.warning("%s: returns Again, and ends as cancelled", records.workflow)
            raise Cancelled(records.workflow, "asyncio", cancel_reason(records))

    # The cache

    async def _try_to_keep(self) -> None:
        keeping = self._keeping
        if keeping is not None and keeping.may_keep(self._driver.machine, self._waits):
            await keeping.records.mark_history()
            self.is_kept = True

    @property
    def kept_size(self) -> int:
        return 0 if self._keeping is None else self._keeping.records.size(len(self._waits))

    def forget_turn(self) -> None:
        self._retries = None
        self.records.hooks.on_failure = None
        self.records.hooks.on_raised = None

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
        self._waits = ()
        self.backoff = None
        for key in news:
            self._replay.waits.early.note_answer(key)
        return await self._take_turn()

    async def evict(self) -> None:
        self.is_kept = False
        await self._driver.close()

    # Failures

    async def _apply_retry(self) -> bool:
        """Returns whether this pass is for a retry that is refused."""
        if self._retries is None:
            self._journal.end_backoffs()  # the caller of `resume` decides when to try again
            return False
        is_redelivered = self._retries.is_redelivered
        return await apply_retry(self._journal, self._driver.writer, is_redelivered=is_redelivered)

    async def _fail_or_withdraw(
        self, error: BaseException, *, is_refused: bool
    ) -> tuple[Wait, ...]:
        """Raises the workflow's error, unless a cancellation takes its place in another replay.

        Returns the children that a cancelled workflow waits for first, since its parent may refund.
        """
        machine = self._driver.machine
        writer = self._driver.writer
        _raise_interruption(error, self.records.workflow)
        verdict = judge(machine, error)
        if not machine.cancellation.is_told:
            await writer.look()
        is_cancelled = keys.CANCEL in self.records and not machine.cancellation.is_told
        if is_cancelled and verdict.for_cancellation:
            # both at once, or the earlier end of a child would fail each replay anew
            cancellation = events.Cancellation(cancel_reason(self.records), None)
            await writer.add(cancellation, events.Void(verdict.for_cancellation))
            return ()
        stopping = self._driver.stopping
        if keys.CANCEL in self.records and await stopping.replace_failure(
            machine, error, verdict.stop.refusal
        ):
            return ()
        if is_cancelled and self._may_sagas_undo():
            self._state.is_cancelling_failure = True
            return ()
        if is_cancelled and not self._has_done_work():
            raise Cancelled(self.records.workflow, "asyncio", cancel_reason(self.records))
        if is_cancelled and (running := await stopping.cancel_dropped_children(machine)):
            await writer.flush()
            return running
        self._verdict = verdict
        await self._replay.rejections.record()
        self._end_telling()
        if self._retries is None:
            if verdict.for_resume and not verdict.stop.refusal:
                await writer.withdraw_at_end(verdict.for_resume)
            await writer.flush()
        if is_refused and verdict.stop.refusal:
            raise NotRetried(f"{reason_of(error)}. {self.advice}") from error
        if is_cancelled:
            why = (
                _IS_PROTECTED if verdict.stop.calls and not verdict.stop.refusal else _NO_CALL_LEFT
            )
            raise NotRetried(f"{reason_of(error)} ({why})") from error
        raise error

    def _may_sagas_undo(self) -> bool:
        """A failed step in a shield may have shipped, so it needs a retry or a request first."""
        machine = self._driver.machine
        failed = (failure.call for failure in machine.failures.unanswered.values())
        if machine.scopes.listener is None or self._state.is_cancelling_failure:
            return False
        return not any(map(machine.cancellation.is_protected, failed))

    def _has_done_work(self) -> bool:
        """Returns whether a step or a child may have had an effect that a cleanup would undo."""
        standing = self._journal.standing
        if standing.endings or standing.withdrawn_at:
            return True
        for key in self.records:
            is_result = key != keys.INPUT and not keys.is_reserved(key)
            if is_result or call_at_work(key) is not None or key.startswith(keys.STARTING):
                return True
        return False

    @property
    def has_final_failure(self) -> bool:
        return self._verdict is not None and (
            self._verdict.is_spent or bool(self._verdict.stop.refusal)
        )

    @property
    def advice(self) -> str:
        if self._verdict is None or not self._verdict.stop.refusal:
            return ""
        return f"A retry is refused: {self._verdict.stop.refusal}. {ways_on(self._verdict.stop)}"

    @property
    def caution(self) -> str:
        return "" if self._verdict is None else self._verdict.stop.refusal

    @property
    def rejected_results(self) -> int:
        return 0 if self._verdict is None else self._replay.rejections.failures

    @property
    def just_failed(self) -> Collection[str]:
        """Leaves out the steps that the failure has interrupted, whose attempts may be lost."""
        calls = () if self._verdict is None else self._verdict.stop.calls
        lost = {one.step for one in self.records.cut_off}
        return [key for key in map(events.key_of, calls) if key not in lost]

    async def record_failure(self, error: BaseException | None, *, is_permanent: bool) -> None:
        if is_permanent:
            await self.reset_attempts(error)
        await self._driver.writer.flush()

    async def reset_attempts(self, error: BaseException | None = None) -> None:
        """Records what a retry may withdraw. It must not yet, since a crash is no retry."""
        stop = events.Stop(()) if self._verdict is None else self._verdict.stop
        writer = self._driver.writer
        stopping = self._driver.stopping
        if self._verdict is not None:
            await stopping.cancel_dropped_children(self._driver.machine)
            if keys.CANCEL in self.records and (raised := self._driver.machine.end.error):
                await stopping.hold_ups.note_failure(failed_steps_in(raised), stop)
        outdates_earlier = self._verdict is not None and self._journal.stop is not None
        if not self._is_stopped and (stop != events.Stop(()) or outdates_earlier):
            self._is_stopped = True
            await writer.add(stop)
            if NEEDS_REVIVE not in self.records:  # so that `revive` leaves its request
                writer.note_later(NEEDS_REVIVE, True)
        await writer.flush()

    # While the pass runs

    @property
    def policies(self) -> StepPolicies:
        return self._driver.steps.policies

    @property
    def running_steps(self) -> tuple[str, ...]:
        return self._driver.steps.running

    @property
    def attempts(self) -> Mapping[str, Attempt]:
        return self._driver.steps.attempts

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
    def reached(self) -> Collection[str]:
        return self._replay.called

    @property
    def unasked(self) -> tuple[str, ...]:
        return self._replay.unasked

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
    def looks(self) -> Mapping[str, datetime]:
        return self._driver.children.looks

    @property
    def retrying(self) -> tuple[str, str] | None:
        for wait in self._waits:
            call = self._driver.machine.calls.get(wait.key)
            is_backoff = call is not None and is_step(call.work) and not wait.type
            last = history.last_attempt(self.records, wait.key) if is_backoff else None
            if last is not None and last.due is not None:
                return wait.key, f"step {wait.key!r}: {last.kind}: {last.message}"
        return None

    async def tell_listeners(self, *, is_waiting: bool) -> None:
        await self.records.hooks.tell_listeners(self.records.claim, is_waiting=is_waiting)

    # Its inbox

    @property
    def seen(self) -> str | None:
        return self._replay.waits.seen

    @property
    def has_unrecorded_reads(self) -> bool:
        return self._driver.writer.has_unrecorded_reads

    @property
    def has_answers(self) -> bool:
        return any(self._replay.waits.early.asked.values())

    @property
    def unanswered_waits(self) -> tuple[str, ...]:
        return tuple(
            name for name in self._replay.waits.early.asked if name not in self.records.loaded
        )

    async def record_empty_reads(self) -> None:
        await self._driver.writer.flush()

    async def record_read_answers(self) -> None:
        if self._has_replayed:
            await self._replay.waits.read_answers.record(self._driver.machine.calls.made)

    async def record_answer_positions(self, *, has_failed: bool) -> None:
        if self._has_replayed:
            await self._replay.waits.early.record_positions(self.reached, has_failed=has_failed)

    def note_pause(self, waits: Collection[Wait]) -> None:
        if self.records.has_signals and any(wait.kind == "message" for wait in waits):
            self._replay.waits.early.report_unasked_signal()

    def discard_signals(self, seen: str | None) -> str | None:
        self._replay.waits.early.log_unread_signals()
        return self._replay.waits.early.skip_signals(seen)

    def log_cancelled_signals(self) -> None:
        if self._driver.machine.cancellation.reason is not None:
            self._replay.waits.early.log_unread_signals()

    async def prepare_again(self, seen: str | None) -> tuple[str | None, list[str]]:
        early = self._replay.waits.early
        await self.records.refresh()  # an answer may have come during the last step
        discarded = await early.discarded(self.reached)
        early.log_late_signals()
        return seen, discarded

    async def carry_over(
        self, seen: str | None, *, used: Collection[Signal] = (), added: Collection[Signal] = ()
    ) -> str | None:
        return await self._replay.waits.early.carry_over(seen, used=used, added=added)


def _raise_interruption(error: BaseException, workflow: str) -> None:
    """Raises the `Fenced` in an error. That of another workflow is an ordinary failure."""
    for leaf in leaves(error):
        if isinstance(leaf, Interruption) and getattr(leaf, "workflow", None) != workflow:
            what = f"an interruption that belongs to another workflow: {leaf}"
            raise DurableError(f"workflow {workflow!r} raised {what}") from leaf
        if isinstance(leaf, Suspended):
            raise DurableError(f"workflow {workflow!r} has suspended, by itself") from leaf
        if isinstance(leaf, Fenced):  # the workflow has asked the store itself
            raise leaf
