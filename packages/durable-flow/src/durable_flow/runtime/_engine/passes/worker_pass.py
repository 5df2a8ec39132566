"""`WorkerPass`: the whole interface through which a worker uses a pass.

The worker uses no part of a pass, such as `calls` or `replay`, except the `records` that the worker
itself has loaded. So the worker can be read without the engine, and a change to a part affects only
this file.
Test: `test_the_worker_reaches_into_no_part_of_a_pass`.
"""

import asyncio
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from datetime import datetime
from typing import Never

from durable_core.contract import Wait
from durable_core.engines.records import note_traces
from durable_core.errors import Fenced
from durable_core.keys import CANCEL, FAILED_SINCE_CANCEL
from durable_flow.runtime._engine.cancellation.cleanups import record_failed_cleanup
from durable_flow.runtime._engine.cancellation.late_shields import unreached_in_shield
from durable_flow.runtime._engine.cancellation.ways_on import WaysOn
from durable_flow.runtime._engine.passes.active_pass import ActivePass
from durable_flow.runtime._engine.passes.head_start import HeadStart
from durable_flow.runtime._engine.steps.attempt import StepAttempt
from durable_flow.runtime._holds.of_pass import as_enclosing
from durable_flow.runtime._holds.records import Held
from durable_flow.runtime.history._kinds import kind_of
from durable_flow.runtime.history._refusals import Refusal
from durable_flow.runtime.history.signals import Signal
from durable_flow.runtime.hooks._policies import StepPolicies


class WorkerPass[E = Never](ActivePass[E]):
    """A pass that a worker runs. A subclass, because `ActivePass` is public."""

    def follow(self, head_start: HeadStart) -> None:
        """Takes over the step attempt that a job began without a pass. [RUN-HEAD-START]"""
        self.steps.follow(head_start)

    def begin_turn(
        self,
        *,
        failed_passes: int,
        waits_for_other_code: bool,
        will_retry: Callable[[BaseException], bool],
    ) -> None:
        """Connects the pass to a turn. A pass that the cache keeps has several turns.

        Args:
            failed_passes: How many passes in a row have failed before this pass.
            waits_for_other_code: Whether `may_be_outdated` can be true.
            will_retry: Says whether the worker retries the workflow after an error.
        """
        self.waits_for_other_code = waits_for_other_code
        self.records.count_failed_passes(failed_passes)
        self._failures.retry_by(will_retry)
        self.replay.required.look_up_pauses_in(self._durable)

    def forget_turn(self) -> None:
        """Lets go of the turn, which the cache would otherwise keep alive with the pass."""
        self.records.hooks.forget_turn()
        self._failures.retry_by(None)

    # While the pass runs

    @property
    def running_steps(self) -> tuple[str, ...]:
        """The keys of the steps whose functions are running."""
        return self.calls.executing_keys

    @property
    def attempts(self) -> Mapping[str, StepAttempt]:
        """The current attempt of each step that is in flight."""
        return self.steps.attempts

    @property
    def policies(self) -> StepPolicies:
        """The policies of the steps that are not ordinary."""
        return self.steps.policies

    @property
    def reached(self) -> Collection[str]:
        """The calls that this pass has reached: see `Names.reached`."""
        return self.replay.names.reached

    @property
    def open_questions(self) -> tuple[Wait, ...] | None:
        """The open waits for a value, or `None` while the workflow is running code or ending."""
        return self.calls.questions if self.calls.is_steady else None

    def drain(self) -> None:
        """Lets running `at_most_once` steps finish when the pass is next cancelled."""
        self._state.mark_draining()

    def lose(self, lost: Fenced) -> None:
        """Ends the pass with this error, because another pass may have the workflow."""
        self.calls.lose(lost)

    # Wait lists and holds

    @property
    def may_be_in_wait_lists(self) -> bool:
        """Whether the workflow may be in a limit's wait list, from this pass or an earlier one."""
        return self.steps.limits.is_used

    @property
    def has_unreached_wait_lists(self) -> bool:
        """Whether an earlier pass joined the wait list of a limit that this one has not reached."""
        return bool(self.steps.limits.unreached_lists())

    @property
    def may_leave_wait_lists(self) -> bool:
        """Whether there is an abandoned wait list to leave now, while another step runs."""
        return self.steps.limits.has_abandoned and self._is_busy_with_step

    async def leave_wait_lists(self) -> None:
        """Leaves the wait lists in which no step waits any more. The replay has to be over."""
        await self.steps.limits.withdraw()

    @property
    def has_ended_holds(self) -> bool:
        """Whether a `run.hold` block has ended, and its slot can be freed while a step runs."""
        holds = self.replay.admission.holds
        return holds is not None and holds.is_unsettled and self._is_busy_with_step

    async def free_ended_holds(self) -> None:
        """Frees the slots of the `run.hold` blocks that have ended."""
        if self.replay.admission.holds is not None:
            await self.replay.admission.holds.settle()

    def has_left(self, held: Held) -> bool:
        """Returns whether the workflow has left the block of a hold without an exception."""
        holds = as_enclosing(self.replay.admission.holds)
        return holds is not None and holds.has_left(held)

    @property
    def _is_busy_with_step(self) -> bool:
        return self.calls.is_steady and bool(self.calls.executing_keys)

    # The inbox, once the pass has ended

    @property
    def seen(self) -> str | None:
        """The key of the last message that the workflow has read, as in `PassResult`."""
        return self.waits.seen

    @property
    def has_answers(self) -> bool:
        """Whether a `run.awaiting` of this pass has found its value."""
        return any(self.early.asked.values())

    @property
    def unanswered_waits(self) -> tuple[str, ...]:
        """The names of this pass's waits for a value that had no answer when the turn began."""
        return tuple(name for name in self.early.asked if name not in self.records.loaded)

    def log_cancelled_signals(self) -> None:
        """Logs the unread signals of a workflow that has ended as cancelled. [RUN-SIGNAL]"""
        # Without `Cancelled`, the replay may have failed before it came to read the signals.
        if self.is_cancellation_delivered:
            self.early.log_unread_signals()

    def discard_signals(self, seen: str | None) -> str | None:
        """Logs the unread signals of a workflow that has returned, and moves `seen` past them."""
        self.early.log_unread_signals()
        return self.early.skip_signals(seen)

    def report_stray_signal(self, waits: Collection[Wait]) -> None:
        """Reports a signal that may have been meant as a message. [RUN-SIGNAL-STRAY]"""
        if self.records.has_signals and any(wait.kind == "message" for wait in waits):
            self.early.report_unasked_signal()

    async def prepare_again(self, seen: str | None) -> tuple[str | None, list[str]]:
        """Returns the last message read before `Again`, and the unread answers that it drops."""
        await self.records.refresh()  # an answer may have come during the last step
        seen = self.waits.prepare_again(seen)
        discarded = await self.early.discarded(self.replay.called)
        self.early.log_late_signals()
        return seen, discarded

    async def carry_over(
        self, seen: str | None, *, used: Collection[Signal] = (), added: Collection[Signal] = ()
    ) -> str | None:
        """Saves the unread signals for the next iteration. Returns the last entry to delete."""
        return await self.early.carry_over(seen, used=used, added=added)

    async def record_answer_positions(self, *, has_failed: bool) -> None:
        """Records, for forks, which calls precede each wait whose answer was stored early."""
        await self.early.record_positions(self.replay.called, has_failed=has_failed)

    async def note_traces(self, *, is_paused: bool) -> None:
        """Notes what a later deploy must not leave out. [RUN-PATCHED-BEGUN] [RUN-HISTORY-FORCED]"""
        records = self.records
        made = self.replay.required.made_since_force()
        token, lease = records.claim.holder.token, records.claim.alive
        await note_traces(
            records.note, records, token, records.begun, made, is_paused=is_paused, lease=lease
        )

    async def record_read_answers(self) -> None:
        """Records which answers the workflow has read, when a pass ends before the workflow."""
        await self.waits.record_read_answers()

    async def tell_listeners(self, *, is_waiting: bool) -> None:
        """Calls `after_turn` on each turn listener, such as the one that deduplicates log lines."""
        if not (listeners := self.records.hooks.listeners):
            return
        claim = self.records.claim
        # Give the listeners half a lease duration. The worker needs the rest to store how the turn
        # has ended.
        until = asyncio.get_running_loop().time() + claim.alive.total_seconds() / 2
        for listener in listeners.values():
            with suppress(Exception, Fenced):
                async with asyncio.timeout_at(until):
                    await listener.after_turn(is_waiting=is_waiting)

    # Failures

    def take_background_failures(self) -> dict[str, Exception]:
        """Returns, once, the steps whose exceptions have ended tasks that nobody has awaited."""
        return self._failures.take_left_in_background()

    @property
    def has_final_failure(self) -> bool:
        """Whether recorded exceptions have ended the workflow, and would end a retry too."""
        return bool(self._failures.final_steps)

    @property
    def advice(self) -> str:
        """The text that the reason of a final failure adds for the operator, or `""`."""
        return self._failures.advice

    def refusal_of(self, error: BaseException | None) -> Refusal | None:
        """Returns why the workflow may not be retried, if so: see `Revivable.refusal_of`."""
        return self.replay.revivable.refusal_of(error)

    @property
    def just_failed(self) -> set[str]:
        """The calls after whose failure the workflow has made no further call."""
        return self.replay.revivable.just_failed

    @property
    def looks(self) -> Mapping[str, datetime]:
        """When each call that waits for a retried child checks on it next, by the call's name."""
        return self.replay.revivable.looks

    @property
    def rejected_results(self) -> int:
        """How many results in a row were unusable. Each counts as a failure. [RUN-REJECT]"""
        return self.rejections.failures

    async def warn_at_end(self, error: BaseException | None, *, is_retried: bool) -> None:
        """Warns of steps that failed after the return, or that another's failure interrupted."""
        if CANCEL in self.records:
            return
        if error is not None:
            self.steps.late.warn_of_failure(error)
        if is_retried and error is not None:
            self.steps.neighbours.warn(error)

    async def record_failure(
        self, error: BaseException | None, reason: str, *, is_permanent: bool
    ) -> None:
        """Records what a retry, or `revive`, has to know of a pass that has failed."""
        await self.rejections.record()
        if is_permanent:
            await self.replay.revivable.reset_attempts(error, reason)
            if error is not None:
                await record_failed_cleanup(self.records, error)

    # A cancelled workflow

    def ways_on(self, error: BaseException | None) -> WaysOn | None:
        """Returns an operator's options for a cancelled workflow, or `None` if not cancelled."""
        if not self._cancellation.is_noticed:
            return None
        asking = [step for step, policy in self.policies.items() if policy.awaits_reply]
        return WaysOn(
            self.records, self._cancellation, self.replay.followers.is_refused, error, asking
        )

    @property
    def shielded_children(self) -> Collection[str]:
        """The children that a failed pass must not cancel, because its retry shields them."""
        return self._cancellation.shields.spared_by_failure.union(self._unreached_in_shield())

    def _unreached_in_shield(self) -> list[str]:
        signals = self.replay.missed.deciding_signals()
        return unreached_in_shield(self.records, self.replay.called, signals)

    def hides_cancellation(self, error: BaseException | None) -> bool:
        """Returns whether the function raised a gathered step failure instead of `Cancelled`."""
        if error is None or self._cancellation.cleanups.has_failed(error):
            return False
        return self.replay.collected.hides_cancellation(error)

    def skipped_cleanup(self, error: BaseException) -> str | None:
        """Describes the cleanup or call that an error has kept a cancelled workflow from.

        The text follows "before" in a message. Returns `None` if no cleanup may be lost.
        [RUN-CANCEL-REFUSED]

            settings = load_settings()  # added, and raises
            async with Saga(run) as saga: ...  # has charged

        Test: `test_code_that_fails_above_its_recorded_steps_stays_failed`.
        """
        if kind_of(self.records).may_skip_cleanup:
            return None
        is_delivered = self._cancellation.is_delivered
        if line := self._cancellation.unreached.skipped_by(error, is_delivered=is_delivered):
            return f"its `except Cancelled` in {line} can run"
        if is_delivered:
            return None
        called = self.replay.called
        if running := self._unreached_in_shield():
            return f"it has reached {running[0]!r}, whose child is running in a shield"
        children = (key for key in self.records.children() if key not in called)
        if unread := [*self.replay.names.unasked, *children]:
            return f"it has reached {unread[0]!r}, which may have to be undone"
        return None

    def stays_failed(self, error: BaseException, *, is_redelivered: bool) -> bool:
        """Returns whether a cancelled workflow stays failed, because of its cleanup steps.

        It does if a cleanup step has failed, or has kept `Cancelled` from being raised. A second
        `cancel` ends such a workflow, unless one of those steps has yet to succeed.
        [RUN-CANCEL-CLEANUP]
        """
        if self._cancellation.cleanups.has_failed(error):
            return True
        ways_on = WaysOn(self.records, self._cancellation, self.replay.followers.is_refused, error)
        is_first_failure = FAILED_SINCE_CANCEL not in self.records.loaded or is_redelivered
        is_second_cancel = not is_first_failure and not ways_on.has_new_request
        is_protected = bool(self._cancellation.cleanups.protected) and not is_second_cancel
        return is_protected or bool(ways_on.failed_cleanup_steps())

    def leave_only_cleanup_to_revive(self) -> None:
        """Keeps `revive` from running a failed step again, unless it belongs to a cleanup."""
        failures = self._failures
        failures.limit_final_steps(self._cancellation.cleanups.among(failures.final_steps))
