"""`Gate`: makes the new calls of a cancelled workflow wait, until one raises `Cancelled`."""

import asyncio
from asyncio.tasks import sleep
from collections.abc import Collection
from datetime import datetime

from durable_core import keys
from durable_core.contract import Wait
from durable_core.errors import Cancelled
from durable_flow.runtime import history
from durable_flow.runtime._engine.cancellation import arrival
from durable_flow.runtime._engine.cancellation.cleanups import Cleanups
from durable_flow.runtime._engine.cancellation.landings import Landings
from durable_flow.runtime._engine.cancellation.loaded import Reprieve, messages_of_this_run
from durable_flow.runtime._engine.cancellation.shields import Shields
from durable_flow.runtime._engine.cancellation.stage import Stage
from durable_flow.runtime._engine.cancellation.strays import Strays
from durable_flow.runtime._engine.cancellation.targets import Targets
from durable_flow.runtime._engine.cancellation.unreached import UnreachedHandlers
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime._engine.suspension import Call, Calls
from durable_flow.runtime._engine.suspension.call import gate_wait, is_at_gate
from durable_flow.runtime._introspection.cleanup_blocks import line_after_yield

# A wait that is never due, for a call that stays blocked until the end of the pass cancels it.
_LEFT_BEHIND = Wait("time", keys.CANCEL, None)


class Gate:
    """Decides which calls of a cancelled workflow may begin, and keeps the others waiting.

    `Delivery` ends those waits once the workflow is idle.
    """

    def __init__(
        self,
        calls: Calls,
        records: Records,
        stage: Stage,
        targets: Targets,
        cleanups: Cleanups,
        shields: Shields,
        strays: Strays,
        unreached: UnreachedHandlers,
        landings: Landings,
    ) -> None:
        self._calls = calls
        self._records = records
        self._stage = stage
        self._targets = targets
        self._cleanups = cleanups
        self._shields = shields
        self._strays = strays
        self._unreached = unreached
        self._landings = landings
        self._preceded: set[str] = set()  # the keys of the calls that `spare` lets through
        # The keys of the calls that were made before `Cancelled` was first raised in this pass.
        self._made_before_delivery: set[str] = set()
        # Set from when a call happens to load the cancellation until the next poll. It lets the
        # calls of cleanups through.
        self._reprieve: Reprieve | None = None

    # Which calls may run

    def spare(self, key: str) -> None:
        """Lets a call run, because its signal arrived before the cancellation."""
        self._preceded.add(key)

    def stop_sparing(self, key: str) -> None:
        """Undoes `spare`."""
        self._preceded.remove(key)

    def spares(self, key: str) -> bool:
        """Returns whether `spare` has exempted a call from the cancellation."""
        return key in self._preceded

    def begin_reprieve(self) -> None:
        """Lets all calls inside a cleanup run until the next poll. [RUN-CANCEL-LOADED]"""
        self._reprieve = Reprieve(self._cleanups)

    def end_reprieve(self) -> None:
        """Undoes `begin_reprieve`."""
        self._reprieve = None

    @property
    def has_reprieve(self) -> bool:
        """Whether a call has happened to load the cancellation, and no poll has followed yet."""
        return self._reprieve is not None

    def _is_reprieved(self, key: str) -> bool:
        return self._reprieve is not None and self._reprieve.spares(key)

    def _may_pass(self, key: str) -> bool:
        return key in self._cleanups.protected or key in self._preceded

    def is_in_step_function(self, call: Call) -> bool:
        """Returns whether a step function has made the call. Such a function runs to its end.

            async def pack():  # a step function, during which the workflow is cancelled
                await run.step("label", label)

        If "label" waited at the gate, `pack` would stop half done.
        Test: `test_a_running_step_function_still_makes_its_own_calls`.
        """
        return call.made_in is not self._calls.mark

    def _is_outcome_unknown(self, key: str) -> bool:
        """Returns whether a step raises `OutcomeUnknown`, which takes precedence.

            await run.step("charge", charge, at_most_once=True)  # the worker died in it

        With `Cancelled` the workflow would assume that the step did not run, and not undo the step.
        Test: `test_cancel_does_not_hide_that_the_end_of_a_step_is_unknown`.
        """
        return history.is_outcome_unknown(self._records, key)

    # Which calls wait

    def must_wait(self, key: str) -> bool:
        """Returns whether the cancellation holds a call back before its record is looked up."""
        if key == keys.INPUT or self._is_outcome_unknown(key):
            return False
        if self._stage.is_delivered:
            self._made_before_delivery.discard(key)
            return self._targets.must_raise(key)
        if not self._stage.has_former_rules:
            self._made_before_delivery.add(key)
        if self._stage.chosen_call is None and self._may_pass(key):
            return False
        if self._is_reprieved(key):
            return False
        return self._targets.was_open_at_choice(key)

    def admit(self, call: Call) -> Wait | None:
        """Returns the wait that holds a call back, or `None` if the call may begin its work."""
        wait = self.wait_before_choice(call) or self._hold_shielded(call)
        if wait is not None and not self._is_reprieved(call.key):
            return wait
        if self._stage.is_delivered or self._stage.chosen_call is None:
            self._shields.admit_held(call)
        return None

    def wait_before_choice(self, call: Call) -> Wait | None:
        """Returns a wait that holds a call back while no call is chosen to raise, or `None`."""
        if keys.CANCELLED in self._records:
            return None
        if self.is_in_step_function(call) or self._is_outcome_unknown(call.key):
            return None
        if self._may_pass(call.key) or self._shields.admit_beside_step(call):
            return None
        return gate_wait(call.key)

    def _hold_shielded(self, call: Call) -> Wait | None:
        """Returns what a shielded call has to wait for, once `Cancelled` has been raised.

            asyncio.shield(renew_forever())  # steps, and no wait of the run between them
            await asyncio.gather(rent(run, "a"), rent(run, "b"), return_exceptions=True)

        "b" gets `Cancelled` when the workflow is idle, so the loop has to pause at the gate.
        Test: `test_a_shielded_loop_does_not_keep_it_from_the_other_branches`.
        """
        if not self._stage.is_delivered or call.key in self._cleanups.protected:
            return None
        if not self._shields.protects(call) or self._cleanups.around_call(call.key) is not None:
            return None
        if self._calls.state.has_returned:
            return None if self._shields.may_outlast_function(call) else _LEFT_BEHIND
        is_anyone_waiting = any(map(is_at_gate, self._calls.all_waits()))
        if not is_anyone_waiting or self._shields.admit_beside_step(call):
            return None
        return gate_wait(call.key)

    def readable(self, call: Call, entries: list[str], *, may_wait: bool) -> list[str]:
        """Returns the entries of the inbox that a read may take. [RUN-CANCEL-INBOX]"""
        if self._stage.is_delivered:
            return entries
        is_in_cleanup = self._cleanups.around_call(call.key) is not None
        if (is_in_cleanup and self._shields.protects(call)) or self._shields.saga_protects(call):
            return entries
        return messages_of_this_run(self._records, entries, is_needed=is_in_cleanup and may_wait)

    # Waiting at the gate

    async def wait(self, call: Call) -> None:
        """Holds a call back, and then raises `Cancelled` in it or lets it continue.

        The chosen call raises first, and then the calls of branches that have yet to get
        `Cancelled`.
        """
        if self.is_in_step_function(call):
            return
        # Inspect the frames before waiting. While an exception is thrown into a task, not all of
        # its frames are visible.
        cleanup = None if self._stage.chosen_call is None else self._cleanups.served_by(call.key)
        after_yield = line_after_yield(self._cleanups.frames_of_caller())
        self._unreached.collect_from(self._cleanups.frames_of_caller())
        try:
            await self._pass_gate(call)
        except Cancelled:
            self._landings.report(call.key, cleanup)
            if cleanup is None and after_yield is not None:
                self._landings.report_after_yield(call.key, after_yield)
            raise

    async def _pass_gate(self, call: Call) -> None:
        """Waits at the gate, and then raises `Cancelled` or lets the call begin.

            with suppress(TimeoutError):
                async with asyncio.timeout(10):  # fires while "quote" is at the gate
                    await run.step("quote", quote)
            await run.step("ship", ship)

        A timeout does not tell the branch of the cancellation. So the branch still has to get
        `Cancelled` at its next call, or "ship" would run.
        Test: `test_a_branch_whose_timeout_fires_meanwhile_still_gets_it`.

            mail = asyncio.shield(run.step("mail", send))  # is at the gate
            await run.awaiting("approved", bool)  # raises `Cancelled`, which ends the function

        The shield keeps `Cancelled` from "mail". But the branch of "mail" has not begun, and must
        not begin after the workflow function has ended.
        Test: `test_a_shielded_step_does_not_begin_after_the_function_has_ended`.
        """
        # In a replay, the recorded order may delay a call until after `Cancelled` was raised. The
        # call still waits, as it did in the original pass.
        # Test: `test_a_replay_keeps_the_other_branches_waiting`.
        has_to_wait = not self._stage.is_delivered or call.key in self._made_before_delivery
        may_go_on = self._stage.is_delivered or self._stage.chosen_call is None
        if has_to_wait and self._shields.admit_beside_step(call, may_go_on=may_go_on):
            has_to_wait = False
        try:
            # Yield at least once: an eager task is wrapped in its shield only after it has first
            # paused.
            await (self._calls.wait_for(call, gate_wait(call.key)) if has_to_wait else sleep(0))
        except asyncio.CancelledError:
            is_timed_out = self._calls.lane.is_timing_out and not self._stage.has_former_rules
            if self._stage.is_delivered and not is_timed_out:
                # The task is cancelled by its `TaskGroup`, which raises `Cancelled` next.
                self._strays.mark_reached(call.task)
            raise
        if self._targets.must_raise(call.key, is_shielded=self._shields.saga_protects(call)):
            await self._targets.raise_in(call)
        self._strays.set_at_gate(call.task, False)
        is_left_behind = has_to_wait and self._calls.state.has_returned
        is_protected = call.key in self._cleanups.protected or self._shields.protects(call)
        # The workflow function has ended, so the call stays blocked like any other open wait.
        if is_left_behind and not is_protected:
            await self._calls.wait_for(call, _LEFT_BEHIND)

    async def hold_sleep(self, call: Call, end: datetime, returned: Collection[datetime]) -> None:
        """Holds back a sleep that has just ended, if the cancellation arrived before its end.

            await asyncio.gather(cooling_off(run), run.step("export", export))  # takes hours

        `returned` has the end times of the sleeps that have already returned in this pass.
        Test: `test_a_sleep_that_ends_beside_a_running_step_raises_it`. [RUN-CANCEL-ARRIVAL]
        """
        if self._calls.state.is_over:
            return
        if (
            self._targets.may_interrupt_sleep(call.key)
            and (gate := self.wait_before_choice(call)) is not None
        ):
            await arrival.date_during_pass(self._records, end, returned)
            if arrival.has_come_before(self._records, end):
                await self._calls.wait_for(call, gate)

    async def raise_if_stopped(self, call: Call) -> None:
        """May raise `Cancelled` in a revived call whose child has ended without a result.

        Otherwise the call would revive the child, or raise `StepFailed`. [RUN-REVIVED-GIVE-UP]
        """
        if self._stage.chosen_call is None:
            return
        if self._targets.is_given_up(call.key) or self._is_beside_chosen(call):
            if not self._stage.is_delivered:
                await self._records.note(self._targets.told_key(call.key), None)
                await self.wait(call)
            await self._targets.raise_in(call)

    def _is_beside_chosen(self, call: Call) -> bool:
        """Returns whether the branch of a call has yet to get `Cancelled`. [RUN-CANCEL-REVIVED]

            await asyncio.gather(run.awaiting("paid", bool), run.child("deliver", ...))

        "paid" is chosen. "deliver" finds its child cancelled, and a `StepFailed` would skip the
        cleanup. Test: `test_a_revived_call_beside_the_chosen_one_raises_cancelled`.
        """
        if self._stage.is_delivered:
            return self._strays.is_caller_stray() and not self._shields.saga_protects(call)
        return not self._shields.protects(call)
