"""Runs a workflow function over a copy of a history, without a step, a write or a store."""

import asyncio
import time
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from itertools import dropwhile
from typing import cast

from durable_core import keys
from durable_core.contract import Checkpointer, Finished, Pass, Recorded, Wait, Written
from durable_core.errors import Cancelled, Held, OutcomeUnknown
from durable_flow.runtime._claim import Claim
from durable_flow.runtime._engine.dry_run import DryRun
from durable_flow.runtime._engine.order.overtaking import PositionNeeded
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime._introspection.unwinding import may_catch
from durable_flow.runtime.execution import BUDGET, ActivePass, StepInterceptor, execute_pass
from durable_flow.runtime.execution._replay.stored import Stored
from durable_flow.runtime.history import is_outcome_unknown
from durable_flow.runtime.history._kinds import kind_of, with_cancel_ignored
from durable_flow.runtime.history._order import KEEPS_POSITION, Event, record_of_return
from durable_flow.runtime.run import Run

# How long the dry run waits for a branch that awaits something outside the run.
_PATIENCE = timedelta(seconds=10)


class DryPass[E]:
    """One dry run, and how it has ended.

    Attributes:
        ending: The function's result or its waits, unless it has raised.
        held: The error with which a worker would hold the workflow.
        error: Any other exception that the function has raised, except `Cancelled`.
        has_timed_out: Whether the function has used up its time.
        has_decided_race: Whether a race has ended that the history leaves open, and its loser was
            at a patch. Nothing shows which begun calls lie below that patch.
        out_of_reach: The recorded calls that may follow only once a stopped step has ended.
        catchable: The stopped calls whose exception the function may catch.
        in_stored_order: The parallel calls of the earlier passes.
    """

    def __init__(self, store: object, checkpointer: Checkpointer[E], stored: Stored) -> None:
        history = stored.history
        if kind_of(stored.records).ignores_cancel(stored.records):
            history = with_cancel_ignored(history)
        records = _copy_records(checkpointer, replace(stored, history=history))
        self._waiting = stored.waiting
        self._stopper = _Stopper(records, stored.waiting, self._note_stopped, self._note_cancelled)
        self.active: ActivePass[E] = ActivePass(records, interceptor=self._stopper)
        self.active.replay.required.look_up_pauses_in(store)
        admission = self.active.replay.admission
        self.seen: DryRun = admission.begin_dry_run(has_ended=stored.outcome is not None)
        self.ending: Finished[object] | tuple[Wait, ...] = ()
        self.held: Held | None = None
        self.error: Exception | None = None
        self.has_timed_out: bool = False
        self.has_decided_race: bool = False
        self.out_of_reach: set[str] = set()
        self.catchable: set[str] = set()
        self._cancelled_patches: set[str] = set()
        self.in_stored_order: frozenset[str] = frozenset(self.active.replay.order.log.known)

    async def execute(
        self, function: Callable[[Run[E]], Awaitable[object]], timeout: timedelta
    ) -> None:
        """Runs the function until it ends, or until each branch is at a call without a record."""
        deadline = asyncio.timeout(timeout.total_seconds())
        try:
            async with deadline:
                self.ending = (await execute_pass(self.active, function)).outcome
        except Cancelled:
            pass
        except Held as held:
            self.held = held
        except Exception as error:
            self.has_timed_out = deadline.expired()
            self.error = None if self.has_timed_out else error

    def markers_for_next_pass(self) -> dict[str, Written]:
        """Returns the new records with which a worker would now start over, if it would.

        Clauses: [RUN-ORDER-RETRIED]
        """
        if not isinstance(self.error, PositionNeeded):
            return {}
        records = self.active.records
        return {
            key: Written(records[key], records.claim.now())
            for key in records.since
            if key.startswith((KEEPS_POSITION, keys.ORDER)) and key not in records.loaded
        }

    def new_calls(self) -> tuple[str, ...]:
        """Returns the calls at which the pass has ended, except those that had begun before."""
        loaded = self.active.records.loaded
        if keys.CANCEL in loaded and keys.CANCELLED not in loaded:
            # With a pending cancellation, a worker would begin none of these calls.
            return ()
        asked = [wait.key for wait in self.active.calls.state.suspended if wait.kind == "value"]
        stopped = [*self._stopper.stopped, *(self.active.early.asked if self.held else asked)]
        begun = {*map(keys.call_of, loaded), *(wait.key for wait in self._waiting)}
        return tuple(key for key in dict.fromkeys(stopped) if key not in begun)

    def has_lost_race(self, call: str) -> bool:
        """Returns whether a call may lie below a patch, in a branch that has lost a race.

            async def slow(run):
                await run.patched("quote")  # added, and cancelled because another branch has won
                await run.step("ask", ask)  # had begun, and the order says that it was cancelled

        If the race has ended only in this pass, any of the parallel calls may have lost. If it has
        ended under an earlier pass with the patch, any of those that have not returned may have.
        Test: `test_a_patch_in_the_loser_of_a_race_fits`.
        """
        return bool(self._cancelled_patches) and any(
            map(self._may_have_lost, _names_in_order(call))
        )

    def _may_have_lost(self, name: str) -> bool:
        log = self.active.replay.order.log
        if name in log.skipped or log.expects(Event("cancelled", name)):
            return True
        if name not in log.known:
            return False
        has_met_patch = not self._cancelled_patches.isdisjoint(self.in_stored_order)
        has_returned = record_of_return(self.active.records.loaded, name) is not None
        return self.has_decided_race or (has_met_patch and not has_returned)

    def _note_stopped(self, key: str) -> None:
        self._note_followers(key)
        calls = self.active.calls
        is_in_branch = calls.current_task() is not calls.main_task  # anyone may read its exception
        if is_in_branch or any(map(may_catch, self.active.replay.cleanups.frames_of_caller())):
            self.catchable.add(key)

    def _note_followers(self, key: str) -> None:
        """Notes the calls that have followed the failure of a step, which a worker would now retry.

            if quoting.done():  # the task's step has raised, and has no record
                await run.step("report", report)  # recorded

        Test: `test_a_step_whose_failure_a_recorded_call_has_needed_fits`.

        A new patch in another branch may wait for that step too, and so hide the parallel calls
        that had begun below it. Test: `test_a_patch_that_waits_for_the_retry_of_a_sibling_fits`.
        """
        order, loaded = self.active.replay.order, self.active.records.loaded
        call = self.active.calls.ordered_as(key)
        if not order.expects_return(call):
            return
        position = record_of_return(loaded, call)
        later = dropwhile(lambda one: one != position, loaded)
        self.out_of_reach.update(map(keys.call_of, later))
        if any(one.startswith(keys.PATCH) for one in order.parking.by_key):
            parallel = self.in_stored_order.difference(order.log.skipped)
            recorded = map(keys.call_of, loaded)
            self.out_of_reach |= parallel
            self.out_of_reach.update(one for one in recorded if parallel & _names_in_order(one))

    def _note_cancelled(self, key: str) -> None:
        if key.startswith(keys.PATCH):
            self._cancelled_patches.add(key)
            has_saved = any(one.startswith(keys.ORDER) for one in self.active.records.written)
            self.has_decided_race |= has_saved or self.active.replay.order.is_unsaved


def _names_in_order(call: str) -> set[str]:
    """Returns the names that the order may have for a call: its own, and that of its `each`."""
    return {call, keys.EACH + call.rpartition(" ")[0]}


def _copy_records[E](checkpointer: Checkpointer[E], stored: Stored) -> Records[E]:
    """Returns the records of a history, detached from the store."""
    workflow, history = stored.workflow, stored.history
    local_time = datetime.now(UTC)  # noqa: TID251 - only a claim has the store's time
    now = max([local_time, *(written.at for written in history.values())])
    began = time.monotonic()
    claim = Claim(Pass(workflow, 0, now), BUDGET, _PATIENCE, time.monotonic, began, began)
    loaded = {key: written.value for key, written in history.items()}
    # `_Copy` is no whole checkpointer, but has all the methods that a dry run calls.
    copy = cast("Checkpointer[E]", _Copy(checkpointer, stored))
    return Records(copy, claim, loaded, None)


class _Copy[E]:
    """Stands in for a checkpointer.

    The copy has no way to reach the store, and discards the markers that the engine writes.
    """

    def __init__(self, checkpointer: Checkpointer[E], stored: Stored) -> None:
        self.roundtrip = checkpointer.roundtrip
        self._history = stored.history
        self._has_ended = stored.outcome is not None

    async def load(self, workflow: str, /, *, skip: int = 0) -> dict[str, object]:
        return {}

    async def history(self, workflow: str, /) -> dict[str, Written]:
        return self._history

    async def record(
        self, holder: Pass, key: str, value: object, /, *, took: timedelta | None = None
    ) -> Recorded:
        if self._has_ended and key.startswith(keys.PATCH):
            return Recorded(False, False)  # the workflow has got to its end without this patch
        return Recorded(self.roundtrip(value), True)


class _Stopper[E](StepInterceptor[E]):
    """Stops each call that would begin something, and notes the call's key.

    An open wait takes the signal that has come for it, as it will under a worker.
    """

    def __init__(
        self,
        records: Records[E],
        waiting: tuple[Wait, ...],
        on_stopped: Callable[[str], None],
        on_cancelled: Callable[[str], None],
    ) -> None:
        self._records = records
        self._on_stopped = on_stopped
        self._on_cancelled = on_cancelled
        self._open_waits = {wait.key for wait in waiting if wait.kind == "value"}
        self.stopped: list[str] = []
        # Behave as in a worker's last attempt, with all the rules that apply there.
        self.will_retry = lambda _: False

    def on_cancelled(self, keys: Sequence[str]) -> None:
        self._on_cancelled(keys[0])

    def may_run(self, key: str) -> bool:
        if is_outcome_unknown(self._records, key):
            # An `at_most_once` step that has begun never runs again, so raise as every pass would.
            raise OutcomeUnknown(self._records.workflow, key)
        self.stopped.append(key)
        self._on_stopped(key)
        return False

    def may_record(self, key: str) -> bool:
        return key.startswith(keys.PATCH) or key in self._open_waits or self.may_run(key)
