"""`Failing`: what follows when the workflow function has raised."""

from collections.abc import Collection

from durable_core import keys
from durable_core._failure_report import failed_steps_in, leaves, reason_of
from durable_core._kernel.api.replay import Replay
from durable_core._kernel.driver.driver import Driver
from durable_core._kernel.errors import NotRetried
from durable_core._kernel.journal import Journal
from durable_core._kernel.verdict import judge
from durable_core.contract import Wait
from durable_core.errors import Cancelled, DurableError, Fenced, Interruption, Suspended
from durable_core.history import _engine_events as events
from durable_core.history._cancellation import cancel_reason
from durable_core.history._results import call_at_work
from durable_core.history._retry_requests import ways_on
from durable_core.history._revivals import NEEDS_REVIVE

_MOST_REPLAYS = 100  # in one pass, after a failure that a cancellation has replaced
_DISMISS = "complete or undo its steps by hand, and end it with `durable cancel --dismiss`"
_IS_PROTECTED = "it was cancelled, but that call is protected: retry it, or give it up"
_NO_CALL_LEFT = "it was cancelled, and no call is left to raise Cancelled: "
_KEEPS_FAILING = f"it was cancelled, and has failed in {_MOST_REPLAYS} replays since: {_DISMISS}"


class Failing:
    """Implements `PassFailure`.

    Attributes:
        is_retry_refused: This pass is for a retry that would not be safe.
        just_failed: Lacks the steps that the failure has interrupted, whose attempts may be lost.
    """

    def __init__(self, journal: Journal, driver: Driver, *, has_worker: bool) -> None:
        self.is_retry_refused = False
        self.has_final_failure = False
        self.advice = ""
        self.caution = ""
        self.rejected_results = 0
        self.just_failed: Collection[str] = ()
        self._journal = journal
        self._records = journal.records
        self._driver = driver
        self._has_worker = has_worker
        self._replays = 0
        self._unrecorded: events.Stop | None = None

    async def fail_or_withdraw(self, replay: Replay, error: BaseException) -> tuple[Wait, ...]:
        """Raises the workflow's error, unless a cancellation takes its place in another replay.

        Returns the children that a cancelled workflow waits for first, since its parent may refund.
        """
        machine, writer, stopping = self._driver.machine, self._driver.writer, self._driver.stopping
        records = self._records
        _raise_interruption(error, records.workflow)
        self._replays += 1
        if self._replays > _MOST_REPLAYS:
            raise NotRetried(f"{reason_of(error)} ({_KEEPS_FAILING})") from error
        verdict = judge(machine, error)
        stop = verdict.stop
        if not machine.cancellation.is_told:
            await writer.look()
        is_cancelled = keys.CANCEL in records and not machine.cancellation.is_told
        if is_cancelled and verdict.for_cancellation:
            # both at once, or the earlier end of a child would fail each replay anew
            cancellation = events.Cancellation(cancel_reason(records), None)
            await writer.add(cancellation, events.Void(verdict.for_cancellation))
            return ()
        if keys.CANCEL in records and await stopping.replace_failure(machine, error, stop.refusal):
            return ()
        if is_cancelled and self._may_sagas_undo() and not replay.state.is_cancelling_failure:
            replay.state.is_cancelling_failure = True
            return ()
        if is_cancelled and not self._has_done_work():
            raise Cancelled(records.workflow, "asyncio", cancel_reason(records))
        if is_cancelled and (running := await stopping.cancel_dropped_children(machine)):
            await writer.flush()
            return running
        self._note(stop, is_spent=verdict.is_spent)
        self.rejected_results = replay.rejections.failures
        await replay.rejections.record()
        replay.telling.end_turn(())
        if not self._has_worker:
            if verdict.for_resume and not stop.refusal:
                await writer.withdraw_at_end(verdict.for_resume)
            await writer.flush()
        if self.is_retry_refused and stop.refusal:
            raise NotRetried(f"{reason_of(error)}. {self.advice}") from error
        if is_cancelled:
            way_on = _DISMISS if stop.refusal else f"fix it and retry it, or {_DISMISS}"
            why = _IS_PROTECTED if stop.calls and not stop.refusal else _NO_CALL_LEFT + way_on
            raise NotRetried(f"{reason_of(error)} ({why})") from error
        raise error

    def _may_sagas_undo(self) -> bool:
        """A failed step in a shield may have shipped, so it needs a retry or a request first."""
        machine = self._driver.machine
        failed = (failure.call for failure in machine.failures.unanswered.values())
        has_sagas = machine.scopes.listener is not None
        return has_sagas and not any(map(machine.cancellation.is_protected, failed))

    def _has_done_work(self) -> bool:
        """Returns whether a step or a child may have had an effect that a cleanup would undo."""
        standing = self._journal.standing
        if standing.endings or standing.withdrawn_at:
            return True
        for key in self._records:
            is_result = key != keys.INPUT and not keys.is_reserved(key)
            if is_result or call_at_work(key) is not None or key.startswith(keys.STARTING):
                return True
        return False

    def _note(self, stop: events.Stop, *, is_spent: bool) -> None:
        self._unrecorded = stop
        self.has_final_failure = is_spent or bool(stop.refusal)
        self.caution = stop.refusal
        if stop.refusal:
            self.advice = f"A retry is refused: {stop.refusal}. {ways_on(stop)}"
        lost = {one.step for one in self._records.cut_off}
        self.just_failed = [key for key in map(events.key_of, stop.calls) if key not in lost]

    async def record_failure(self, error: BaseException | None, *, is_permanent: bool) -> None:
        """Only a permanent failure records what a retry may withdraw, since a crash is no retry."""
        if is_permanent and self._unrecorded is not None:
            await self._record_stop(self._unrecorded)
        await self._driver.writer.flush()

    async def _record_stop(self, stop: events.Stop) -> None:
        machine, writer, stopping = self._driver.machine, self._driver.writer, self._driver.stopping
        await stopping.cancel_dropped_children(machine)
        if keys.CANCEL in self._records and (raised := machine.end.error):
            await stopping.hold_ups.note_failure(failed_steps_in(raised), stop)
        self._unrecorded = None
        if stop != events.Stop(()) or self._journal.stop is not None:  # which it outdates
            await writer.add(stop)
            if NEEDS_REVIVE not in self._records:  # so that `revive` leaves its request
                writer.note_later(NEEDS_REVIVE, True)

    async def reset_attempts(self, error: BaseException | None = None) -> None:
        await self.record_failure(error, is_permanent=True)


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
